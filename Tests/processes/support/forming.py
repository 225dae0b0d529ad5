"""Lets the test files that run side by side take turns at forming a mesh.

Copying 256 partitions to new members takes debug builds more than one core. Two meshes that do so at once keep losing
their leaders, and neither finishes. Tests/conftest.py names a lock file in MESHNODE_TEST_LOCK.
"""

import contextlib
import fcntl
import functools
import os
import threading
import time

# A test that does not wait for its replicas has its turn for about as long as copying them takes.
TURN_SECONDS = 6
WAIT_SECONDS = 30


class Turn:
    def __init__(self, path):
        self.descriptor = os.open(path, os.O_RDWR)
        self.timer = None

    def take(self):
        self.keep()
        deadline = time.monotonic() + WAIT_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(BlockingIOError):
                fcntl.flock(self.descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            time.sleep(0.05)
        self.timer = threading.Timer(TURN_SECONDS, self.end)
        self.timer.daemon = True
        self.timer.start()

    def keep(self):
        if self.timer:
            self.timer.cancel()

    def end(self):
        self.keep()
        fcntl.flock(self.descriptor, fcntl.LOCK_UN)


def take_turns(mesh_type):
    """A mesh has the turn from its first join until its replicas are in place."""
    path = os.environ.get("MESHNODE_TEST_LOCK")
    if not path:
        return
    turn, join = Turn(path), mesh_type.join

    def join_in_turn(mesh, *arguments, **options):
        if len(mesh.nodes) == 1:
            turn.take()
        return join(mesh, *arguments, **options)

    def ending_turn(method):
        @functools.wraps(method)
        def call(*arguments, **options):
            turn.keep()
            try:
                return method(*arguments, **options)
            finally:
                turn.end()

        return call

    mesh_type.join = join_in_turn
    mesh_type.wait_replicas = ending_turn(mesh_type.wait_replicas)
    mesh_type.close = ending_turn(mesh_type.close)
