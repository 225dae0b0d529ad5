"""Starts bubblewrap, stays outside, and enforces the limits. The daemon embeds this directory.

It is a process of its own because it gives up root. `Sandbox.Job` is in its environment. A call's answer is a
`SandboxCall.Report` as a line of JSON, which the end of the program's output follows. It comes only when no process of
the sandbox is left. All of the output is in the file `output` of the job's tree.
If it fails, the program has not run unconfined, and standard error has the reason.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

from sandbox_job import HAS_IMAGE, HAS_SCRIPT, HAS_TREE, IN_MEMORY, JOB, PIPES, READ_BYTES, memory_file
from sandbox_launcher import Launcher, NotStarted, end_with_supervisor
from sandbox_limits import Processes, Tree, scratch_bytes, set_limits
from sandbox_network import open_network

PARENT = os.getppid()
# No process shows the buffers of sockets, so their number is limited instead.
SOCKETS_MAX = 16384
INODE_BYTES = 1024
# A mapped file of a directory in memory counts twice with the fields for shared memory.
RESIDENT_FIELDS = [b"RssAnon", b"RssShmem"] if JOB["sharesMemory"] else [b"RssAnon"]
SHARE_FIELDS = [b"Pss_Anon", b"Pss_Shmem"] if JOB["sharesMemory"] else [b"Pss_Anon"]
# The report has this much of the end of each stream.
REPORTED_BYTES = 128 << 10
POLL_SECONDS = 0.05
CHECK_SECONDS = 0.04


class Stream:
    """What a program prints to one pipe. It keeps the end, and writes all of it to a file if it has one."""

    def __init__(self, pipe: int, file: int | None = None) -> None:
        self.pipe, self.file = pipe, file
        self.end = bytearray()
        self.size = 0

    def read(self) -> bool:
        """False if the pipe is empty."""
        try:
            data = os.read(self.pipe, READ_BYTES)
        except BlockingIOError:
            return False
        self.size += len(data)
        self.end += data
        del self.end[:-REPORTED_BYTES]
        while self.file is not None and data:
            data = data[os.write(self.file, data) :]
        return True


class Sandbox:
    """A sandbox whose program waits at the gate until `run` is called."""

    def __init__(self, script: bytes = b"", stdin: int | None = None) -> None:
        launcher = Launcher(script, stdin)
        self.has_proc = True
        try:
            self.bwrap, self.control, first = launcher.start(has_proc=True)
        except NotStarted:
            # The kernel refuses a new /proc if parts of the host's are covered. Any other cause shows again.
            self.has_proc = False
            self.bwrap, self.control, first = launcher.start(has_proc=False)
        self.first = os.pidfd_open(first)
        if HAS_IMAGE:
            end_with_supervisor(self.first)
        self.processes = Processes(first)
        self.disks = [os.open(f"/proc/{first}/root{path}", os.O_RDONLY) for path in IN_MEMORY]
        self.pipes = launcher.pipes
        # With an image, the first process has not started the program yet, and passes the limits on.
        (program,) = [str(first)] if HAS_IMAGE else set(self.processes.ids()) - {str(first)}
        self.tree = Tree(self.processes, self.exceeds_memory) if HAS_TREE else None
        set_limits(int(program))
        open_network(first)

    def exceeds_memory(self) -> bool:
        if self.processes.sockets() > SOCKETS_MAX:
            return True
        room: int = JOB["memory"]
        for disk in map(os.statvfs, self.disks):
            room -= (disk.f_blocks - disk.f_bfree) * disk.f_frsize + (disk.f_files - disk.f_ffree) * INODE_BYTES
        held = self.processes.held
        # This sum is quick, but counts a page in each process that shares it.
        if held("status", *RESIDENT_FIELDS, b"VmSwap", b"VmPTE") <= room:
            return False
        return held("smaps_rollup", *SHARE_FIELDS, b"SwapPss") + held("status", b"VmPTE") > room

    def exceeded_limit(self) -> str | None:
        if self.exceeds_memory():
            return "memory"
        return self.tree.exceeded_limit() if self.tree else None

    def pipe(self, path: str) -> int:
        if HAS_IMAGE:
            return self.pipes[PIPES.index(path)]
        directory, name = os.path.split(path)
        disk = self.disks[IN_MEMORY.index(directory)]
        os.mkfifo(name, dir_fd=disk)
        return os.open(name, os.O_RDWR | os.O_NONBLOCK, dir_fd=disk)

    def run(self, streams: Sequence[Stream] = ()) -> str | None:
        """Returns the limit that has stopped it. No process is left."""
        os.write(self.control, b"\n")
        limit = self.watch({stream.pipe: stream for stream in streams})
        self.stop()
        for stream in streams:
            while stream.read():
                pass
        return limit

    def watch(self, streams: dict[int, Stream]) -> str | None:
        """Reads the pipes until the program or the daemon has ended, or a limit is exceeded. Returns that limit."""
        ended = os.pidfd_open(self.bwrap.pid)
        watched = [ended, *streams]
        due = time.monotonic()
        deadline = due + JOB.get("seconds", float("inf"))
        limit = None
        while ended in watched and not limit and os.getppid() == PARENT:
            for ready in select.select(watched, [], [], POLL_SECONDS)[0]:
                if ready == ended:
                    watched.remove(ready)
                else:
                    streams[ready].read()
            now = time.monotonic()
            if sum(stream.size for stream in streams.values()) > JOB["output"]:
                limit = "output"
            elif ended in watched and now > deadline:
                limit = "time"
            elif now > due:
                due = now + CHECK_SECONDS
                limit = self.exceeded_limit()
        return limit

    def stop(self) -> None:
        with suppress(ProcessLookupError):
            signal.pidfd_send_signal(self.first, signal.SIGKILL)
        # The first process of a namespace ends last.
        select.select([self.first], [], [])
        self.bwrap.wait()
        with suppress(ChildProcessError):
            while True:
                os.wait()


def call(given: bytes) -> bytes:
    os.chdir(JOB.get("tree", "/"))
    stdin = memory_file(b"" if HAS_SCRIPT else given)
    # What the program wrote there would be memory that nothing counts.
    fcntl.fcntl(stdin, fcntl.F_ADD_SEALS, fcntl.F_SEAL_GROW | fcntl.F_SEAL_WRITE)
    sandbox = Sandbox(given, stdin)
    file = os.open("output", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600) if HAS_TREE else None
    output = Stream(sandbox.pipe(PIPES[0]), file)
    streams = [output] if HAS_SCRIPT else [output, Stream(sandbox.pipe(PIPES[1]))]
    limit = sandbox.run(streams)
    scratch = scratch_bytes(lambda: False, unlocks=True)
    # What cannot be measured, such as a very deep directory, counts as the most that is allowed.
    scratch = JOB["scratchBytes"] if scratch is None else scratch
    errors = b"" if HAS_SCRIPT else streams[1].end
    report = {
        "status": sandbox.bwrap.returncode,
        "limit": "scratch" if scratch > JOB["scratchBytes"] else limit,
        "printed": [len(output.end), len(errors)],
        "outputBytes": output.size,
        "scratchBytes": scratch,
        "hasProc": sandbox.has_proc,
    }
    return b"".join([json.dumps(report).encode(), b"\n", output.end, errors])


def serve() -> None:
    try:
        sandbox = Sandbox()
        limit = sandbox.run()
    except OSError as error:
        sys.exit(f"the sandbox cannot start: {error}")
    if limit:
        sys.exit(f"the sandbox has stopped it at its limit of {JOB['memory'] >> 20} MiB of memory")
    sys.exit(sandbox.bwrap.returncode)
