"""What the process tests share: the harness of scripts/lib/meshlocal.py and a test case that owns a mesh."""
import json
import os
import pathlib
import subprocess
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "scripts" / "lib"))
# Tests, and the workers that they start, use the SDK of this checkout.
SDK = str(ROOT / "cluster" / "sdk" / "python")
sys.path.insert(0, SDK)
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [SDK, os.environ.get("PYTHONPATH")]))

from meshlocal import MARK, PATIENCE, Failure, Mesh, Node, Spawned, UnixConnection, wait_until  # noqa: E402,F401 (re-exported)
from forming import take_turns  # noqa: E402

take_turns(Mesh)

# The format of a data directory once every member runs this build.
DATA_FORMAT = 8


def data_format(node):
    return int((node.data / "format").read_text().split()[0])


def wait_format(node, number=DATA_FORMAT):
    """Waits until the mesh has turned on the formats of a release."""
    node.wait_until(f"{node.name} has the data format {number}", lambda: data_format(node) == number)


class MeshCase(unittest.TestCase):
    """Each test has a mesh of its own, ended and removed with it."""

    maxDiff = None

    def setUp(self):
        self.mesh = Mesh()
        self.addCleanup(self.mesh.close)

    def apply(self, node, name, path, command, timeout="60s"):
        """Applies an `exec` actor on a node."""
        file = self.mesh.folder / f"{name}.yaml"
        lines = [
            "apiVersion: meshnode/v1",
            "kind: Actor",
            f"metadata: {{name: {name}}}",
            "spec:",
            f"  path: {path}",
            "  handler:",
            f"    exec: {{command: {json.dumps(command)}, timeout: {timeout}}}",
        ]
        file.write_text("\n".join(lines) + "\n")
        self.succeed(node.command("apply", "-f", file))

    def succeed(self, result):
        self.assertEqual(result.returncode, 0, f"{result.args}\n{result.stdout}\n{result.stderr}")
        return result

    def refuse(self, result, status, *parts):
        """It ended with this status and one clear line that says these things."""
        self.assertEqual(result.returncode, status, f"{result.args}\n{result.stdout}\n{result.stderr}")
        for part in parts:
            self.assertIn(part.lower(), result.stderr.lower())
        self.assertNotIn("Fatal error", result.stderr)

    def refused_start(self, *arguments, data=None, seconds=PATIENCE, prefix=()):
        """The result of a `meshnode start` that is expected to end by itself; `prefix` runs it as somebody else."""
        data = data or self.mesh.folder / "refused"
        bind = f"{self.mesh.address}:0"
        command = [*prefix, self.mesh.binary, "start", "--data", data, "--bind", bind, "--http", "none"]
        return subprocess.run(
            [str(part) for part in [*command, *arguments]], capture_output=True, text=True, timeout=seconds,
            cwd=self.mesh.folder)


class NodeCase(MeshCase):
    """The tests of a class share one node, so each uses names and paths of its own."""

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha")

    def setUp(self):
        pass

    def save(self, name, content):
        """Writes a file outside the daemon's working directory, and returns its path."""
        file = self.mesh.folder / "files" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return file

    def cli(self, *arguments, input=None):
        """The output of a command that must succeed."""
        return self.succeed(self.node.command(*arguments, input=input)).stdout

    def call(self, path, body=None):
        response = self.node.request("POST", "/v1/call" + path, json.dumps(body))
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def wait_logged(self, *parts):
        """Waits for a log line with all these parts."""
        lines = lambda: self.node.log.read_text().splitlines()
        self.node.wait_until(f"the log has {parts}", lambda: any(all(p in line for p in parts) for line in lines()))


def actor_yaml(name, command=("cat",), path=None, exec_fields="", spec_fields=""):
    """The text of an Actor definition. Its path is /NAME/{key} unless one is given."""
    return (
        f"apiVersion: meshnode/v1\nkind: Actor\nmetadata: {{name: {name}}}\nspec:\n"
        f"  path: {path or f'/{name}/{{key}}'}\n"
        f"  handler:\n    exec: {{command: {json.dumps(list(command))}{exec_fields}}}\n{spec_fields}")
