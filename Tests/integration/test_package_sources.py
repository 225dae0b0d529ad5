"""The installer of deployed projects with the real pip and uv, where two indexes on loopback have the same package."""

import functools
import hashlib
import http.server
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import unittest
import zipfile
from pathlib import Path

from deployment_support import conda_program
from support import ROOT

INSTALLER = ROOT / "cluster/sdk/python/meshnode/_install/__main__.py"
PROJECT = '[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.10"\ndependencies = ["billing"]\n'
INDEX = '[[tool.uv.index]]\nname = "team"\nurl = "URL/team"\n'


class Files(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


class Pip(unittest.TestCase):
    """The node's default index is `public`."""

    has_uv = False

    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.uv = conda_program("uv", "0.12.21", "uv")
        handler = functools.partial(Files, directory=str(self.root))
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"
        for index in "public", "team":
            for name, version in ("aiohttp", "3.99"), ("pydantic", "2.99"), ("billing", "1.0"):
                self.publish(index, name, version)
        (programs := self.root / "bin").mkdir()
        (programs / "sync").symlink_to("/bin/sync")
        if self.has_uv:
            (programs / "uv").symlink_to(self.uv)
        self.variables = {"PATH": str(programs), "HOME": str(self.root), "PIP_CONFIG_FILE": os.devnull}
        self.variables |= dict.fromkeys(("PIP_INDEX_URL", "UV_DEFAULT_INDEX"), self.url + "/public")
        self.variables |= {"UV_PYTHON": sys.executable, "UV_PYTHON_DOWNLOADS": "never", "UV_NO_CACHE": "1"}
        # An installer that falls back to PyPI must not reach it.
        self.variables["HTTPS_PROXY"] = self.url

    def publish(self, index: str, name: str, version: str, text: str = "") -> None:
        (directory := self.root / index / name).mkdir(parents=True, exist_ok=True)
        file, info = directory / f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info/"
        with zipfile.ZipFile(file, "w") as wheel:
            wheel.writestr(f"{name}.py", f"print({text or index!r})")
            wheel.writestr(info + "METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
            wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
            wheel.writestr(info + "RECORD", "")
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        (directory / "index.html").write_text(f'<a href="{file.name}#sha256={digest}">{file.name}</a>')

    def project(self, files: dict[str, str], *, is_locked: bool = False) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self.root))
        for name, text in files.items():
            (directory / name).write_text(text.replace("URL", self.url))
        if is_locked:
            subprocess.run([self.uv, "lock", "--quiet"], cwd=directory, env=self.variables, check=True)
        return directory

    def origin(self, project: Path, **given: str) -> str:
        """The index that `billing` has come from, or the installer's error."""
        command = [sys.executable, str(INSTALLER), str(self.root / "env"), "--obey-sources", *given]
        done = subprocess.run(
            command, cwd=project, env=self.variables | given, capture_output=True, text=True, check=False
        )
        if done.returncode:
            return done.stderr
        return subprocess.check_output([project / ".venv/bin/python", "-Ic", "import billing"], text=True).strip()

    def test_a_lock_gives_the_index_and_the_hash(self) -> None:
        first, second = (self.project({"pyproject.toml": PROJECT + INDEX}, is_locked=True) for _ in range(2))
        self.assertEqual(self.origin(first), "team")
        self.publish("team", "billing", "1.0", "replaced")
        shutil.rmtree(self.root / "env")  # The same lock would get the first installation.
        self.assertIn("hash", self.origin(second).lower())

    def test_projects_with_other_indexes_share_no_installation(self) -> None:
        self.assertEqual(self.origin(self.project({"pyproject.toml": PROJECT})), "public")
        for files in (
            {"pyproject.toml": PROJECT + INDEX + "default = true"},
            {"pyproject.toml": PROJECT, "uv.toml": 'index-url = "URL/team"'},
            {"requirements.txt": "--index-url URL/team\nbilling"},
        ):
            with self.subTest(files):
                self.assertEqual(self.origin(self.project(files)), "team")

    def test_the_variable_of_either_installer_names_the_index(self) -> None:
        for number, name in enumerate(("PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL")):
            with self.subTest(name):
                project = self.project({"requirements.txt": f"billing<{number + 2}"})
                self.assertEqual(self.origin(project, **{name: self.url + "/team"}), "team")

    def test_an_index_that_precedes_the_default_needs_uv(self) -> None:
        origin = self.origin(self.project({"pyproject.toml": PROJECT + INDEX}))
        self.assertRegex(origin, "^team$" if self.has_uv else "install uv on the node")

    def test_every_spelling_of_the_option_names_the_index(self) -> None:
        for files in (
            {"requirements.txt": "\ufeff# ours \\\r\n--index-url=URL/team  # here\r\nbilling"},
            {"requirements.txt": "-c pins.txt\nbilling", "pins.txt": "-i URL/team"},
        ):
            with self.subTest(files):
                self.assertEqual(self.origin(self.project(files)), "team")
        project = self.project({"requirements.txt": "billing", "pip.conf": "[global]\nindex-url = URL/team"})
        self.assertEqual(self.origin(project, PIP_CONFIG_FILE="pip.conf"), "team")

    def test_a_higher_version_of_another_index_does_not_win(self) -> None:
        self.publish("public", "billing", "2.0")
        expected = "^team$" if self.has_uv else "install uv on the node"
        exported = {
            "requirements.txt": "--extra-index-url URL/team\nbilling",
            "Pipfile": '[[source]]\nurl = "URL/team"',
        }
        self.assertRegex(self.origin(self.project(exported)), expected)
        default = {"pyproject.toml": PROJECT + INDEX + "default = true"}
        self.assertRegex(self.origin(self.project(default), PIP_INDEX_URL=self.url + "/public"), expected)

        # The node has a further index, which still serves what the project's index lacks.
        self.publish("public", "tax", "1.0")
        self.variables |= dict.fromkeys(("PIP_EXTRA_INDEX_URL", "UV_INDEX"), self.url + "/public")
        self.assertRegex(self.origin(self.project(default | {"requirements.txt": "billing\ntax"})), expected)
        self.assertEqual(self.origin(self.project({"requirements.txt": "-i URL/team\nbilling"})), "team")


class Uv(Pip):
    has_uv = True


if __name__ == "__main__":
    unittest.main()
