"""The programs and the SDKs of earlier releases. scripts/integration builds the programs."""

import os
import subprocess
from pathlib import Path

from support import ROOT, Mesh

# The commit of 0.7.0, the only release that a rolling upgrade can start from.
LAST_RELEASE = "6aea89ea"


def program_in(variable: str) -> str:
    return str(Path(os.environ[variable]).resolve())


def unpack_sdks(mesh: Mesh, commit: str) -> Path:
    """Returns a copy of that commit's cluster/sdk."""
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, "cluster/sdk"])
    subprocess.run(["tar", "--extract", "--directory", mesh.folder], input=archive, check=True)
    return mesh.folder / "cluster/sdk"
