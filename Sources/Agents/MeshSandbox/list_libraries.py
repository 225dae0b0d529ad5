"""Tells a model which programs and libraries a sandbox has. The daemon embeds this file, and runs it in the sandbox."""

import os
import shutil
import sys
from importlib import metadata

PROGRAMS = "git make gcc g++ gdb cargo go java mvn node ruby perl sqlite3 jq pandoc ffmpeg pdftotext chromium soffice"

if not os.path.exists("/proc/self"):
    print("This host allows no /proc and no terminals, so Java, Go, Rust, browsers and ps may not start.", end=" ")

programs = ", ".join(filter(shutil.which, PROGRAMS.split()))
print("Programs besides the usual shell tools:", programs or "none", end=". ")

# The environment's own libraries come first, in case the list is too long.
found: "dict[str, str]" = {}
for place in sys.path:
    for each in sorted(metadata.distributions(path=[place]), key=lambda each: str(each.metadata["Name"]).lower()):
        found.setdefault(each.metadata["Name"], each.version)
libraries = ", ".join(f"{name} {version}" for name, version in found.items() if name)
python = f"Python {sys.version_info.major}.{sys.version_info.minor}"
print(f"{python} has its standard library", f"and {libraries}" if libraries else "only", end=".")
