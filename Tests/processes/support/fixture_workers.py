"""Starts the workers in Tests/fixtures, with the SDK of this checkout or of a release."""

import json
import os
import shutil
import subprocess
import tarfile
from pathlib import Path

from sdk_support import sockets, spawn_python
from support import MARK, ROOT, Failure, Mesh, Node, Spawned, wait_until
from typescript_support import NODE

FIXTURES = ROOT / "Tests" / "fixtures"
# Its SDKs must work with this build.
LAST_RELEASE = FIXTURES / "6aea89e"


def released_sdk(mesh: Mesh, release: Path) -> dict[str, str]:
    """Unpacks a release's SDK, and returns the environment in which Python imports it."""
    with tarfile.open(release / "sdk.tar.xz") as archive:
        archive.extractall(mesh.folder / "sdk")
    return {"PYTHONPATH": str(mesh.folder / "sdk")}


def start_plans(mesh: Mesh, node: Node, file: str = "run_agents.py", **environment: str) -> Spawned:
    """Starts the worker of the saved runs. It runs a copy, so that no stored traceback names the checkout."""
    arguments = ["-B", "-m", "meshnode", "worker", shutil.copy(FIXTURES / file, mesh.folder)]
    worker = spawn_python(mesh, *arguments, MESHNODE_NODE=sockets([node]), **environment)
    wait_until("the worker is attached", lambda: "serving" in worker.text() or worker.process.poll() is not None)
    if worker.process.poll() is not None:
        raise Failure(f"the worker exited with {worker.process.returncode}:\n{worker.text()}")
    return worker


def start_typescript(
    mesh: Mesh, node: Node, phase: str, release: Path | None, source: str = "conversation_agents.ts", **variables: str
) -> Spawned:
    """Starts a worker of Tests/fixtures with a release's SDK, or else with that of the checkout."""
    sdk, project = ROOT / "cluster/sdk/typescript", mesh.folder / "project"
    if release:
        with tarfile.open(release / "typescript.tar.xz") as archive:
            archive.extractall(sdk := mesh.folder / "typescript")
    # Node strips no types below node_modules, but follows a link out of it.
    (project / "node_modules").mkdir(parents=True, exist_ok=True)
    (project / "node_modules/meshnode").unlink(missing_ok=True)
    (project / "node_modules/meshnode").symlink_to(sdk)
    (project / "package.json").write_text(json.dumps({"type": "module"}))
    command = [NODE, shutil.copy(FIXTURES / source, project)]
    environment = {**os.environ, MARK: str(mesh.folder), "MESHNODE_NODE": sockets([node]), "PHASE": phase, **variables}
    with (output := project / "output").open("wb") as file:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=mesh.folder, env=environment
        )
    mesh.spawned.append(worker := Spawned(process, output))
    wait_until("the worker is attached", lambda: "serving" in worker.text() or process.poll() is not None)
    if process.poll() is not None:
        raise Failure(f"the worker exited with {process.returncode}:\n{worker.text()}")
    return worker


def effects(mesh: Mesh) -> list[str]:
    """The steps that the worker has executed, in order."""
    file = mesh.folder / "effects"
    return file.read_text().split() if file.exists() else []
