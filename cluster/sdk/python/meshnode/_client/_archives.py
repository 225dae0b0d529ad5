"""Local files as a stream in the tar format, and back. These functions block."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import shutil
import stat
import tarfile
import types
import uuid
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import IO, cast

from .._errors import InvalidInput, InvalidOutput, TooLarge
from ._comparison import Comparison
from ._local_secrets import leaves_out

_PIECE_BYTES = 1 << 20
_COUNT_MAX, _BYTES_MAX = 500_000, 8 << 30
_TYPES = {stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}
_INVALID_NAME = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")
# Windows has drives and a second separator, and drops the dots and spaces at a name's end.
_UNSAFE_NAME = re.compile(r".*[\\:].*|[. ]*" if os.name == "nt" else r"\.{0,2}", re.DOTALL)

Member = tuple[str, tarfile.TarInfo]


def members(source: str) -> list[Member]:
    """A directory's content or one file, without sockets, pipes and devices. It follows no link inside."""
    top, found, size = os.path.realpath(source, strict=True), [], 0
    pending = [(top, "" if os.path.isdir(top) else os.path.basename(source))]
    while pending:
        path, name = pending.pop()
        status, member = os.lstat(path), tarfile.TarInfo(name)
        if (kind := _TYPES.get(stat.S_IFMT(status.st_mode))) is None:
            continue
        if kind == tarfile.REGTYPE and path != top and leaves_out(path, name):
            continue
        if _INVALID_NAME.search(name):
            raise InvalidInput(f"a workspace cannot have the path {name!r}", hint="rename it")
        member.type, member.mode = kind, stat.S_IMODE(status.st_mode)
        member.pax_headers = {"mtime": f"{Decimal(status.st_mtime_ns).scaleb(-9):f}"}
        if member.isdir():
            names = sorted(os.listdir(path), reverse=True)
            pending += [(os.path.join(path, each), f"{name}/{each}".lstrip("/")) for each in names]
        elif member.issym():
            member.linkname = os.readlink(path)
        else:
            member.size, size = status.st_size, size + status.st_size
        found += [(path, member)] if name else []
        if len(found) > _COUNT_MAX or size > _BYTES_MAX:
            hint = "put a copy without build output and installed packages, such as a fresh clone"
            raise TooLarge(f"{source} has more than {_COUNT_MAX} entries or 8 GiB", hint=hint)
    return found


def pack(found: list[Member]) -> Iterator[bytes]:
    buffer = bytearray()
    for path, member in found:
        buffer += member.tobuf(tarfile.PAX_FORMAT, "utf-8")
        if left := member.size:
            with open(path, "rb") as file:
                while left:
                    if not (piece := file.read(min(left, _PIECE_BYTES))):
                        raise OSError(errno.EIO, "the file has shrunk while it was read", path)
                    buffer += piece
                    left -= len(piece)
                    if len(buffer) >= _PIECE_BYTES:
                        yield bytes(buffer)
                        buffer.clear()
        buffer += bytes(-member.size % tarfile.BLOCKSIZE)
    yield bytes(buffer) + bytes(2 * tarfile.BLOCKSIZE)


def unpack(read: Callable[[int], bytes], top: str, comparison: Comparison | None = None) -> int:
    """Writes below `top` and nowhere else, whatever links it or the archive has. Returns the count of files."""
    os.makedirs(top, exist_ok=True)
    count, directories, checked = 0, [], {top}
    repositories: list[list[str]] = []
    blocked: list[list[str]] = []  # The archive's directories in whose place the user has something else.
    removed: set[str] = set()  # The user has removed these. They exist for now, in case a new file belongs in them.
    stream = cast(IO[bytes], types.SimpleNamespace(read=read))
    with tarfile.open(fileobj=stream, mode="r|", bufsize=64 << 10, encoding="utf-8") as archive:
        for member in archive:
            names, path = member.name.split("/"), top
            if member.type not in _TYPES.values() or any(map(_UNSAFE_NAME.fullmatch, names)):
                raise InvalidOutput(f"the workspace's entry {member.name!r} cannot be written here")
            # A repository that is there has its user's commits, and git would execute a model's hooks and settings.
            if names[-1] == ".git" and os.path.lexists(os.path.join(top, *names)):
                repositories.append(names)
            if any(names[: len(each)] == each for each in repositories):
                continue
            if comparison and any(names[: len(each)] == each for each in blocked):
                comparison.skip(member)
                continue
            if comparison and member.isdir() and not comparison.admits(member, own := os.path.join(top, *names), None):
                if os.path.lexists(own):
                    blocked += [] if _is_directory(own) else [names]
                    continue
                removed.add(own)
            # Nothing here replaces a directory, so one that was checked cannot become a link.
            for name in names if member.isdir() else names[:-1]:
                if (path := os.path.join(path, name)) not in checked and not _is_directory(path):
                    with contextlib.suppress(FileNotFoundError):
                        os.unlink(path)
                    os.mkdir(path)
                checked.add(path)
            if member.isdir():
                directories.append((path, member))
            elif _replace(os.path.join(path, names[-1]), member, archive, comparison):
                count += 1
    for path, member in reversed(directories):
        if path in removed and not os.listdir(path):
            os.rmdir(path)
        else:
            _set_attributes(path, member)
    return count


def _is_directory(path: str) -> bool:
    """Neither a symbolic link nor a junction counts."""
    if not os.path.lexists(path):
        return False
    status = os.lstat(path)
    return stat.S_ISDIR(status.st_mode) and not getattr(status, "st_reparse_tag", 0) & 0x20000000  # A name surrogate


def _replace(path: str, member: tarfile.TarInfo, archive: tarfile.TarFile, comparison: Comparison | None) -> bool:
    """A file is replaced only by a whole one, and never written through a link. False if the old one is kept."""
    if _is_directory(path) and not comparison:
        raise IsADirectoryError(errno.EISDIR, "this directory is a file in the workspace; move it away", path)
    partial = os.path.join(os.path.dirname(path), f".meshnode-{uuid.uuid4().hex}")
    try:
        if member.issym():
            os.symlink(member.linkname, partial)
        else:
            with open(partial, "xb") as file:
                shutil.copyfileobj(cast(IO[bytes], archive.extractfile(member)), file)
        _set_attributes(partial, member)
        if comparison and not comparison.admits(member, path, partial):
            return False
        os.replace(partial, path)
        return True
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(partial)


def _set_attributes(path: str, member: tarfile.TarInfo) -> None:
    modified = int(Decimal(member.pax_headers.get("mtime", member.mtime)).scaleb(9))
    if not member.issym():
        os.chmod(path, member.mode & 0o777)
        os.utime(path, ns=(modified, modified))
    elif os.utime in os.supports_follow_symlinks:
        os.utime(path, ns=(modified, modified), follow_symlinks=False)
