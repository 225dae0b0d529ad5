"""Gives a project a `.venv` with its dependencies and this SDK.

usage: __main__.py ENVIRONMENTS --obey-sources [--project DIRECTORY] [--keep] [VARIABLE...]

A node runs this file before anything is installed, so the installer imports only the standard library. `.venv` is a
link into ENVIRONMENTS, where projects with the same dependencies share a directory. No index has the SDK, so none is
asked.

A package comes from the source that the project names, or the installation fails. Each VARIABLE is a setting of pip or
uv that the project has given. With `--keep`, a `.venv` that still works stays, however it was installed.
"""

import os
import sys
import types
from pathlib import Path


def main(environments: str, *options: str) -> None:
    if "meshnode" not in sys.modules:
        # The package's own __init__.py imports what is not installed yet.
        sys.dont_write_bytecode = True
        sys.modules["meshnode"] = package = types.ModuleType("meshnode")
        package.__path__ = [str(Path(__file__).resolve().parent.parent)]
    from meshnode._install._environments import keep, prepare

    if options[:1] != ("--obey-sources",):
        sys.exit(__doc__)
    rest = list(options[1:])
    if rest[:1] == ["--project"]:
        os.chdir(rest[1])
        del rest[:2]
    try:
        if not ("--keep" in rest and keep()):
            prepare(Path(environments), [name for name in rest if name != "--keep"])
    except (OSError, UnicodeError) as failure:
        sys.exit(str(failure))


if __name__ == "__main__":
    main(*sys.argv[1:])
