"""File calls whose results must be the same on a disk and below /state."""

import glob
import os
import pickle
import shutil
from pathlib import Path
from typing import Any


def exercise(root: Path) -> list[Any]:
    """What ordinary calls do in a directory."""
    seen: list[Any] = []

    def note(call: Any, *args: Any) -> None:
        try:
            seen.append(repr(call(*args)).replace(str(root), ""))
        except OSError as error:
            seen.append(type(error))

    (root / "a/b").mkdir(parents=True)
    os.makedirs(root / "a/b", exist_ok=True)
    (root / "a/b/note.txt").write_text("één\ntwo\n", encoding="utf-8")
    with open(root / "a/b/note.txt", "a") as text:
        print("three", file=text)
    with open(root / "a/b/note.txt", encoding="utf-8") as text:
        seen.append(list(text))
    with open(root / "data", "wb+") as binary:
        pickle.dump({"x": 1}, binary)
        binary.seek(0)
        seen.append(pickle.load(binary))
        binary.truncate(3)
    (root / "empty").touch()
    shutil.copy2(root / "a/b/note.txt", root / "a/copy.txt")
    (root / "data").replace(root / "a/data")
    os.rename(root / "a/b", root / "c")
    note(lambda: sorted(root.rglob("*.txt")))
    note(lambda: sorted(root.iterdir()))
    note(lambda: sorted(root.glob("*/data")))
    note(lambda: sorted(glob.glob(f"{root}/**", recursive=True)))
    note(lambda: sorted((top, sorted(directories), sorted(files)) for top, directories, files in os.walk(root)))
    for name in ("a", "a/data", "missing", "empty"):
        for call in (os.path.exists, os.path.isdir, Path.is_file, Path.read_bytes, Path.resolve, os.mkdir):
            note(call, root / name)
    note(os.path.getsize, root / "c/note.txt")
    note(open, root / "empty", "x")
    note(open, root / "empty/below", "w")
    note(os.mkdir, root / "no/parent")
    note(os.listdir, root / "empty")
    note(os.rmdir, root / "a")
    note(os.rmdir, root / "missing")
    note(os.remove, root / "nothing")
    shutil.rmtree(root / "a")
    (root / "empty").unlink()
    note(os.listdir, root)
    return seen
