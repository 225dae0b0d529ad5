"""Starts bubblewrap, stays outside, and enforces the limits. The daemon embeds this file.

It is a process of its own because it gives up root. `Sandbox.Job` is in its environment. For a call it reads the
program's input, and prints a `SandboxCall.Report` as a line of JSON, which the end of the program's output follows.
It does so only when no process of the sandbox is left. All of the output is in the file `output` of the job's tree.
If it fails, the program has not run unconfined, and standard error has the reason.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import glob
import json
import os
import re
import resource
import select
import signal
import socket
import stat
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatch
from itertools import islice

JOB = json.loads(os.environ["MESHNODE_SANDBOX"])
# Otherwise the job is a server.
IS_CALL = "seconds" in JOB
HAS_TREE = "tree" in JOB
HAS_SCRIPT = "script" in JOB
HAS_SCRATCH = "scratch" in JOB
PARENT = os.getppid()
LIBC = ctypes.CDLL(None, use_errno=True)

# From Linux's headers.
CLONE_NEWNS = 0x20000
CLONE_NEWUSER = 0x10000000
MAP_SHARED_ANONYMOUS = 0x21
MS_BIND = 0x1000
MS_RECURSIVE_SLAVE = 0x84000
PR_SET_DUMPABLE = 4
PR_SET_CHILD_SUBREAPER = 36
# From libseccomp's header.
SCMP_ACT_ALLOW = 0x7FFF0000
SCMP_ACT_ERRNO = 0x50000
SCMP_CMP_EQ = 4
SCMP_CMP_GT = 6
SCMP_CMP_MASKED_EQ = 7

NOBODY = 65534
# The user and the group inside the sandbox.
SANDBOX_ID = 1000
NICENESS = 5
OPEN_FILES_MAX = 1024
# No process shows the buffers of sockets, so their number is limited instead.
SOCKETS_MAX = 16384
STACK_BYTES_MAX = 8 << 20
INODE_BYTES = 1024
BLOCK_BYTES = 4096
READ_BYTES = 1 << 16
# The report has this much of the end of each stream.
REPORTED_BYTES = 128 << 10
POLL_SECONDS = 0.05
CHECK_SECONDS = 0.04
# The tree is measured again after this time, or after this multiple of the time that measuring took.
MEASURE_SECONDS = 2
MEASURE_PAUSE_FACTOR = 20
# Only polling limits the memory, so it goes on while the tree is measured.
ENTRIES_BETWEEN_CHECKS = 4096
# A program may write this much to a disk that is below its reserve.
RESERVE_SLACK_BYTES = 16 << 20

IN_MEMORY = ["/dev/shm", *([] if HAS_SCRATCH else ["/tmp"]), *([] if HAS_TREE else ["/state"])]
IN_MEMORY_BYTES = max(68 << 20, JOB["memory"] // 2)
# Below the tree, as `ScratchSpace` arranges them.
SCRATCH_TMP = "scratch/tmp"
SCRATCH_PATHS = {"state/" + path for path in JOB.get("scratch", [])}
# Each directory in which a repository may ignore scratch paths costs two descriptors.
REPOSITORY_DEPTH_MAX = 3
SYSTEM = [
    f"{top}/{name}"
    for top in ("", "/usr", "/usr/local")
    for name in ("bin", "sbin", "lib", "lib32", "lib64", "libexec", "share", "include")
]
# What installed programs need of /etc. None of these is a place for credentials.
ETC = """alternatives ld.so.cache ld.so.conf ld.so.conf.d os-release debian_version locale.alias mime.types magic
    protocols services terminfo fonts papersize X11/rgb.txt groff matplotlibrc ImageMagick-*
    ssl/certs/ca-certificates.crt ssl/certs/java/cacerts java-*/* maven/m2.conf maven/logging
    libreoffice/sofficerc libreoffice/psprint.conf libreoffice/registry/*"""
# These match a pattern above, and may have the password of a proxy, of remote management or of a directory service.
PRIVATE_NAMES = ["net.properties", "management", "*ldap*"]
GENERATED = {
    "/etc/passwd": f"sandbox:x:{SANDBOX_ID}:{SANDBOX_ID}::/tmp:/bin/sh\n",
    "/etc/group": f"sandbox:x:{SANDBOX_ID}:\n",
    "/etc/hosts": "127.0.0.1 localhost sandbox\n",
    # The node's own versions of these files may have credentials.
    "/etc/gitconfig": "[user]\n\tname = Agent\n\temail = agent@sandbox.invalid\n",
    "/etc/maven/settings.xml": "<settings/>\n",
    "/etc/ssl/openssl.cnf": "[req]\ndistinguished_name = name\n[name]\n",
    # Chromium's own sandbox would need namespaces.
    "/etc/chromium.d/sandbox": 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"\n',
}
# It is last in PATH. Models and build scripts often call `python`, which many systems lack.
FALLBACK_PROGRAMS = {"/fallback/python": '#!/bin/sh\nexec python3 "$@"\n'}
# They tell of the node rather than of the sandbox. The kernel's command line may have credentials.
HIDDEN_IN_PROC = "cmdline bootconfig config.gz kallsyms key-users keys pressure sched_debug timer_list"
# The user nobody cannot enter the data directory, so the tree is mounted where no sandbox reads anything.
TREE_MOUNT = "/dev/shm"
# Calls that reach beyond the namespaces, or that hold memory which no process shows.
DENIED = """add_key bpf clone3 io_uring_setup keyctl memfd_create memfd_secret mq_open msgget perf_event_open
    pidfd_getfd request_key semget setns shmget syslog unshare userfaultfd"""
# A named pipe can be opened as /dev/stderr, even without /proc. A script has one for both streams, to keep their order.
PIPES = ["/dev/shm/.output"] if HAS_SCRIPT else ["/dev/shm/.output", "/dev/shm/.errors"]
# The program says that its mounts exist, and waits until its limits are in place.
GATE = 'echo >&{0} && read -r go <&{0} && exec "$@" {0}>&-'

# The descriptors that bubblewrap inherits, besides the gate.
passed: list[int] = []


class Refusal(Exception):
    pass


class NotStarted(Refusal):
    """bubblewrap has ended before the program could run."""


def memory_file(data: bytes) -> int:
    file = os.memfd_create("sandbox", os.MFD_CLOEXEC | os.MFD_ALLOW_SEALING)
    with open(file, "wb", closefd=False) as stream:
        stream.write(data)
    os.lseek(file, 0, os.SEEK_SET)
    return file


def passed_file(data: bytes = b"") -> int:
    file = memory_file(data)
    passed.append(file)
    return file


def call_filter() -> int:
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(SCMP_ACT_ALLOW))

    def deny(call: str, error: int, argument: int = 0, operator: int = 0, first: int = 0, second: int = 0) -> None:
        test = (ctypes.c_uint64 * 3)(argument | operator << 32, first, second)
        number = library.seccomp_syscall_resolve_name(call.encode())
        if library.seccomp_rule_add_array(rules, SCMP_ACT_ERRNO | error, number, int(operator > 0), test):
            raise Refusal(f"libseccomp cannot filter {call}")

    for call in DENIED.split():
        deny(call, errno.ENOSYS)
    # The first process has none of the program's limits, and takes the sandbox with it when the supervisor ends.
    deny("ptrace", errno.EPERM, 1, SCMP_CMP_MASKED_EQ, 0xFFFFFFFF, 1)
    deny("process_vm_writev", errno.EPERM, 0, SCMP_CMP_MASKED_EQ, 0xFFFFFFFF, 1)
    # It would fill a disk between two checks, with blocks that no file's size shows. The C library writes instead.
    deny("fallocate", errno.EOPNOTSUPP)
    deny("clone", errno.EPERM, 0, SCMP_CMP_MASKED_EQ, CLONE_NEWUSER, CLONE_NEWUSER)
    deny("mmap", errno.EPERM, 3, SCMP_CMP_MASKED_EQ, MAP_SHARED_ANONYMOUS, MAP_SHARED_ANONYMOUS)
    # Some families, such as that of a virtual machine's host, know no network namespace.
    deny("socket", errno.EAFNOSUPPORT, 0, SCMP_CMP_GT, socket.AF_NETLINK)
    for family in set(range(socket.AF_NETLINK)) - {socket.AF_UNIX, socket.AF_INET, socket.AF_INET6}:
        deny("socket", errno.EAFNOSUPPORT, 0, SCMP_CMP_EQ, family)
    file = passed_file()
    if library.seccomp_export_bpf(rules, file):
        raise Refusal("libseccomp cannot write its filter")
    os.lseek(file, 0, os.SEEK_SET)
    return file


def is_below(path: str, top: str) -> bool:
    return (path + "/").startswith(top.rstrip("/") + "/")


def empty_directory(path: str) -> list[object]:
    return ["--tmpfs", path, "--remount-ro", path]


def files_of_etc() -> list[str]:
    found = []
    for path in (path for pattern in ETC.split() for path in glob.glob("/etc/" + pattern)):
        is_private = any(fnmatch(os.path.basename(path), pattern) for pattern in PRIVATE_NAMES)
        if not is_private and os.path.exists(path) and os.stat(path).st_mode & stat.S_IROTH:
            found.append(path)
    return found


def readable_mounts(hidden: list[str]) -> list[object]:
    """The options that show the system's software and the job's paths, without the node's own files."""
    words: list[object] = []
    masks = {}
    for path in [*filter(os.path.exists, SYSTEM), *files_of_etc(), *JOB["read"]]:
        source = os.path.realpath(path)
        words += ["--ro-bind", source, path]
        for secret in hidden:
            if is_below(source, secret):
                raise Refusal(f"{path} belongs to the node, as all of {secret} does; move the tool's files elsewhere")
            if is_below(secret, source) and os.path.exists(secret):
                masks[os.path.join(path, os.path.relpath(secret, source))] = os.path.isdir(secret)
    for path, is_directory in masks.items():
        if not any(other != path and is_below(path, other) for other in masks):
            words += empty_directory(path) if is_directory else ["--ro-bind", "/dev/null", path]
    return words


def kernel_mounts(has_proc: bool) -> list[object]:
    """The options for /dev and /proc. The links that bubblewrap makes in /dev would dangle without /proc."""
    # /dev/full reads like /dev/zero, but cannot be mapped as shared memory.
    words: list[object] = ["--dev-bind", "/dev/full", "/dev/zero"]
    if not has_proc:
        for source, name in ("null", "null"), ("urandom", "random"), ("urandom", "urandom"):
            words += ["--dev-bind", "/dev/" + source, "/dev/" + name]
        return [*words, "--symlink", PIPES[-1], "/dev/stderr"] if IS_CALL else words
    words = ["--dev", "/dev", *words, "--remount-ro", "/dev", "--proc", "/proc", "--ro-bind", "/proc/sys", "/proc/sys"]
    for path in filter(os.path.exists, ("/proc/" + name for name in HIDDEN_IN_PROC.split())):
        words += empty_directory(path) if os.path.isdir(path) else ["--dev-bind", "/dev/null", path]
    # /proc/1/mem would give the control of the first process that the filter denies to ptrace.
    return [*words, *empty_directory("/proc/1")]


def clear_mount_points() -> None:
    """Removes what an earlier program has put in the way of a mount below /tmp, since bubblewrap may follow links."""
    for path in JOB["read"]:
        first, *names = filter(None, path.split("/"))
        for count in range(1, len(names) + 1 if first == "tmp" else 0):
            place = os.path.join(SCRATCH_TMP, *names[:count])
            if os.path.isdir(place) and not os.path.islink(place):
                os.chmod(place, 0o755)
            elif os.path.lexists(place):
                os.unlink(place)


def scratch_exclusions() -> dict[str, str]:
    """The files that make git ignore the scratch paths, in whichever directory above them the repository is."""
    patterns: dict[str, str] = {}
    for path in sorted(SCRATCH_PATHS):
        names = [re.sub(r"[][\\ ]", r"\\\g<0>", name) for name in path.split("/")]
        for count in range(1, min(len(names), REPOSITORY_DEPTH_MAX + 2)):
            top = "/".join(names[:count])
            patterns[top] = patterns.get(top, "") + "/" + "/".join(names[count:]) + "\n"
    files = {"/etc/gitconfig": GENERATED["/etc/gitconfig"]}
    for number, (top, text) in enumerate(patterns.items()):
        name = f"/etc/git-scratch/{number}"
        condition = json.dumps(f"gitdir:/{top}/.git", ensure_ascii=False)
        files["/etc/gitconfig"] += f"[includeIf {condition}]\n\tpath = {name}.config\n"
        files[name + ".config"] = f"[core]\n\texcludesFile = {name}.ignore\n"
        files[name + ".ignore"] = text
    return files


def mounts(hidden: list[str], tree: str | None, script: bytes, has_proc: bool) -> list[object]:
    words = kernel_mounts(has_proc)
    for path in IN_MEMORY:
        words += ["--size", IN_MEMORY_BYTES, "--tmpfs", path]
    if tree:
        words += ["--bind", tree + "/state", "/state"]
        if HAS_SCRATCH:
            clear_mount_points()
            words += ["--bind", f"{tree}/{SCRATCH_TMP}", "/tmp"]
        if JOB["skills"]:
            words += ["--ro-bind", tree + "/skills", "/skills"]
    # They come first, so that a path in `read` can take their place.
    for path, text in {**GENERATED, **scratch_exclusions()}.items():
        words += ["--file", passed_file(text.encode()), path]
    for path, text in FALLBACK_PROGRAMS.items():
        words += ["--perms", "0755", "--file", passed_file(text.encode()), path]
    words += readable_mounts(hidden)
    if HAS_SCRIPT:
        words += ["--file", passed_file(script), JOB["script"]]
    return [*words, "--remount-ro", "/"]


def mount_tree() -> None:
    for source, target, flags in (None, b"/", MS_RECURSIVE_SLAVE), (b".", TREE_MOUNT.encode(), MS_BIND):
        if LIBC.mount(source, target, None, ctypes.c_ulong(flags), None):
            raise Refusal("the workspace cannot be mounted: " + os.strerror(ctypes.get_errno()))


def enter_user_namespace() -> None:
    LIBC.prctl(PR_SET_DUMPABLE, ctypes.c_ulong(1))
    if LIBC.unshare(CLONE_NEWUSER | CLONE_NEWNS):
        raise Refusal("no permission to create a user namespace: " + os.strerror(ctypes.get_errno()))
    mapping = f"{NOBODY} {NOBODY} 1"
    for name, text in ("setgroups", "deny"), ("uid_map", mapping), ("gid_map", mapping):
        with open("/proc/self/" + name, "w") as file:
            file.write(text)


def give_up_root() -> str | None:
    """Returns the path at which bubblewrap finds the tree, which is the working directory."""
    if os.geteuid() != 0:
        return JOB["tree"] if HAS_TREE else None
    is_privileged = HAS_TREE and LIBC.unshare(CLONE_NEWNS) == 0
    if is_privileged:
        mount_tree()
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)
    if HAS_TREE and not is_privileged:
        enter_user_namespace()
        mount_tree()
    return TREE_MOUNT if HAS_TREE else None


class Launcher:
    """Starts bubblewrap, without root."""

    def __init__(self, script: bytes, stdin: int | None) -> None:
        self.script, self.stdin = script, stdin
        places = [place + "/bwrap" for place in os.environ["SEARCH"].split(":") if place.startswith("/")]
        program = next((path for path in places if os.access(path, os.X_OK)), None)
        if not program:
            raise Refusal("bubblewrap is not installed: there is no bwrap in the daemon's PATH")
        self.program = program
        self.hidden = [os.path.realpath(path) for path in JOB["hidden"]]
        with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
            file.write("1000")
        # The limit of processes does not bind root, and root owns the files that it is shown.
        self.tree = give_up_root()
        os.umask(0o022)
        # bubblewrap does not wait for the sandbox's first process, so this one adopts it.
        LIBC.prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))

    def options(self, info: int, has_proc: bool) -> int:
        words: list[object] = ["--unshare-" + kind for kind in ("user", "pid", "net", "ipc", "uts")]
        words += ["--uid", SANDBOX_ID, "--gid", SANDBOX_ID, "--hostname", "sandbox"]
        words += ["--die-with-parent", "--new-session", "--seccomp", call_filter(), "--info-fd", info]
        words += [*mounts(self.hidden, self.tree, self.script, has_proc), "--chdir", JOB["directory"]]
        for name, value in JOB["environment"].items():
            words += ["--setenv", name, value]
        return passed_file(b"".join(os.fsencode(str(word)) + b"\0" for word in words))

    def start(self, has_proc: bool) -> tuple[subprocess.Popen[bytes], socket.socket, int]:
        """Returns bubblewrap, the socket that opens the gate, and the id of the sandbox's first process."""
        while passed:
            os.close(passed.pop())
        # These are opened first, since the shell only knows descriptors of one digit.
        control, gate = socket.socketpair()
        # A server gets the real standard error at the gate. Until then, it has bubblewrap's reasons.
        errors = os.dup(2)
        passed.append(errors)
        streams = f">{PIPES[0]} 2>{PIPES[-1]}" if IS_CALL else f"2>&{errors}"
        line = f"{GATE.format(gate.fileno())} {streams} {errors}>&-"
        info = passed_file()
        with gate:
            bwrap = subprocess.Popen(
                [
                    self.program,
                    "--args",
                    str(self.options(info, has_proc)),
                    "/bin/sh",
                    "-c",
                    line,
                    "sh",
                    *JOB["command"],
                ],
                env={},
                cwd="/",
                pass_fds=[gate.fileno(), *passed],
                stdin=self.stdin,
                stdout=subprocess.DEVNULL if IS_CALL else None,
                stderr=subprocess.PIPE,
            )
        if not control.recv(1):
            control.close()
            raise NotStarted((bwrap.communicate()[1] or b"bubblewrap has failed").decode(errors="replace").strip())
        return bwrap, control, json.loads(os.pread(info, READ_BYTES, 0))["child-pid"]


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

    def deleted_bytes(self, device: int, is_interrupted: Callable[[], bool]) -> int | None:
        """The size of the files on a device that are deleted but open. None if it was interrupted."""
        sizes = {}
        for count, path in enumerate(self.open_files(), 1):
            if count % ENTRIES_BETWEEN_CHECKS == 0 and is_interrupted():
                return None
            with suppress(OSError):
                status = os.stat(path)
                if status.st_nlink == 0 and status.st_dev == device:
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
        deleted = self.processes.deleted_bytes(os.stat(".").st_dev, self.is_interrupted)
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
        self.processes = Processes(first)
        self.disks = [os.open(f"/proc/{first}/root{path}", os.O_RDONLY) for path in IN_MEMORY]
        (program,) = set(self.processes.ids()) - {str(first)}
        self.tree = Tree(self.processes, self.exceeds_memory) if HAS_TREE else None
        set_limits(int(program))

    def exceeds_memory(self) -> bool:
        if self.processes.sockets() > SOCKETS_MAX:
            return True
        room: int = JOB["memory"]
        for disk in map(os.statvfs, self.disks):
            room -= (disk.f_blocks - disk.f_bfree) * disk.f_frsize + (disk.f_files - disk.f_ffree) * INODE_BYTES
        held = self.processes.held
        # This sum is quick, but counts a page in each process that shares it.
        if held("status", b"RssAnon", b"VmSwap", b"VmPTE") <= room:
            return False
        return held("smaps_rollup", b"Pss_Anon", b"SwapPss") + held("status", b"VmPTE") > room

    def exceeded_limit(self) -> str | None:
        if self.exceeds_memory():
            return "memory"
        return self.tree.exceeded_limit() if self.tree else None

    def pipe(self, path: str) -> int:
        directory, name = os.path.split(path)
        disk = self.disks[IN_MEMORY.index(directory)]
        os.mkfifo(name, dir_fd=disk)
        return os.open(name, os.O_RDWR | os.O_NONBLOCK, dir_fd=disk)

    def run(self, streams: Sequence[Stream] = ()) -> str | None:
        """Returns the limit that has stopped it. No process is left."""
        self.control.send(b"\n")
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


def call() -> None:
    given = sys.stdin.buffer.read()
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
    sys.stdout.buffer.writelines([json.dumps(report).encode(), b"\n", output.end, errors])


def serve() -> None:
    sandbox = Sandbox()
    limit = sandbox.run()
    if limit:
        sys.exit(f"the sandbox has stopped it at its limit of {JOB['memory'] >> 20} MiB of memory")
    sys.exit(sandbox.bwrap.returncode)


if __name__ == "__main__":
    try:
        if IS_CALL:
            call()
        else:
            serve()
    except (Refusal, OSError) as error:
        sys.exit(str(error) if IS_CALL else f"the sandbox cannot start: {error}")
