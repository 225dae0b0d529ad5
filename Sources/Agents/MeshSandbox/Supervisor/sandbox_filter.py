"""The filter of a sandbox's system calls. It does not depend on the job, so all calls of a supervisor share it."""

from __future__ import annotations

import ctypes
import errno
import os
import socket
from functools import cache

# From Linux's headers.
CLONE_NEWUSER = 0x10000000
MAP_SHARED_ANONYMOUS = 0x21
# From libseccomp's header.
SCMP_ACT_ALLOW = 0x7FFF0000
SCMP_ACT_ERRNO = 0x50000
SCMP_CMP_EQ = 4
SCMP_CMP_GT = 6
SCMP_CMP_MASKED_EQ = 7

# Calls that reach beyond the namespaces, or that hold memory which no process shows.
DENIED = """add_key bpf clone3 io_uring_setup keyctl memfd_create memfd_secret mq_open msgget perf_event_open
    pidfd_getfd request_key semget setns syslog unshare userfaultfd"""
# No process need show a System V segment. PostgreSQL uses only a tiny one, as a lock on its directory.
SEGMENT_BYTES_MAX = 4096


@cache
def call_filter(shares_memory: bool) -> bytes:
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(SCMP_ACT_ALLOW))

    def deny(call: str, error: int, argument: int = 0, operator: int = 0, first: int = 0, second: int = 0) -> None:
        test = (ctypes.c_uint64 * 3)(argument | operator << 32, first, second)
        number = library.seccomp_syscall_resolve_name(call.encode())
        if library.seccomp_rule_add_array(rules, SCMP_ACT_ERRNO | error, number, int(operator > 0), test):
            raise OSError(f"libseccomp cannot filter {call}")

    for call in DENIED.split():
        deny(call, errno.ENOSYS)
    # The first process has none of the program's limits, and takes the sandbox with it when the supervisor ends.
    deny("ptrace", errno.EPERM, 1, SCMP_CMP_MASKED_EQ, 0xFFFFFFFF, 1)
    deny("process_vm_writev", errno.EPERM, 0, SCMP_CMP_MASKED_EQ, 0xFFFFFFFF, 1)
    # It would fill a disk between two checks, with blocks that no file's size shows. The C library writes instead.
    deny("fallocate", errno.EOPNOTSUPP)
    deny("clone", errno.EPERM, 0, SCMP_CMP_MASKED_EQ, CLONE_NEWUSER, CLONE_NEWUSER)
    if shares_memory:
        deny("shmget", errno.EINVAL, 1, SCMP_CMP_GT, SEGMENT_BYTES_MAX)
    else:
        deny("shmget", errno.ENOSYS)
        deny("mmap", errno.EPERM, 3, SCMP_CMP_MASKED_EQ, MAP_SHARED_ANONYMOUS, MAP_SHARED_ANONYMOUS)
    # Some families, such as that of a virtual machine's host, know no network namespace.
    deny("socket", errno.EAFNOSUPPORT, 0, SCMP_CMP_GT, socket.AF_NETLINK)
    for family in set(range(socket.AF_NETLINK)) - {socket.AF_UNIX, socket.AF_INET, socket.AF_INET6}:
        deny("socket", errno.EAFNOSUPPORT, 0, SCMP_CMP_EQ, family)
    with open(os.memfd_create("filter"), "rb") as file:
        if library.seccomp_export_bpf(rules, file.fileno()):
            raise OSError("libseccomp cannot write its filter")
        file.seek(0)
        return file.read()
