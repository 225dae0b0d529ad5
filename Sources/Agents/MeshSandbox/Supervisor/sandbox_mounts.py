"""The files that a sandbox sees, as options of bubblewrap."""

from __future__ import annotations

import os

from sandbox_job import (
    HAS_IMAGE,
    HAS_LAYER,
    HAS_SCRATCH,
    HAS_SCRIPT,
    IN_MEMORY,
    IS_CALL,
    JOB,
    MERGED,
    PIPES,
    SCRATCH_TMP,
    Refusal,
    passed_file,
)
from sandbox_network import network_files
from sandbox_system import SYSTEM, Shown, system_paths
from sandbox_user import user_files

IN_MEMORY_BYTES = max(68 << 20, JOB["memory"] // 2)
HOSTS = "127.0.0.1 localhost sandbox\n"
STAND_INS = {
    # The node's own versions of these files may have credentials. An image keeps its own.
    "/etc/maven/settings.xml": "<settings/>\n",
    "/etc/ssl/openssl.cnf": "[req]\ndistinguished_name = name\n[name]\n",
    # Chromium's own sandbox would need namespaces.
    "/etc/chromium.d/sandbox": 'export CHROMIUM_FLAGS="$CHROMIUM_FLAGS --no-sandbox"\n',
}
NETWORK_FILES = network_files(HOSTS)
# It is last in PATH. Models and build scripts often call `python`, which many systems lack.
FALLBACK_PROGRAMS = {"/fallback/python": '#!/bin/sh\nexec python3 "$@"\n'}
# An image's entries at these paths are not shown.
OWN_PATHS = ["/dev", "/proc", "/sys", "/tmp", "/state", "/skills", "/fallback"]
# They tell of the node rather than of the sandbox. The kernel's command line may have credentials.
HIDDEN_IN_PROC = "cmdline bootconfig config.gz kallsyms key-users keys pressure sched_debug timer_list"


def is_below(path: str, top: str) -> bool:
    return (path + "/").startswith(top.rstrip("/") + "/")


def empty_directory(path: str) -> list[object]:
    return ["--tmpfs", path, "--remount-ro", path]


def stays_link(shown: Shown) -> bool:
    """As /bin is on most systems. Nothing is mounted through it."""
    is_link = shown.path in SYSTEM and shown.source == "/usr" + shown.path
    return is_link and not any(is_below(os.path.normpath(path), shown.path) for path in JOB["read"])


def system_mount(shown: Shown) -> list[object]:
    """Each mount delays the start, so a link into /usr stays a link, and a small file is copied."""
    if stays_link(shown):
        return ["--symlink", shown.source[1:], shown.path]
    if shown.content is not None:
        return ["--perms", "0644", "--file", passed_file(shown.content), shown.path]
    return ["--ro-bind", shown.source, shown.path]


def readable_mounts(hidden: list[str]) -> list[object]:
    """The options that show the system's software and the job's paths, without the node's own files."""
    masks = {}
    system = [] if HAS_IMAGE else [shown for shown in system_paths() if shown.path not in NETWORK_FILES]
    read = [Shown(path, os.path.realpath(path)) for path in JOB["read"]]
    words = [word for shown in system for word in system_mount(shown)]
    words += [word for path, source, _ in read for word in ("--ro-bind", source, path)]
    for path, source, _ in [*(shown for shown in system if not stays_link(shown)), *read]:
        for secret in hidden:
            if is_below(source, secret):
                raise Refusal(f"{path} belongs to the node, as all of {secret} does; move the tool's files elsewhere")
            if is_below(secret, source) and os.path.exists(secret):
                masks[os.path.join(path, os.path.relpath(secret, source))] = os.path.isdir(secret)
    for path, is_directory in masks.items():
        if not any(other != path and is_below(path, other) for other in masks):
            words += empty_directory(path) if is_directory else ["--ro-bind", "/dev/null", path]
    return words


def image_mounts(root: str, own: set[str], directory: str = "") -> list[object]:
    """Shows an image around the sandbox's own paths. It copies links, since following one would lead into the node."""
    words: list[object] = []
    for entry in os.scandir(root + directory):
        path = f"{directory}/{entry.name}"
        if path in own:
            continue
        if not any(other.startswith(path + "/") for other in own):
            words += ["--symlink", os.readlink(entry), path] if entry.is_symlink() else ["--ro-bind", entry.path, path]
        elif entry.is_dir(follow_symlinks=False):
            words += image_mounts(root, own, path)
        elif read := next((other for other in JOB["read"] if is_below(os.path.normpath(other), path)), None):
            raise Refusal(f"{read} cannot be shown, since {path} is no directory in the image; change the tool's read")
    return words


def kernel_mounts(has_proc: bool) -> list[object]:
    """The options for /dev and /proc. The links that bubblewrap makes in /dev would dangle without /proc."""
    # /dev/full reads like /dev/zero, but cannot be mapped as shared memory.
    words: list[object] = ["--dev-bind", "/dev/full", "/dev/zero"]
    if not has_proc:
        for source, name in ("null", "null"), ("urandom", "random"), ("urandom", "urandom"):
            words += ["--dev-bind", "/dev/" + source, "/dev/" + name]
        return [*words, "--symlink", PIPES[-1], "/dev/stderr"] if IS_CALL and not HAS_IMAGE else words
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
        words += ["--bind", f"{tree}/{MERGED if HAS_LAYER else 'state'}", "/state"]
        if HAS_SCRATCH:
            clear_mount_points()
            words += ["--bind", f"{tree}/{SCRATCH_TMP}", "/tmp"]
        if JOB["skills"]:
            words += ["--ro-bind", tree + "/skills", "/skills"]
    # They come first, so that a path in `read` can take their place.
    texts = {"/etc/hosts": HOSTS, **({} if HAS_IMAGE else STAND_INS), **user_files()}
    generated = {path: text.encode() for path, text in texts.items()}
    for path, data in {**generated, **NETWORK_FILES}.items():
        words += ["--file", passed_file(data), path]
    for path, text in {**FALLBACK_PROGRAMS, **JOB.get("programs", {})}.items():
        words += ["--perms", "0755", "--file", passed_file(text.encode()), path]
    if tree and HAS_IMAGE:
        root = os.path.normpath(os.path.join(tree, os.path.relpath(JOB["image"]["root"], JOB["tree"])))
        own = {*OWN_PATHS, *generated, *NETWORK_FILES, JOB.get("script", "/state"), *map(os.path.normpath, JOB["read"])}
        words += image_mounts(root, own)
    words += readable_mounts(hidden)
    if HAS_SCRIPT:
        words += ["--file", passed_file(script), JOB["script"]]
    return [*words, "--remount-ro", "/"]
