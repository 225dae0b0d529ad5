"""Starts bubblewrap, and holds its program back until the limits are in place."""

from __future__ import annotations

import ctypes
import json
import os
import select
import signal
import socket
import subprocess
import time
from contextlib import suppress

from sandbox_filter import call_filter
from sandbox_job import HAS_IMAGE, IS_CALL, JOB, PIPES, READ_BYTES, SANDBOX_ID, Refusal, passed, passed_file
from sandbox_mounts import mounts
from sandbox_namespaces import LIBC, give_up_root
from sandbox_network import with_trust

PR_SET_CHILD_SUBREAPER = 36
# The program says that its mounts exist, and waits until its limits are in place.
GATE = 'echo >&{0} && read -r go <&{0} && exec "$@" {0}>&-'
MOUNT_POLL_SECONDS = 0.001


class NotStarted(Refusal):
    """bubblewrap has ended before the program could run."""

    def __init__(self, said: bytes | None) -> None:
        super().__init__((said or b"bubblewrap has failed").decode(errors="replace").strip())


def first_process(info: int) -> int:
    return int(json.loads(os.pread(info, READ_BYTES, 0))["child-pid"])


def has_mounts(info: int) -> bool:
    """Whether the first process has changed to the sandbox's root, which it does after all mounts."""
    try:
        root = f"/proc/{first_process(info)}/root"
        return not os.path.samefile(root, "/") and os.path.exists(root + "/state")
    except (OSError, ValueError):
        return False


def end_with_supervisor(process: int) -> None:
    """Starts a watcher that kills the process of this pidfd when the caller ends. It ends with that process too.

    After its own gate, bubblewrap leaves the supervisor's process group before it arms --die-with-parent.
    """
    watched = [process, os.pidfd_open(os.getpid())]
    ready, starting = os.pipe()
    if os.fork() == 0:
        try:
            os.setsid()
            for descriptor in set(map(int, os.listdir("/proc/self/fd"))) - set(watched):
                with suppress(OSError):
                    os.close(descriptor)
            select.select(watched, [], [])
            signal.pidfd_send_signal(process, signal.SIGKILL)
        finally:
            os._exit(0)
    os.close(starting)
    # The pipe ends once the watcher has left the group.
    os.read(ready, 1)
    os.close(ready)
    os.close(watched[1])


class Launcher:
    """Starts bubblewrap, without root."""

    def __init__(self, script: bytes, stdin: int | None) -> None:
        self.script, self.stdin = script, stdin
        places = [place + "/bwrap" for place in os.environ["SEARCH"].split(":") if place.startswith("/")]
        program = next((path for path in places if os.access(path, os.X_OK)), None)
        if not program:
            raise Refusal("bubblewrap is not installed: there is no bwrap in the daemon's PATH")
        self.program = program
        # For an image, the ends from which the program's output is read.
        self.pipes: list[int] = []
        self.hidden = [os.path.realpath(path) for path in JOB["hidden"]]
        with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
            file.write("1000")
        # The limit of processes does not bind root, and root owns the files that it is shown.
        self.tree = give_up_root()
        os.umask(0o022)
        # bubblewrap does not wait for the sandbox's first process, so this one adopts it.
        LIBC.prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))

    def options(self, info: int, has_proc: bool, *more: object) -> list[str]:
        words: list[object] = ["--unshare-" + kind for kind in ("user", "pid", "net", "ipc", "uts")]
        words += ["--uid", SANDBOX_ID, "--gid", SANDBOX_ID, "--hostname", "sandbox"]
        words += ["--die-with-parent", "--new-session", "--info-fd", info, *more]
        words += ["--seccomp", passed_file(call_filter(JOB["sharesMemory"]))]
        words += [*mounts(self.hidden, self.tree, self.script, has_proc), "--chdir", JOB["directory"]]
        for name, value in {**JOB.get("image", {}).get("variables", {}), **with_trust(JOB["environment"])}.items():
            words += ["--setenv", name, value]
        return [self.program, "--args", str(passed_file(b"".join(os.fsencode(str(word)) + b"\0" for word in words)))]

    def start(self, has_proc: bool) -> tuple[subprocess.Popen[bytes], int, int]:
        """Returns bubblewrap, the descriptor to which a line opens the gate, and the sandbox's first process."""
        while passed:
            os.close(passed.pop())
        return self.start_blocked(has_proc) if HAS_IMAGE else self.start_shell(has_proc)

    def spawn(self, words: list[str], output: int | None, errors: int) -> subprocess.Popen[bytes]:
        return subprocess.Popen(words, env={}, cwd="/", pass_fds=passed, stdin=self.stdin, stdout=output, stderr=errors)

    def start_shell(self, has_proc: bool) -> tuple[subprocess.Popen[bytes], int, int]:
        """The node's shell is the gate."""
        # These are opened first, since the shell only knows descriptors of one digit.
        control, gate = socket.socketpair()
        # A server gets the real standard error at the gate. Until then, it has bubblewrap's reasons.
        errors = os.dup(2)
        passed.extend([errors, gate.fileno()])
        streams = f">{PIPES[0]} 2>{PIPES[-1]}" if IS_CALL else f"2>&{errors}"
        line = f"{GATE.format(gate.fileno())} {streams} {errors}>&-"
        info = passed_file()
        with gate:
            words = [*self.options(info, has_proc), "/bin/sh", "-c", line, "sh", *JOB["command"]]
            bwrap = self.spawn(words, subprocess.DEVNULL if IS_CALL else None, subprocess.PIPE)
            passed.remove(gate.fileno())
        if not control.recv(1):
            control.close()
            raise NotStarted(bwrap.communicate()[1])
        return bwrap, control.detach(), first_process(info)

    def start_blocked(self, has_proc: bool) -> tuple[subprocess.Popen[bytes], int, int]:
        """bubblewrap is the gate, so that nothing of an image runs without the limits."""
        reading, control = os.pipe()
        # bubblewrap would also go on at the pipe's end. With a descriptor that can write too, that never comes.
        passed.append(gate := os.open(f"/proc/self/fd/{reading}", os.O_RDWR))
        pipes = [os.pipe() for _ in PIPES]
        self.pipes = [pipe for pipe, _ in pipes]
        for pipe in self.pipes:
            os.set_blocking(pipe, False)
        info = passed_file()
        words = [*self.options(info, has_proc, "--block-fd", gate), "--", *JOB["command"]]
        bwrap = self.spawn(words, pipes[0][1], pipes[-1][1])
        while not has_mounts(info):
            if bwrap.poll() is not None:
                with suppress(BlockingIOError):
                    raise NotStarted(os.read(self.pipes[-1], READ_BYTES))
                raise NotStarted(None)
            time.sleep(MOUNT_POLL_SECONDS)
        return bwrap, control, first_process(info)
