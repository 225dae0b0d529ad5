"""Sets and measures what a sandbox may use of processes, memory and disk."""

from __future__ import annotations

import os
import resource
import stat
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from itertools import islice

from sandbox_job import HAS_SCRATCH, JOB, SCRATCH_PATHS, SCRATCH_TMP

NICENESS = 5
OPEN_FILES_MAX = 1024
STACK_BYTES_MAX = 8 << 20
BLOCK_BYTES = 4096
# The tree is measured again after this time, or after this multiple of the time that measuring took.
MEASURE_SECONDS = 2
MEASURE_PAUSE_FACTOR = 20
# Only polling limits the memory, so it goes on while the tree is measured.
ENTRIES_BETWEEN_CHECKS = 4096
# A program may write this much to a disk that is below its reserve.
RESERVE_SLACK_BYTES = 16 << 20


def set_limits(program: int) -> None:
    limits = {
        resource.RLIMIT_NPROC: JOB["processes"] + 1,
        resource.RLIMIT_NOFILE: OPEN_FILES_MAX,
        resource.RLIMIT_CORE: 0,
        resource.RLIMIT_STACK: STACK_BYTES_MAX,
        resource.RLIMIT_FSIZE: JOB["disk"],
    }
    for kind, wanted in limits.items():
        own = resource.getrlimit(kind)[1]
        limit = wanted if own < 0 else min(wanted, own)
        resource.prlimit(program, kind, (limit, limit))
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, program, os.getpriority(os.PRIO_PROCESS, 0) + NICENESS)


class Processes:
    """The processes of a sandbox."""

    def __init__(self, first: int) -> None:
        self.first = first
        self.namespace = os.readlink(f"/proc/{first}/ns/pid")
        self.known: dict[str, bool] = {}

    def ids(self) -> list[str]:
        names = filter(str.isdigit, os.listdir("/proc"))
        self.known = {name: self.known[name] if name in self.known else self.is_inside(name) for name in names}
        return [name for name, inside in self.known.items() if inside]

    def is_inside(self, process: str) -> bool:
        try:
            return os.readlink(f"/proc/{process}/ns/pid") == self.namespace
        except OSError:
            return False

    def held(self, table: str, *fields: bytes) -> int:
        """The bytes of memory that these fields of a file in /proc count, for all processes together."""
        total = 0
        for process in self.ids():
            with suppress(FileNotFoundError, ProcessLookupError):
                # The first thread shows no memory once it has ended.
                for thread in os.listdir(f"/proc/{process}/task"):
                    with suppress(FileNotFoundError, ProcessLookupError):
                        with open(f"/proc/{process}/task/{thread}/{table}", "rb") as file:
                            sizes = [int(line.split()[1]) << 10 for line in file if line.startswith(fields)]
                        total += sum(sizes)
                        if sizes:
                            break
        return total

    def sockets(self) -> int:
        try:
            with open(f"/proc/{self.first}/net/sockstat") as file:
                return int(file.readline().split()[-1])
        except (OSError, IndexError):
            return 0

    def open_files(self) -> Iterator[str]:
        for process in self.ids():
            with suppress(OSError):
                yield from (f"/proc/{process}/fd/{name}" for name in os.listdir(f"/proc/{process}/fd"))

    def deleted_bytes(self, devices: Collection[int], is_interrupted: Callable[[], bool]) -> int | None:
        """The size of the files on these devices that are deleted but open. None if it was interrupted."""
        sizes = {}
        for count, path in enumerate(self.open_files(), 1):
            if count % ENTRIES_BETWEEN_CHECKS == 0 and is_interrupted():
                return None
            with suppress(OSError):
                status = os.stat(path)
                if status.st_nlink == 0 and status.st_dev in devices:
                    sizes[status.st_ino] = status.st_size
        return sum(sizes.values())


def walk(tops: Collection[str], skipped: Collection[str] = (), unlocks: bool = False) -> Iterator[int]:
    """Yields the size of each entry at and below these paths. Raises OSError if some are hidden.

    It `unlocks` the directories that a program has closed, which is safe only when no process is left.
    """
    pending = list(tops)
    while pending:
        path = pending.pop()
        with suppress(FileNotFoundError, NotADirectoryError):
            status = os.lstat(path)
            yield status.st_size if stat.S_ISREG(status.st_mode) else 0
            if stat.S_ISDIR(status.st_mode):
                if unlocks and ~status.st_mode & 0o500:
                    os.chmod(path, status.st_mode | 0o500)
                pending += (below for name in os.listdir(path) if (below := f"{path}/{name}") not in skipped)


def usage(sizes: Iterator[int], count_max: int, is_interrupted: Callable[[], bool]) -> tuple[int, int] | None:
    """The bytes and entries of a walk. None if some are hidden, or if it was interrupted."""
    total, count = 0, 0
    try:
        for count, size in enumerate(islice(sizes, count_max + 1), 1):
            total += size
            if count % ENTRIES_BETWEEN_CHECKS == 0 and is_interrupted():
                return None
    except OSError:
        return None
    return total, count


def is_below_link(path: str) -> bool:
    parent = os.path.dirname(path)
    return bool(parent) and (os.path.islink(parent) or is_below_link(parent))


def scratch_bytes(is_interrupted: Callable[[], bool], unlocks: bool = False) -> int | None:
    if not HAS_SCRATCH:
        return 0
    # A link above a scratch path could lead out of the tree.
    inside = [path for path in SCRATCH_PATHS if not is_below_link(path)]
    found = usage(walk([SCRATCH_TMP, *inside], unlocks=unlocks), JOB["scratchBytes"] // BLOCK_BYTES, is_interrupted)
    return found[0] + found[1] * BLOCK_BYTES if found else None


class Tree:
    """The use that a sandbox makes of the working directory and its disk."""

    def __init__(self, processes: Processes, is_interrupted: Callable[[], bool]) -> None:
        self.processes, self.is_interrupted = processes, is_interrupted
        # An overlay's files have a device of its own.
        self.devices = {os.stat(path).st_dev for path in (".", f"/proc/{processes.first}/root/state")}
        self.room, self.inodes = self.free()
        self.first_room = self.room
        self.size, self.count = JOB["used"]
        self.scratch = 0
        self.due = time.monotonic() + MEASURE_SECONDS

    def free(self) -> tuple[int, int]:
        disk = os.statvfs(".")
        return disk.f_bavail * disk.f_frsize, disk.f_ffree

    def measure(self) -> tuple[int, int] | None:
        """Its bytes and entries, with the files that are deleted but open. None if some are hidden."""
        below_top = islice(walk(["state"], SCRATCH_PATHS), 1, None)
        found = usage(below_top, JOB["count"], self.is_interrupted)
        if found is None:
            return None
        deleted = self.processes.deleted_bytes(self.devices, self.is_interrupted)
        return None if deleted is None else (found[0] + deleted, found[1])

    def exceeded_limit(self) -> str | None:
        """Measuring is slow, so it is done when the disk has lost the room that the tree had left, or now and then."""
        room, inodes = self.free()
        if room < JOB["reserve"] and self.first_room - room > RESERVE_SLACK_BYTES:
            return "disk"
        began = time.monotonic()
        likely_size = self.size + self.room - room
        likely_count = self.count + self.inodes - inodes
        if likely_size > JOB["disk"] or likely_count > JOB["count"] or began > self.due:
            self.size, self.count = self.measure() or (likely_size, likely_count)
            scratch = scratch_bytes(self.is_interrupted)
            self.scratch = self.scratch + self.room - room if scratch is None else scratch
            self.room, self.inodes = room, inodes
            self.due = began + max(MEASURE_SECONDS, MEASURE_PAUSE_FACTOR * (time.monotonic() - began))
        if self.scratch > JOB["scratchBytes"]:
            return "scratch"
        return "files" if self.size > JOB["disk"] or self.count > JOB["count"] else None
