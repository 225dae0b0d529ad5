"""Stands in for git-lfs in a sandbox that lacks it. The daemon embeds this file.

It turns files into pointers and back with the repository's own store, as git-lfs does, so that no content is committed
in place of its pointer. It transfers nothing, and so refuses a push whose objects the server may lack.
"""

from __future__ import annotations

import hashlib
import io
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cache, partial
from itertools import chain
from pathlib import Path

MISSING = "git-lfs is not installed in this sandbox"
VERSION = b"version https://git-lfs.github.com/spec/v1\n"
POINTER = re.compile(rb"version https://\S+\s+(?:ext-.*\n)*oid sha256:([0-9a-f]{64})\s+size \d+\s*")
POINTER_BYTES_MAX = 1024
# The most data in one packet of git's protocol for filters.
PACKET_BYTES = 65516
HOOK = '#!/bin/sh\ngit lfs pre-push "$@"\n'


def git(*words: str, given: bytes = b"") -> bytes:
    return subprocess.run(["git", *words], input=given, stdout=subprocess.PIPE, check=True).stdout


@cache
def git_path(*options: str) -> Path:
    return Path(os.fsdecode(git("rev-parse", *options).removesuffix(b"\n")))


def stored(name: str) -> Path:
    return git_path("--git-common-dir") / "lfs/objects" / name[:2] / name[2:4] / name


def content_of(pointer: bytes) -> Path | None:
    """None unless it is a pointer whose object the repository has."""
    found = POINTER.fullmatch(pointer) if len(pointer) < POINTER_BYTES_MAX else None
    return path if found and (path := stored(found[1].decode())).is_file() else None


def guard_pushes(path: str) -> None:
    """Without the hook, a push would deliver a pointer to an object that nobody else has."""
    hook = git_path("--git-path", "hooks/pre-push")
    if not hook.exists():
        hook.parent.mkdir(exist_ok=True)
        hook.write_text(HOOK)
        hook.chmod(0o755)
    elif not (re.search(rb"lfs\s+pre-push", hook.read_bytes()) and os.access(hook, os.X_OK)):
        sys.exit(f"{path} belongs in Git LFS, and cannot be changed: {MISSING}")


def is_in_index(path: str, pointer: bytes) -> bool:
    return git("cat-file", "--batch", given=b":" + os.fsencode(path) + b"\n").endswith(pointer + b"\n")


def clean(path: str, pieces: Iterator[bytes]) -> Iterator[bytes]:
    start = b""
    while len(start) < POINTER_BYTES_MAX and (piece := next(pieces, b"")):
        start += piece
    if not start or (len(start) < POINTER_BYTES_MAX and POINTER.fullmatch(start)):
        yield start
        return
    digest = hashlib.sha256()
    (folder := git_path("--git-common-dir") / "lfs/tmp").mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=folder) as file:
        for piece in chain([start], pieces):
            digest.update(piece)
            file.write(piece)
        file.flush()
        pointer = VERSION + f"oid sha256:{digest.hexdigest()}\nsize {file.tell()}\n".encode()
        if not (target := stored(digest.hexdigest())).exists():
            if not is_in_index(path, pointer):
                guard_pushes(path)
            target.parent.mkdir(parents=True, exist_ok=True)
            os.link(file.name, target)
    yield pointer


def smudge(path: str, pieces: Iterator[bytes]) -> Iterator[bytes]:
    given = b"".join(pieces)
    if content := content_of(given):
        with content.open("rb") as file:
            yield from iter(partial(file.read, PACKET_BYTES), b"")
        return
    if POINTER.fullmatch(given):
        print(f"{path} is only a pointer to its content: {MISSING}", file=sys.stderr)
    yield given


def packets() -> Iterator[bytes]:
    """Those before the next flush packet."""
    while length := int(sys.stdin.buffer.read(4) or b"0", 16):
        yield sys.stdin.buffer.read(length - 4)


def send(pieces: Iterator[bytes] | list[bytes]) -> None:
    for piece in pieces:
        for start in range(0, len(piece), PACKET_BYTES):
            data = piece[start : start + PACKET_BYTES]
            sys.stdout.buffer.write(b"%04x%s" % (len(data) + 4, data))
    sys.stdout.buffer.write(b"0000")
    sys.stdout.buffer.flush()


def filter_process() -> None:
    """Serves git as gitattributes(5) describes under "Long Running Filter Process"."""
    for answer in [b"git-filter-server\n", b"version=2\n"], [b"capability=clean\n", b"capability=smudge\n"]:
        list(packets())
        send(answer)
    while fields := dict(os.fsdecode(line).removesuffix("\n").split("=", 1) for line in packets()):
        result = (clean if fields["command"] == "clean" else smudge)(fields["pathname"], packets())
        # git reads nothing until it has written all of the file.
        first = next(result, b"")
        send([b"status=success\n"])
        send(chain([first], result))
        send([])


def pre_push() -> None:
    updates = [line.split() for line in sys.stdin]
    new, old = ([update[place] for update in updates if update[place].strip("0")] for place in (1, 3))
    listed = git("rev-list", "--objects", "--ignore-missing", *new, "--not", "--remotes", *old, "--")
    sizes = git("cat-file", "--batch-check=%(objecttype) %(objectsize) %(objectname) %(rest)", given=listed)
    entries = (line.split(b" ", 3) for line in sizes.splitlines())
    small = {name: path for kind, size, name, path in entries if kind == b"blob" and int(size) < POINTER_BYTES_MAX}
    blobs = io.BytesIO(git("cat-file", "--batch", given=b"".join(name + b"\n" for name in small)))
    for path in map(os.fsdecode, small.values()):
        if content_of(blobs.read(int(blobs.readline().split()[2]) + 1)[:-1]):
            sys.exit(
                f"The push was refused: it changes {path}, whose content must be uploaded to Git LFS, and {MISSING}. "
                "Take that change out of your commits, or ask for git-lfs. Do not skip this hook: nobody could check "
                "out the branch."
            )


def main() -> None:
    command = sys.argv[1] if len(sys.argv) > 1 else ""
    if command == "filter-process":
        filter_process()
    elif command in ("clean", "smudge"):
        pieces = iter(partial(sys.stdin.buffer.read, PACKET_BYTES), b"")
        sys.stdout.buffer.writelines((clean if command == "clean" else smudge)(sys.argv[-1], pieces))
    elif command == "pre-push":
        pre_push()
    elif command not in ("install", "post-checkout", "post-commit", "post-merge"):
        sys.exit(f"{MISSING}, so the files of Git LFS can be neither downloaded nor uploaded")


if __name__ == "__main__":
    main()
