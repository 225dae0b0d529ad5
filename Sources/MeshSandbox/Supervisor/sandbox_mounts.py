"""The files that a sandbox sees, as options of bubblewrap."""

from __future__ import annotations

import glob
import os
import stat
from fnmatch import fnmatch

from sandbox_job import (
    HAS_SCRATCH,
    HAS_SCRIPT,
    IN_MEMORY,
    IS_CALL,
    JOB,
    PIPES,
    SCRATCH_TMP,
    Refusal,
    passed_file,
)
from sandbox_network import network_files
from sandbox_user import user_files

IN_MEMORY_BYTES = max(68 << 20, JOB["memory"] // 2)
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
    "/etc/hosts": "127.0.0.1 localhost sandbox\n",
    # The node's own versions of these files may have credentials.
    "/etc/maven/settings.xml": "<settings/>\n",
    "/etc/ssl/openssl.cnf": "[req]\ndistinguished_name = name\n[name]\n",
    # Chromium's own sandbox would need namespaces.
    "/etc/chromium.d/sandbox": 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"\n',
}
NETWORK_FILES = network_files(GENERATED["/etc/hosts"])
# It is last in PATH. Models and build scripts often call `python`, which many systems lack.
FALLBACK_PROGRAMS = {"/fallback/python": '#!/bin/sh\nexec python3 "$@"\n'}
# They tell of the node rather than of the sandbox. The kernel's command line may have credentials.
HIDDEN_IN_PROC = "cmdline bootconfig config.gz kallsyms key-users keys pressure sched_debug timer_list"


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
    return [path for path in found if path not in NETWORK_FILES]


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
    generated = {path: text.encode() for path, text in {**GENERATED, **user_files()}.items()}
    for path, data in {**generated, **NETWORK_FILES}.items():
        words += ["--file", passed_file(data), path]
    for path, text in {**FALLBACK_PROGRAMS, **JOB.get("programs", {})}.items():
        words += ["--perms", "0755", "--file", passed_file(text.encode()), path]
    words += readable_mounts(hidden)
    if HAS_SCRIPT:
        words += ["--file", passed_file(script), JOB["script"]]
    return [*words, "--remount-ro", "/"]
