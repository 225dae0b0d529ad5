"""Gives up root, and mounts what bubblewrap is to find of the node's cache. Only this process has these mounts."""

from __future__ import annotations

import ctypes
import os
from contextlib import suppress

from sandbox_job import HAS_LAYER, HAS_TREE, JOB, MERGED, Refusal
from sandbox_network import CLONE_NEWUSER

LIBC = ctypes.CDLL(None, use_errno=True)

# From Linux's headers.
CLONE_NEWNS = 0x20000
MS_NOSUID_NODEV = 0x6
MS_NOEXEC = 0x8
MS_BIND = 0x1000
MS_RECURSIVE_SLAVE = 0x84000
PR_SET_DUMPABLE = 4

NOBODY = 65534
# The user nobody cannot enter the data directory, so the cache is mounted where no sandbox reads anything.
CACHE_MOUNT = "/dev/shm"


def mount(what: str, source: bytes | None, target: str, flags: int, options: bytes | None = None) -> None:
    if LIBC.mount(source, os.fsencode(target), options and b"overlay", ctypes.c_ulong(flags), options):
        raise Refusal(f"{what} cannot be mounted: " + os.strerror(ctypes.get_errno()))


def mount_cache() -> None:
    mount("the workspace", None, "/", MS_RECURSIVE_SLAVE)
    mount("the workspace", b"..", CACHE_MOUNT, MS_BIND)


def enter_user_namespace() -> None:
    user, group = os.geteuid(), os.getegid()
    LIBC.prctl(PR_SET_DUMPABLE, ctypes.c_ulong(1))
    if LIBC.unshare(CLONE_NEWUSER | CLONE_NEWNS):
        raise Refusal("no permission to create a user namespace: " + os.strerror(ctypes.get_errno()))
    for name, text in ("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1"):
        with open("/proc/self/" + name, "w") as file:
            file.write(text)


def mount_overlay(target: str) -> None:
    """bubblewrap can do this only since 0.11. The overlay acts with the rights of the sandbox's user."""
    for name in MERGED, "work":
        with suppress(FileExistsError):
            os.mkdir(name, 0o700)
    # Without `volatile`, each unmount would write the whole disk's cache. With it, the last mount has left this mark.
    with suppress(FileNotFoundError):
        os.unlink("work/work/incompat/volatile/dirty")
        os.rmdir("work/work/incompat/volatile")
        os.rmdir("work/work/incompat")
    lower = os.path.relpath(JOB["layer"], JOB["tree"])
    options = f"lowerdir={lower},upperdir=state,workdir=work,userxattr,index=off,volatile"
    flags = MS_NOSUID_NODEV | (MS_NOEXEC if os.statvfs(".").f_flag & os.ST_NOEXEC else 0)
    mount("an overlay", b"overlay", target, flags, options.encode())


def give_up_root() -> str | None:
    """Returns the path at which bubblewrap finds the tree, which is the working directory."""
    is_root = os.geteuid() == 0
    is_privileged = is_root and HAS_TREE and LIBC.unshare(CLONE_NEWNS) == 0
    if is_privileged:
        mount_cache()
    if is_root:
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)
    if not HAS_TREE:
        return None
    lacks_cache = is_root and not is_privileged
    if lacks_cache or HAS_LAYER:
        enter_user_namespace()
    if lacks_cache:
        mount_cache()
    tree: str = f"{CACHE_MOUNT}/{os.path.basename(JOB['tree'])}" if is_root else JOB["tree"]
    if HAS_LAYER:
        mount_overlay(f"{tree}/{MERGED}")
    return tree
