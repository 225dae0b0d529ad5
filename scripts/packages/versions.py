"""The one version number. Run as a program, this fails unless the daemon, the SDKs and the chart agree."""

import re
import sys

from bundle import ROOT, PackageError

PLACES = [
    ("Sources/MeshDaemon/Daemon/Daemon.swift", r'static let version = "(.*)"'),
    ("cluster/sdk/python/meshnode/__init__.py", r'^__version__ = "(.*)"'),
    ("cluster/sdk/python/pyproject.toml", r'^version = "(.*)"'),
    ("cluster/sdk/typescript/package.json", r'^  "version": "(.*)"'),
    ("cluster/helm/meshnode/Chart.yaml", r"^version: (.*)"),
    ("cluster/helm/meshnode/Chart.yaml", r'^appVersion: "(.*)"'),
]


def common_version() -> str:
    found = []
    for name, pattern in PLACES:
        match = re.search(pattern, (ROOT / name).read_text(), re.MULTILINE)
        if match is None:
            raise PackageError(f"{name} has no line like {pattern}; update scripts/packages/versions.py")
        found.append((name, match[1]))
    if len({version for _, version in found}) > 1:
        raise PackageError("make these versions equal: " + ", ".join(f"{version} in {name}" for name, version in found))
    return found[0][1]


if __name__ == "__main__":
    try:
        print(common_version())
    except PackageError as error:
        sys.exit(str(error))
