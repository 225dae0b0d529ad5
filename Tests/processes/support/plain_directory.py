"""A plain directory that says what a workspace must contain, and random operations for both."""

import contextlib
import hashlib
import io
import os
import random
import shlex
import stat
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

# The two spellings of "café" are different names on a disk.
NAMES = ("a", "b.txt", "src", "lib", "with space", ".hidden", "caf\u00e9", "cafe\u0301", "\u65e5\u672c", "\u0301mark")
FILE_MODES, DIRECTORY_MODES = ("644", "755", "600", "444", "750"), ("755", "700", "775")
# No random operation touches this file.
RESERVED = "turns"
# The operations set only times before this second. All later ones are a clock's, and are not compared.
SET_BEFORE = 1_600_000_000
SURVEY = r"find . -mindepth 1 -printf '%P\t%y\t%m\t%T@\t%l\n'; find . -type f -exec sha256sum {} +"


class Entry(NamedTuple):
    kind: str
    """`f`, `d` or `l`."""
    mode: str
    content: str
    """A file's digest, or a link's target."""
    time: int | None


Listing = dict[str, Entry]


def entry(kind: str, mode: int, content: bytes | str, seconds: Decimal) -> Entry:
    text = content if isinstance(content, str) else hashlib.sha256(content).hexdigest()
    return Entry(kind, f"{mode & 0o777:o}", text[:64], int(seconds * 10**9) if seconds < SET_BEFORE else None)


def read_survey(output: str) -> Listing:
    """Reads the output of SURVEY, and skips other lines."""
    lines = output.split("\n")
    digests = {line[68:]: line[:64] for line in lines if line[64:68] == "  ./"}
    fields = [line.split("\t") for line in lines if line.count("\t") == 4]
    return {
        path: entry(kind, int(mode, 8), digests.get(path, target), Decimal(time))
        for path, kind, mode, time, target in fields
    }


def read_archive(data: bytes) -> Listing:
    listing = {}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            kind = {tarfile.REGTYPE: "f", tarfile.DIRTYPE: "d", tarfile.SYMTYPE: "l"}[member.type]
            content = archive.extractfile(member).read() if kind == "f" else member.linkname
            assert member.name not in listing, f"the archive has {member.name} twice"
            time = Decimal(member.pax_headers.get("mtime", member.mtime))
            listing[member.name] = entry(kind, member.mode, content, time)
    return listing


def is_same(left: Entry | None, right: Entry | None) -> bool:
    """Apart from their times."""
    return (left and left[:3]) == (right and right[:3])


class PlainDirectory:
    def __init__(self, parent: Path) -> None:
        self.path = Path(tempfile.mkdtemp(dir=parent))

    def copy(self) -> "PlainDirectory":
        other = PlainDirectory(self.path.parent)
        subprocess.run(["cp", "-aT", self.path, other.path], check=True)
        return other

    def shell(self, line: str) -> None:
        subprocess.run(["bash", "-ec", line], cwd=self.path, umask=0o022, check=True)

    def read(self) -> Listing:
        listing = {}
        for parent, directories, files in os.walk(self.path):
            for path in (Path(parent, name) for name in directories + files):
                status = path.lstat()
                kind = {stat.S_IFREG: "f", stat.S_IFDIR: "d", stat.S_IFLNK: "l"}[stat.S_IFMT(status.st_mode)]
                content = path.read_bytes() if kind == "f" else os.readlink(path) if kind == "l" else ""
                time = Decimal(status.st_mtime_ns) / 10**9
                listing[str(path.relative_to(self.path))] = entry(kind, status.st_mode, content, time)
        return dict(sorted(listing.items()))

    def archive(self) -> bytes:
        def exact(member: tarfile.TarInfo) -> tarfile.TarInfo:
            seconds, rest = divmod((self.path / member.name).lstat().st_mtime_ns, 10**9)
            member.pax_headers = {"mtime": f"{seconds}.{rest:09}"}
            return member

        with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
            archive.add(self.path, ".", filter=exact)
        return data.getvalue()

    @contextlib.contextmanager
    def replacing(self, name: str) -> Iterator[Path]:
        """Removes the entry for a change outside a sandbox, which leaves the time of its directory as it is."""
        path = self.path / name
        parent = next(each for each in path.parents if each.exists())
        time = parent.stat().st_mtime_ns
        self.shell(f"rm -rf {shlex.quote(name)}; mkdir -p {shlex.quote(str(path.parent))}")
        yield path
        os.utime(parent, ns=(time, time))

    def write(self, name: str, content: bytes) -> None:
        """As the tools `write` and `edit` do."""
        mode = (self.path / name).stat().st_mode if (self.path / name).exists() else 0o644
        with self.replacing(name) as path:
            path.write_bytes(content)
            path.chmod(mode)

    def take(self, other: "PlainDirectory", name: str, target: str) -> None:
        """Replaces `target` by the other's entry, or removes it if there is none."""
        with self.replacing(target) as path:
            if os.path.lexists(other.path / name):
                subprocess.run(["cp", "-aT", other.path / name, path], check=True)

    def put(self, other: "PlainDirectory", top: str) -> None:
        """Adds the other's entries below a directory, which may be `.`."""
        for name, new in other.read().items():
            target = os.path.normpath(f"{top}/{name}")
            old = self.read().get(target)
            if new.kind == "d" and old and old.kind == "d":
                source = shlex.quote(str(other.path / name))
                self.shell(f"chmod {new.mode} {shlex.quote(target)}; touch -r {source} {shlex.quote(target)}")
            else:
                self.take(other, name, target)

    def merge(self, other: "PlainDirectory", ancestor: Listing, label: str) -> list[str]:
        """Applies the other's changes, which must be to files at the top. Returns the names that both have changed."""
        ours, theirs, conflicts = self.read(), other.read(), []
        for name in sorted({*theirs, *ancestor}):
            old, new, own = ancestor.get(name), theirs.get(name), ours.get(name)
            if is_same(new, old) or is_same(new, own):
                if new != old and own == old:
                    self.take(other, name, name)
            elif is_same(own, old):
                self.take(other, name, name)
            else:
                conflicts.append(name)
                names = (f"{name}.from-{label}" + (f"-{number}" if number > 1 else "") for number in range(1, 99))
                self.take(other, name, next(each for each in names if each not in {*theirs, *self.read()}))
        return conflicts


class Operations:
    """Draws operations that succeed in a directory, and applies them to it. None of them follows a link."""

    def __init__(self, generator: random.Random) -> None:
        self.random = generator

    def word(self) -> str:
        return f"w{self.random.getrandbits(32):08x}"

    def free_path(self, listing: Listing, outside: str | None = None) -> str:
        parents = [f"{path}/" for path, found in listing.items() if found.kind == "d" and path.count("/") < 2]
        parent = self.random.choice(["", *(each for each in parents if not each.startswith(f"{outside}/"))])
        return parent + self.random.choice([name for name in NAMES if parent + name not in listing] or [self.word()])

    def script(self, directory: PlainDirectory, only_top_files: bool = False) -> str:
        lines = []
        for _ in range(self.random.randint(2, 6)):
            lines.append(self.top_line(directory) if only_top_files else self.line(directory))
            directory.shell(lines[-1])
        return "\n".join(lines)

    def top_line(self, directory: PlainDirectory) -> str:
        """It uses few names, so that two of them often meet."""
        listing = directory.read()
        names = [name for name in ("a", "b.txt", "notes") if name not in listing or listing[name].kind == "f"]
        name, word = self.random.choice(names or [self.word()]), self.word()
        choices = [f"rm -f {name}; echo {word} >{name}"]
        if name in self.writable(directory, listing):
            choices += [f"echo {word} >>{name}", f"rm {name}", f"chmod {self.random.choice(FILE_MODES)} {name}"]
        return self.random.choice(choices)

    def writable(self, directory: PlainDirectory, listing: Listing) -> list[str]:
        """A workspace keeps the names of a hard link as separate files, so nothing is written through them."""
        files = [path for path, found in listing.items() if found.kind == "f" and path != RESERVED]
        return [path for path in files if listing[path].mode != "444" and (directory.path / path).stat().st_nlink == 1]

    def line(self, directory: PlainDirectory) -> str:
        listing, pick, quote = directory.read(), self.random.choice, shlex.quote
        listing.pop(RESERVED, None)
        word, new = self.word(), quote(self.free_path(listing))
        time = f"@{self.random.randrange(SET_BEFORE)}.{self.random.randrange(10**9):09}"
        target = quote(pick([*listing, "../outside", "/state/a", "/nowhere", "."]))
        choices = [
            *[f"echo {word} >{new}"] * 2,
            f": >{new}",
            rf"printf '\0\377{word}' >{new}",
            f"seq -f {word}%g {self.random.randint(5000, 30000)} >{new}",
            *[f"mkdir {new}"] * 2,
            f"ln -s {target} {new}",
        ]
        if listing:
            path = pick(list(listing))
            old, moved = quote(path), quote(self.free_path(listing, outside=path))
            swap = f"echo {word} >{old}" if listing[path].kind == "d" else f"mkdir {old}; echo {word} >{old}/a"
            choices += [f"rm -rf {old}", f"mv {old} {moved}", f"rm -rf {old}; {swap}", f"cp -pPR {old} {moved}"]
            choices.append(f"rm -rf {old}; ln -s {target} {old}")
            if listing[path].kind == "d":
                choices += [f"chmod {pick(DIRECTORY_MODES)} {old}", f"touch -d {time} {old}"]
            elif (directory.path / path).lstat().st_nlink == 1:
                choices.append(f"touch -h -d {time} {old}")
        if files := self.writable(directory, listing):
            path, other = pick(files), pick(files)
            file, size = quote(path), (directory.path / path).stat().st_size
            choices += [
                f"echo {word} >>{file}",
                f"truncate -s {self.random.randint(0, size + 70000 * pick([0, 0, 1]))} {file}",
                f"chmod {pick(FILE_MODES)} {file}",
                f"touch -d {time} {file}",
                f"ln {file} {new}",
            ]
            if other != path:
                choices.append(f"mv {file} {quote(other)}")
            if size >= 4:
                patch = f"printf {word[-4:]} | dd of={file} bs=1 seek={self.random.randint(0, size - 4)}"
                choices += [f"t=$(stat -c %.9Y {file}); {patch} conv=notrunc status=none; touch -d @$t {file}"] * 3
        return pick(choices)

    def tool_call(self, directory: PlainDirectory) -> tuple[str, dict[str, str | bool]]:
        """The name and the arguments of a call of `write` or `edit`."""
        listing, word = directory.read(), self.word()
        files = [path for path, found in listing.items() if found.kind == "f" and path != RESERVED]
        contents = {path: (directory.path / path).read_bytes() for path in files}
        texts = [path for path, text in contents.items() if text.isascii() and b"\0" not in text and len(text) > 8]
        if texts and self.random.random() < 0.5:
            path = self.random.choice(texts)
            old = contents[path][:8]
            directory.write(path, contents[path].replace(old, word.encode()))
            return "edit", {"path": path, "old_string": old.decode(), "new_string": word, "replace_all": True}
        new = self.free_path(listing)
        path = self.random.choice([new, f"{new}/{self.random.choice(NAMES)}", self.random.choice(files or [new])])
        directory.write(path, (content := f"{word}\n\u00e9\n" if self.random.random() < 0.3 else word).encode())
        return "write", {"path": path, "content": content}
