"""Starts bubblewrap, stays outside, and enforces the limits. The daemon embeds this file.

It is a process of its own because it gives up root. `Sandbox.Job` is in its environment. For a call it reads the
program's input, and prints a `SandboxCall.Report` as a line of JSON, which the program's output follows. It does so
only when no process of the sandbox is left. If it fails, the program has not run unconfined, and standard error has
the reason.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import json
import os
import resource
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

JOB = json.loads(os.environ["MESHNODE_SANDBOX"])
# Otherwise the job is a server.
IS_CALL = "seconds" in JOB
HAS_TREE = "tree" in JOB
HAS_SCRIPT = "script" in JOB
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
OPEN_FILES_MAX = 256
STACK_BYTES_MAX = 8 << 20
INODE_BYTES = 1024
READ_BYTES = 1 << 16
POLL_SECONDS = 0.05
CHECK_SECONDS = 0.04
# The tree is measured again after this time, or after this multiple of the time that measuring took.
MEASURE_SECONDS = 2
MEASURE_PAUSE_FACTOR = 20
# A program may write this much to a disk that is below its reserve.
RESERVE_SLACK_BYTES = 16 << 20

IN_MEMORY = ["/tmp", "/dev/shm"] if HAS_TREE else ["/tmp", "/dev/shm", "/state"]
SYSTEM = [
    f"{top}/{name}"
    for top in ("", "/usr", "/usr/local")
    for name in ("bin", "sbin", "lib", "lib32", "lib64", "libexec", "share", "include")
]
SYSTEM += ["/etc/alternatives", "/etc/ld.so.cache", "/etc/fonts", "/etc/matplotlibrc"]
# The user nobody cannot enter the data directory, so the tree is mounted where no sandbox reads anything.
TREE_MOUNT = "/dev/shm"
# Calls that reach beyond the namespaces, or that hold memory which no process shows.
DENIED = """add_key bpf clone3 io_uring_setup keyctl memfd_create memfd_secret mq_open msgget perf_event_open
    pidfd_getfd process_vm_writev ptrace request_key semget setns shmget syslog unshare userfaultfd"""
# Without /proc only a named pipe can be /dev/stderr. A script has one for both streams, which keeps their order.
PIPES = ["/dev/shm/.output"] if HAS_SCRIPT else ["/dev/shm/.output", "/dev/shm/.errors"]
# The program says that its mounts exist, and waits until its limits are in place.
GATE = 'echo >&{0} && read -r go <&{0} && exec "$@" {0}>&-'
if IS_CALL:
    GATE += f" >{PIPES[0]} 2>{PIPES[-1]}"

# These are opened first, since the shell only knows descriptors of one digit.
control, gate = socket.socketpair()
# The descriptors that bubblewrap inherits.
passed: list[int] = []


class Refusal(Exception):
    pass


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


def readable_mounts(hidden: list[str]) -> list[object]:
    """The options that show the system's software and the job's paths, without the node's own files."""
    words: list[object] = []
    masks = {}
    for path in [*filter(os.path.exists, SYSTEM), *JOB["read"]]:
        source = os.path.realpath(path)
        words += ["--ro-bind", source, path]
        for secret in hidden:
            if is_below(source, secret):
                raise Refusal(f"{path} belongs to the node, as all of {secret} does; move the tool's files elsewhere")
            if is_below(secret, source) and os.path.exists(secret):
                masks[os.path.join(path, os.path.relpath(secret, source))] = os.path.isdir(secret)
    for path, is_directory in masks.items():
        if not any(other != path and is_below(path, other) for other in masks):
            words += ["--tmpfs", path, "--remount-ro", path] if is_directory else ["--ro-bind", "/dev/null", path]
    return words


def mounts(hidden: list[str], tree: str | None, script: bytes) -> list[object]:
    words: list[object] = []
    for path in IN_MEMORY:
        words += ["--size", JOB["scratch"], "--tmpfs", path]
    if tree:
        words += ["--bind", tree + "/state", "/state"]
        if JOB["skills"]:
            words += ["--ro-bind", tree + "/skills", "/skills"]
    words += readable_mounts(hidden)
    # /dev/full reads like /dev/zero, but cannot be mapped as shared memory.
    for source, name in ("null", "null"), ("full", "zero"), ("urandom", "random"), ("urandom", "urandom"):
        words += ["--dev-bind", "/dev/" + source, "/dev/" + name]
    texts = {
        "/etc/passwd": f"sandbox:x:{SANDBOX_ID}:{SANDBOX_ID}::/tmp:/bin/sh\n".encode(),
        "/etc/group": f"sandbox:x:{SANDBOX_ID}:\n".encode(),
        "/etc/hosts": b"127.0.0.1 localhost sandbox\n",
    }
    if HAS_SCRIPT:
        texts[JOB["script"]] = script
    if IS_CALL:
        words += ["--symlink", PIPES[-1], "/dev/stderr"]
    for path, text in texts.items():
        words += ["--file", passed_file(text), path]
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


def start(script: bytes, stdin: int | None) -> tuple[subprocess.Popen[bytes], int]:
    """Returns bubblewrap, and the file in which it names the sandbox's first process."""
    places = [place + "/bwrap" for place in os.environ["SEARCH"].split(":") if place.startswith("/")]
    program = next((path for path in places if os.access(path, os.X_OK)), None)
    if not program:
        raise Refusal("bubblewrap is not installed: there is no bwrap in the daemon's PATH")
    hidden = [os.path.realpath(path) for path in JOB["hidden"]]
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("1000")
    # The limit of processes does not bind root, and root owns the files that it is shown.
    tree = give_up_root()
    os.umask(0o022)
    # bubblewrap does not wait for the sandbox's first process, so this one adopts it.
    LIBC.prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
    info = passed_file()
    words: list[object] = ["--unshare-" + kind for kind in ("user", "pid", "net", "ipc", "uts")]
    words += ["--uid", SANDBOX_ID, "--gid", SANDBOX_ID, "--hostname", "sandbox"]
    words += ["--die-with-parent", "--new-session", "--seccomp", call_filter(), "--info-fd", info]
    words += [*mounts(hidden, tree, script), "--chdir", JOB["directory"]]
    for name, value in JOB["environment"].items():
        words += ["--setenv", name, value]
    options = passed_file(b"".join(os.fsencode(str(word)) + b"\0" for word in words))
    with gate:
        bwrap = subprocess.Popen(
            [program, "--args", str(options), "/bin/sh", "-c", GATE.format(gate.fileno()), "sh", *JOB["command"]],
            env={},
            cwd="/",
            pass_fds=[gate.fileno(), *passed],
            stdin=stdin,
            stdout=subprocess.DEVNULL if IS_CALL else None,
            stderr=subprocess.PIPE if IS_CALL else None,
        )
    return bwrap, info


def set_limits(program: int) -> None:
    limits = {
        resource.RLIMIT_DATA: JOB["memory"],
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

    def deleted_bytes(self, device: int) -> int:
        """The size of the files on a device that are deleted but open."""
        sizes = {}
        for process in self.ids():
            with suppress(OSError):
                for name in os.listdir(f"/proc/{process}/fd"):
                    status = os.stat(f"/proc/{process}/fd/{name}")
                    if status.st_nlink == 0 and status.st_dev == device:
                        sizes[status.st_ino] = status.st_size
        return sum(sizes.values())


class Tree:
    """The use that a sandbox makes of the working directory and its disk."""

    def __init__(self, processes: Processes) -> None:
        self.processes = processes
        self.room, self.inodes = self.free()
        self.first_room = self.room
        self.size, self.count = JOB["used"]
        self.due = time.monotonic() + MEASURE_SECONDS

    def free(self) -> tuple[int, int]:
        disk = os.statvfs(".")
        return disk.f_bavail * disk.f_frsize, disk.f_ffree

    def measure(self) -> tuple[int, int] | None:
        """Its bytes and entries, with the files that are deleted but open. None if some are hidden."""
        size, count = 0, 0
        directories = ["state"]
        device = os.stat(".").st_dev
        while directories and count <= JOB["count"]:
            try:
                with os.scandir(directories.pop()) as entries:
                    for entry in entries:
                        with suppress(FileNotFoundError):
                            status = entry.stat(follow_symlinks=False)
                            if entry.is_file(follow_symlinks=False):
                                size += status.st_size
                            count += 1
                            if entry.is_dir(follow_symlinks=False):
                                directories.append(entry.path)
            except (FileNotFoundError, NotADirectoryError):
                pass
            except OSError:
                return None
        return size + self.processes.deleted_bytes(device), count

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
            self.room, self.inodes = room, inodes
            self.due = began + max(MEASURE_SECONDS, MEASURE_PAUSE_FACTOR * (time.monotonic() - began))
        return "files" if self.size > JOB["disk"] or self.count > JOB["count"] else None


class Sandbox:
    """A sandbox whose program waits at the gate until `run` is called."""

    def __init__(self, script: bytes = b"", stdin: int | None = None) -> None:
        self.bwrap, info = start(script, stdin)
        if not control.recv(1):
            said = self.bwrap.communicate()[1]
            raise Refusal((said or b"bubblewrap has failed").decode(errors="replace").strip())
        first = json.loads(os.pread(info, READ_BYTES, 0))["child-pid"]
        self.first = os.pidfd_open(first)
        self.processes = Processes(first)
        self.disks = [os.open(f"/proc/{first}/root{path}", os.O_RDONLY) for path in IN_MEMORY]
        (program,) = set(self.processes.ids()) - {str(first)}
        self.tree = Tree(self.processes) if HAS_TREE else None
        set_limits(int(program))

    def exceeds_memory(self) -> bool:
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

    def run(self, pipes: Sequence[int] = ()) -> tuple[str | None, list[bytearray]]:
        """Returns the limit that has stopped it, and what it has printed to each pipe. No process is left."""
        control.send(b"\n")
        printed = {pipe: bytearray() for pipe in pipes}
        limit = self.watch(printed)
        self.stop()
        for pipe, text in printed.items():
            with suppress(BlockingIOError):
                while True:
                    text.extend(os.read(pipe, READ_BYTES))
        return limit, list(printed.values())

    def watch(self, printed: dict[int, bytearray]) -> str | None:
        """Reads the pipes until the program or the daemon has ended, or a limit is exceeded. Returns that limit."""
        ended = os.pidfd_open(self.bwrap.pid)
        watched = [ended, *printed]
        due = time.monotonic()
        deadline = due + JOB.get("seconds", float("inf"))
        limit = None
        while ended in watched and not limit and os.getppid() == PARENT:
            for ready in select.select(watched, [], [], POLL_SECONDS)[0]:
                if ready == ended:
                    watched.remove(ready)
                else:
                    with suppress(BlockingIOError):
                        printed[ready] += os.read(ready, READ_BYTES)
            now = time.monotonic()
            if sum(map(len, printed.values())) > JOB["output"]:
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
            os.wait()


def call() -> None:
    given = sys.stdin.buffer.read()
    os.chdir(JOB.get("tree", "/"))
    stdin = memory_file(b"" if HAS_SCRIPT else given)
    # What the program wrote there would be memory that nothing counts.
    fcntl.fcntl(stdin, fcntl.F_ADD_SEALS, fcntl.F_SEAL_GROW | fcntl.F_SEAL_WRITE)
    sandbox = Sandbox(given, stdin)
    limit, printed = sandbox.run([sandbox.pipe(path) for path in PIPES])
    output = printed[0]
    errors = b"" if HAS_SCRIPT else printed[1]
    report = {"status": sandbox.bwrap.returncode, "limit": limit, "printed": [len(output), len(errors)]}
    sys.stdout.buffer.writelines([json.dumps(report).encode(), b"\n", output, errors])


def serve() -> None:
    sandbox = Sandbox()
    limit, _ = sandbox.run()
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
