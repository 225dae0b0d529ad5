"""The projects of cluster/templates."""

import shutil
from pathlib import Path

from support import ROOT

TEMPLATES = ROOT / "cluster/templates"
NAMES = sorted(path.name for path in TEMPLATES.iterdir() if (path / "README.md").exists())
YAML_NAMES = [name for name in NAMES if (TEMPLATES / name / "agent.yaml").exists()]


def copy_template(name: str, project: Path) -> Path:
    """Writes the files that `meshnode new project --template NAME` takes from cluster/templates."""
    for part in ("common", name) if name in YAML_NAMES else (name,):
        shutil.copytree(TEMPLATES / part, project, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    return project
