"""The layouts of projects, and a test case that deploys them."""

import json
import tempfile
from pathlib import Path
from typing import NamedTuple

from package_indexes import BACKEND, BUILD_SYSTEM, Indexes, write
from project_support import ProjectCase
from support import PATIENCE

REPORT = """
import importlib, importlib.metadata, os, sys
def report():
    found = {"python": sys.version[:4], "url": os.environ.get("DB_URL")}
    for name in "billing", "tax", "windows", "checker", "pdf", "tracked", "ledger", "unused", "shop":
        try:
            found[name] = importlib.metadata.version(name)
        except importlib.metadata.PackageNotFoundError:
            continue
        found[name] += " " + ("" if name == "shop" else importlib.import_module(name).ORIGIN)
    return found
"""
AGENT = """
from meshnode import Mesh
from report import report
mesh = Mesh()
@mesh.agent
async def packages(text: str) -> dict:
    return report()
"""
NODE_REPORT = """
import { createRequire } from "node:module";
export const report = () => Object.fromEntries(["billing", "checker", "husky"].flatMap((name) => {
  try { return [[name, createRequire(import.meta.url)(name + "/package.json").version]]; } catch { return []; }
}));
"""
NODE_AGENT = """
import { agent } from "meshnode/worker";
import { report } from "./report.mjs";
enum Name { Packages = "packages" }
export const packages = agent({ name: Name.Packages, input: { type: "string" }, run: async () => report() });
"""
SETTINGS = {"meshnode.deploy.yaml": "replicas: {min: 1}"}
VARIABLES = "DB_HOST=live\nDB_URL=db://${DB_HOST}/shop\n"


def project(*needs: str, name: str = "shop") -> str:
    return f'[project]\nname = "{name}"\nversion = "1.2"\nrequires-python = ">=3.10"\ndependencies = {list(needs)}\n'


UV_INDEX = '[[tool.uv.index]]\nname = "team"\nurl = "URL/team"\n'
UV_BUILD = '[build-system]\nrequires = ["uv_build>=0.8,<1"]\nbuild-backend = "uv_build"\n'
UV_SOURCES = '[tool.uv.sources]\nmeshnode = {path = "SDK"}\ntracked = {git = "GIT", branch = "main"}\n'
POETRY = (
    '[[tool.poetry.source]]\nname = "team"\nurl = "URL/team"\n[tool.poetry.group.dev.dependencies]\nchecker = "*"\n'
)
NO_PACKAGE = "[tool.poetry]\npackage-mode = false\n"
WORKSPACE = '[tool.uv.workspace]\nmembers = ["shop", "libs/*"]\n[tool.uv.sources]\nledger = {workspace = true}\n'
UV_SYNC, POETRY_INSTALL = "uv sync --no-dev", "poetry install --only main"


class Layout(NamedTuple):
    """Paths are relative to the project. `command` makes the lock and the author's own environment."""

    files: dict[str, str]
    command: str
    file: str
    # Those of its packages that show that the comparison is not empty.
    expected: dict[str, str]


LAYOUTS = {
    "uv with an index, a commit, markers, an extra, a group and the SDK's wheel": Layout(
        {
            "pyproject.toml": project("billing[pdf]", "tracked", "meshnode")
            + f'[dependency-groups]\ndev = ["checker"]\n{UV_INDEX}{UV_SOURCES}'
        },
        UV_SYNC,
        "uv.lock",
        {"billing": "1.0 team", "pdf": "1.0 team", "tracked": "1 first"},
    ),
    "a member of a workspace": Layout(
        {
            "../pyproject.toml": WORKSPACE + UV_INDEX,
            "../libs/ledger/pyproject.toml": project("billing", name="ledger") + UV_BUILD,
            "../libs/ledger/src/ledger/__init__.py": "ORIGIN = 'sibling'",
            "../libs/unused/pyproject.toml": project("checker", name="unused") + UV_BUILD,
            "../libs/unused/src/unused/__init__.py": "ORIGIN = 'sibling'",
            "pyproject.toml": project("ledger"),
        },
        UV_SYNC,
        "the workspace's uv.lock",
        {"ledger": "1.2 sibling", "billing": "1.0 team"},
    ),
    "a package with a byte order mark": Layout(
        {"pyproject.toml": "\ufeff" + project("tax") + UV_INDEX + UV_BUILD, "src/shop/__init__.py": ""},
        UV_SYNC,
        "uv.lock",
        {"shop": "1.2 ", "tax": "1.0 team"},
    ),
    "a dynamic version": Layout(
        {
            "pyproject.toml": project().replace('version = "1.2"', 'dynamic = ["version"]') + BUILD_SYSTEM,
            "backend.py": BACKEND,
            "about": "shop 3.4",
        },
        UV_SYNC,
        "uv.lock",
        {"shop": "3.4 "},
    ),
    "Poetry with a source, a commit, markers, a group and the SDK's wheel": Layout(
        {
            "pyproject.toml": project("billing (>=1,<2)", "tracked @ git+GIT@main", "meshnode @ file://SDK")
            + NO_PACKAGE
            + POETRY
        },
        POETRY_INSTALL,
        "poetry.lock",
        {"billing": "1.0 team", "tracked": "1 first"},
    ),
    "Poetry's own table": Layout(
        {
            "pyproject.toml": f'{NO_PACKAGE}[tool.poetry.dependencies]\npython = "^3.10"\n'
            + f'billing = {{version = "^1", extras = ["pdf"]}}\n{POETRY}'
        },
        POETRY_INSTALL,
        "poetry.lock",
        {"billing": "1.0 team", "pdf": "1.0 team"},
    ),
}


class LayoutCase(ProjectCase):
    def programs(self) -> list[Path]:
        return []

    def environment(self) -> dict[str, str]:
        if not hasattr(self, "indexes"):
            self.indexes = Indexes(Path(self.enterContext(tempfile.TemporaryDirectory())))
            self.addCleanup(self.indexes.close)
            self.git = self.indexes.commit("first")
        # The daemon is started from a shell in which conda is active.
        return super().environment() | self.indexes.variables(*self.programs()) | {"CONDA_DEFAULT_ENV": "base"}

    def lay_out(self, files: dict[str, str], command: str = "") -> Path:
        """Returns a new project."""
        self.project = Path(tempfile.mkdtemp(dir=self.mesh.folder)) / "shop"
        self.project.mkdir()
        if "package.json" in files:
            files = {"report.mjs": NODE_REPORT, "agent.ts": NODE_AGENT} | files
        else:
            files = {"report.py": REPORT, "main.py": AGENT} | files
        for old, new in ("URL/", self.indexes.url + "/"), ("SDK", str(self.indexes.sdk)), ("GIT", self.git):
            files = {name: text.replace(old, new) for name, text in files.items()}
        write(self.project, files | SETTINGS | {"../live.env": VARIABLES})
        if command:
            self.indexes.tool(self.project, *command.split())
        return self.project

    def deployed(self, *flags: object) -> tuple[dict[str, str], str]:
        """What the worker has, and what the command has said."""
        arguments = "deploy", self.project, "--data", self.node.data, *flags
        said = self.succeed(self.mesh.command(*arguments, environment={"DB_HOST": "staging"}, timeout=5 * PATIENCE))
        return self.ask("packages")["output"], said.stderr

    def own_report(self) -> dict[str, str]:
        python = next(each for each in (self.project / ".venv", self.project.parent / ".venv") if each.exists())
        script = "import json, report; print(json.dumps(report.report()))"
        command = "uv", "run", "--no-project", "--env-file", "../live.env", python / "bin/python", "-Bc", script
        return json.loads(self.indexes.tool(self.project, *command))

    def check_layouts(self, layouts: dict[str, Layout], *, has_tools: bool) -> None:
        projects = [self.lay_out(layout.files, layout.command) for layout in layouts.values()]
        self.indexes.commit("second")
        for index in "public", "team":
            self.indexes.publish(index, "billing", "1.1")
            self.indexes.publish(index, "tax", "1.1")
        for (name, layout), self.project in zip(layouts.items(), projects, strict=True):
            with self.subTest(name):
                found, said = self.deployed("--env-file", self.project.parent / "live.env")
                own = self.own_report()
                # A deploy also gives metadata to a project that its tool does not install.
                self.assertEqual(found, {key: found[key] for key in found.keys() & {"shop"}} | own)
                self.assertEqual(found, found | layout.expected | {"url": "db://live/shop"})
                self.assertIn(f"{layout.command.split()[0] if has_tools else 'pip'} installs {layout.file}", said)
                self.assertNotIn("warning", said)
        self.assertEqual(list(self.node.data.glob("deploys/code/*/.meshnode-workspace/libs/unused")), [])

    def check_replaced_file_is_refused(self) -> None:
        projects = [
            self.lay_out({"pyproject.toml": project("pdf") + UV_INDEX}, "uv lock"),
            self.lay_out({"pyproject.toml": project("pdf") + NO_PACKAGE + POETRY}, "poetry lock"),
        ]
        self.indexes.publish("team", "pdf", "1.0", files={"pdf.py": "ORIGIN = 'replaced'"})
        for self.project in projects:
            result = self.try_deploy({})
            self.assertEqual((result.returncode, "hash" in result.stderr.lower()), (1, True), result.stderr)
