"""Gives up root, and starts bubblewrap with a filter of system calls."""

from __future__ import annotations

import ctypes
import errno
import json
import os
import socket
import subprocess
from contextlib import suppress

from sandbox_job import HAS_TREE, IS_CALL, JOB, PIPES, READ_BYTES, SANDBOX_ID, Refusal, passed, passed_file
from sandbox_mounts import mounts
from sandbox_network import CLONE_NEWUSER, with_trust

LIBC = ctypes.CDLL(None, use_errno=True)

# From Linux's headers.
CLONE_NEWNS = 0x20000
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
# The user nobody cannot enter the data directory, so the tree is mounted where no sandbox reads anything.
TREE_MOUNT = "/dev/shm"
# Calls that reach beyond the namespaces, or that hold memory which no process shows.
DENIED = """add_key bpf clone3 io_uring_setup keyctl memfd_create memfd_secret mq_open msgget perf_event_open
    pidfd_getfd request_key semget setns shmget syslog unshare userfaultfd"""
# The program says that its mounts exist, and waits until its limits are in place.
GATE = 'echo >&{0} && read -r go <&{0} && exec "$@" {0}>&-'


class NotStarted(Refusal):
    """bubblewrap has ended before the program could run."""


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
        for name, value in with_trust(JOB["environment"]).items():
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
