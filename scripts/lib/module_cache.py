"""Compiles a Swift module, or takes its output from an earlier build with the same inputs, in any clone.

    module_cache.py DIRECTORY ROOT FRONTEND ARGUMENT...

The name of an entry is a digest of the compiler, its arguments and the module's sources. The entry lists every other
file that the compiler has read, and is used only if none of those has changed.
"""

import contextlib
import hashlib
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path

ENTRIES_PER_MODULE = 4
ROOT_MARK = "<root>/"
# The driver moves long lists of arguments into temporary files, and names them with these options.
LISTS = ("-filelist", "-output-filelist", "-supplementary-output-file-map")
OUTPUT_OPTION = re.compile(r"-o|-emit-[\w-]+-path|-serialize-diagnostics-path")


def expanded(arguments: list[str]) -> Iterator[str]:
    """The arguments as they would be without those files."""
    remaining = iter(arguments)
    for argument in remaining:
        if argument not in LISTS:
            yield argument
            continue
        text = Path(next(remaining)).read_text()
        if argument == "-filelist":
            yield from text.splitlines()
        elif argument == "-output-filelist":
            yield from as_outputs(text.splitlines())
        else:
            yield from as_outputs(sorted(path for kinds in json.loads(text).values() for path in kinds.values()))


def as_outputs(paths: list[str]) -> list[str]:
    return [argument for path in paths for argument in ("-o", path)]


class Job:
    """One call of the frontend."""

    def __init__(self, root: Path, command: list[str]) -> None:
        self.root = root
        self.frontend, *self.arguments = expanded(command)
        pairs = list(itertools.pairwise(self.arguments))
        self.module = dict(pairs)["-module-name"]
        self.outputs = [Path(value) for option, value in pairs if OUTPUT_OPTION.fullmatch(option)]
        self.sources = [Path(argument) for argument in self.arguments if argument.endswith(".swift")]

    def portable(self, text: str) -> str:
        return text.replace(f"{self.root}/", ROOT_MARK)

    def local(self, text: str) -> str:
        return text.replace(ROOT_MARK, f"{self.root}/")

    def fingerprint(self, file: Path) -> str:
        if not file.is_relative_to(self.root):
            status = file.stat()
            return f"{status.st_size} {status.st_mtime_ns}"
        content = self.portable(file.read_text()).encode() if file.suffix == ".modulemap" else file.read_bytes()
        return hashlib.sha256(content).hexdigest()

    def key(self) -> str:
        parts = [self.portable(f"{argument}/") for argument in self.arguments]
        parts += map(self.fingerprint, [Path(self.frontend), *self.sources])
        # Our code finds files through this macro. The packages and the tests' macros only print it.
        own = [file for file in self.sources if not file.is_relative_to(self.root / ".build")]
        if any(b"#filePath" in file.read_bytes() for file in own):
            parts.append(str(self.root))
        return hashlib.sha256(json.dumps(parts).encode()).hexdigest()

    def inputs(self) -> set[Path]:
        """What the compiler says that it has read. Each of its rules names the same files."""
        rules = [file.read_text() for file in self.outputs if file.suffix == ".d" and file.exists()]
        names = re.findall(r"(?:\\.|\S)+", " ".join(rule.partition("\n")[0].partition(" : ")[2] for rule in rules))
        return {Path(re.sub(r"\\(.)", r"\1", name)) for name in names}


def restore(job: Job, entry: Path) -> bool:
    try:
        with zipfile.ZipFile(entry) as archive:
            inputs: dict[str, str] = json.loads(archive.read("inputs"))
            if any(job.fingerprint(Path(job.local(name))) != known for name, known in inputs.items()):
                return False
            for index in set(archive.namelist()) - {"inputs"}:
                job.outputs[int(index)].write_bytes(archive.read(index))
        os.utime(entry)
    except (OSError, zipfile.BadZipFile):  # the entry or an input is missing, or the entry is damaged
        return False
    return True


def store(job: Job, entry: Path, began: float) -> None:
    files = job.inputs()
    inputs = {job.portable(str(file)): job.fingerprint(file) for file in files}
    # The compiler may have seen either version of a file that has changed since it began.
    if not files.issuperset(job.sources) or any(file.stat().st_ctime >= began for file in files):
        return
    entry.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=entry.parent) as directory:
        with zipfile.ZipFile(draft := Path(directory, "entry"), "w") as archive:
            archive.writestr("inputs", json.dumps(inputs))
            for index, file in enumerate(job.outputs):
                if file.exists():
                    archive.write(file, str(index))
        draft.replace(entry)
    for old in sorted(entry.parent.glob("*.zip"), key=os.path.getmtime)[:-ENTRIES_PER_MODULE]:
        old.unlink()


def main(directory: str, root: str, *command: str) -> int:
    # A response file hides the arguments, and nothing but the compiler knows its syntax.
    if any(argument.startswith("@") for argument in command):
        return subprocess.call(command)
    began = time.time()
    job = Job(Path(root), list(command))
    entry = Path(directory, job.module, f"{job.key()}.zip")
    if restore(job, entry):
        return 0
    status = subprocess.call([*command, "-track-system-dependencies"])
    if status == 0:
        with contextlib.suppress(OSError):  # the build has its output, even if the cache has no room
            store(job, entry, began)
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
