"""Finds the node's software. That does not depend on the job, so a supervisor does it while it waits for one."""

from __future__ import annotations

import glob
import os
import stat
import time
from fnmatch import fnmatch
from typing import NamedTuple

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
# A mount costs more than a copy of a file of this size.
COPIED_BYTES_MAX = 256 << 10
FRESH_SECONDS = 1


class Shown(NamedTuple):
    path: str
    source: str
    """Without links."""
    content: bytes | None = None
    """Of a small file."""


latest: tuple[float, list[Shown]] = (-FRESH_SECONDS, [])


def is_reachable(path: str) -> bool:
    """Whether all users may enter the directories above it and above its real path. This process may still be root."""
    for place in path, os.path.realpath(path):
        while place != "/":
            place = os.path.dirname(place)
            if not os.stat(place).st_mode & stat.S_IXOTH:
                return False
    return True


def of_etc(path: str) -> Shown | None:
    if any(fnmatch(os.path.basename(path), pattern) for pattern in PRIVATE_NAMES):
        return None
    try:
        status = os.stat(path)
        if not status.st_mode & stat.S_IROTH or not is_reachable(path):
            return None
        if not stat.S_ISREG(status.st_mode) or status.st_size > COPIED_BYTES_MAX or status.st_mode & stat.S_IXOTH:
            return Shown(path, os.path.realpath(path))
        with open(path, "rb") as file:
            return Shown(path, os.path.realpath(path), file.read())
    except OSError:
        return None


def system_paths() -> list[Shown]:
    global latest
    if time.monotonic() - latest[0] >= FRESH_SECONDS:
        present = [path for path in SYSTEM if os.path.exists(path) and (os.geteuid() != 0 or is_reachable(path))]
        found = [Shown(path, os.path.realpath(path)) for path in present]
        found += filter(None, (of_etc(path) for pattern in ETC.split() for path in glob.glob("/etc/" + pattern)))
        latest = time.monotonic(), found
    return latest[1]
