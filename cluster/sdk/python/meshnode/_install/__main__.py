"""Gives a project a `.venv` with its dependencies and this SDK.

usage: __main__.py ENVIRONMENTS [--obey-sources [--project DIRECTORY] [VARIABLE...]]

A node runs this file before anything is installed, so the installer imports only the standard library. `.venv` is a
link into ENVIRONMENTS, where projects with the same dependencies share a directory. No index has the SDK, so none is
asked.

With `--obey-sources`, a package comes from the source that the project names, or the installation fails. Each VARIABLE
is a setting of pip or uv that the project has given. The versions that 0.5.0 has deployed are installed without it.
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
    from meshnode._install._environments import prepare

    variables = list(options[1:]) if options[:1] == ("--obey-sources",) else None
    if variables and variables[0] == "--project":
        os.chdir(variables[1])
        del variables[:2]
    try:
        prepare(Path(environments), variables)
    except (OSError, UnicodeError) as failure:
        sys.exit(str(failure))


if __name__ == "__main__":
    main(*sys.argv[1:])
