"""The files that the checks read: those that git knows or would add, and so nothing that a build or an install left."""

import functools
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@functools.cache
def files(folder: Path = ROOT, pattern: str = "*") -> list[Path]:
    """Those at any depth below the folder whose names match the pattern, in sorted order."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(listing, cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout.split("\0")
    return sorted(path for name in set(names) if (path := folder / name).match(pattern) and path.is_file())
