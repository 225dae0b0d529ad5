"""scripts/install makes an environment in which the tutorial runs, without another build."""

import os
import shlex
import subprocess
import unittest

import tutorial_reader
from scripted import ModelHandler, ScriptedServer
from support import MARK, ROOT, MeshCase
from tutorial_support import reply


class Install(MeshCase):
    def install(self, directory):
        environment = os.environ | {"MESHNODE": str(self.mesh.binary)}
        command = [ROOT / "scripts/install", directory]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=600)

    def test_the_tutorial_runs_in_the_environment(self):
        home = self.mesh.folder
        result = self.install(home / "my env")
        self.assertEqual(result.returncode, 0, result.stderr)
        (activate,) = [line for line in result.stdout.splitlines() if line.endswith("/bin/activate")]
        model = ScriptedServer(ModelHandler, [reply])
        self.addCleanup(model.close)
        environment = {"HOME": str(home), MARK: str(home), "PATH": os.defpath, "OPENAI_BASE_URL": f"{model.url}/v1"}
        script = f"{activate} && mkdir shop && cd shop && python3 -B {shlex.quote(tutorial_reader.__file__)}"
        with (home / "transcript").open("w") as log:
            status = subprocess.call(["bash", "-c", script], cwd=home, env=environment, stdout=log, stderr=log)
        self.assertEqual(status, 0, (home / "transcript").read_text()[-8000:])
        self.assertEqual((home / "shop/refunds.txt").read_text(), "paid back order 7\npaid back order 8\n")

    def test_a_directory_with_other_files_is_left_alone(self):
        directory = self.mesh.folder / "mine"
        directory.mkdir()
        (directory / "notes.txt").write_text("keep")
        result = self.install(directory)
        self.assertEqual(result.returncode, 2)
        self.assertIn("is not a virtual environment", result.stderr)
        self.assertEqual([file.name for file in directory.iterdir()], ["notes.txt"])


if __name__ == "__main__":
    unittest.main()
