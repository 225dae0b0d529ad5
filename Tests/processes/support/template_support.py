"""The projects of cluster/templates."""

import shutil
from pathlib import Path

from support import ROOT

TEMPLATES = ROOT / "cluster/templates"
NAMES = sorted(path.name for path in TEMPLATES.iterdir() if (path / "agent.yaml").exists())


def copy_template(name: str, project: Path) -> Path:
    """Writes the files that `meshnode new project --template NAME` takes from cluster/templates."""
    for part in ("common", name):
        shutil.copytree(TEMPLATES / part, project, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    return project
