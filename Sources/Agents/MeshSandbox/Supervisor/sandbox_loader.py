"""Runs the supervisor's modules, whose names and sources are its arguments.

With a `Sandbox.Job` in its environment, it supervises that server. Otherwise each line of its input is a call: the
program's input in base64, a space, and the job. A new child reads each line, and answers with a line of base64.
It runs the modules that depend on the job, so no call sees another's. If a call fails, this process ends too.
"""

import binascii
import gc
import importlib
import os
import select
import sys
import types
from contextlib import suppress

MODULES = {name: compile(source, name, "exec") for name, source in zip(sys.argv[1::2], sys.argv[2::2])}
# What the modules import is loaded only once.
LIBRARIES = "__future__ collections.abc fcntl json re resource signal socket struct subprocess"


def load(name: str) -> types.ModuleType:
    if name not in sys.modules:
        sys.modules[name] = types.ModuleType(name)
        exec(MODULES[name], vars(sys.modules[name]))
    return sys.modules[name]


def supervisor() -> types.ModuleType:
    return [load(name) for name in MODULES][-1]


def answer() -> None:
    """It runs in the child, and never returns."""
    try:
        load("sandbox_system").system_paths()
        given, _, job = sys.stdin.buffer.readline().partition(b" ")
        if job:
            os.environb[b"MESHNODE_SANDBOX"] = job
            sys.stdout.buffer.write(binascii.b2a_base64(supervisor().call(binascii.a2b_base64(given))))
            sys.stdout.flush()
            os._exit(0)
    except OSError as error:
        print(error, file=sys.stderr)
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(1)


def take_calls() -> None:
    for name in LIBRARIES.split():
        importlib.import_module(name)
    load("sandbox_system").system_paths()
    # The child meets the same error, and reports it.
    with suppress(OSError):
        for shares_memory in False, True:
            load("sandbox_filter").call_filter(shares_memory)
    # The collector would make each child copy all pages.
    gc.freeze()
    while True:
        child = os.fork()
        if child == 0:
            answer()
        ended = os.pidfd_open(child)
        watched = select.poll()
        watched.register(ended, select.POLLIN)
        # This reports only that the daemon has gone. The child then notices that it has lost its parent.
        watched.register(0, 0)
        if ended not in dict(watched.poll()) or os.waitpid(child, 0)[1]:
            sys.exit(1)
        os.close(ended)


if "MESHNODE_SANDBOX" in os.environ:
    supervisor().serve()
else:
    take_calls()
