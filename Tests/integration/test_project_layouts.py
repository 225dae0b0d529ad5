"""Each layout and lock deploys with the packages and variables that the project's own tool gives it.

The real uv, Poetry, npm and pnpm make the locks. The indexes then get newer versions, and the repository a commit.
"""

import json
import os
import shutil
import signal
import sys
import tempfile
import unittest
from pathlib import Path
from typing import NamedTuple

from package_indexes import BACKEND, BUILD_SYSTEM, UV, Indexes, pnpm, python_tool, write
from project_support import ProjectCase
from support import PATIENCE, ROOT, wait_until
from typescript_support import NODE, needs_typescript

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
OTHER_PYTHONS = sorted(Path(NODE).parents[2].glob("python-3.10/bin/python3.10"))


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


class WithTools(LayoutCase):
    def programs(self) -> list[Path]:
        return [python_tool("uv"), python_tool("poetry"), *OTHER_PYTHONS]

    def test_layouts(self) -> None:
        self.check_layouts(LAYOUTS, has_tools=True)

    def test_a_replaced_file_is_refused(self) -> None:
        self.check_replaced_file_is_refused()

    @unittest.skipUnless(OTHER_PYTHONS, "scripts/setup has not installed Python 3.10")
    def test_the_requested_python_runs_the_project(self) -> None:
        packages = OTHER_PYTHONS[0].parents[2] / "sdk-3.10/lib/python3.10/site-packages"
        for name, version in ("aiohttp", "3.100"), ("pydantic", "2.100"):
            self.indexes.publish("public", name, version, files={f"{name}.pth": str(packages)})
        for files, command in (
            ({"pyproject.toml": project("tax"), ".python-version": "3.10"}, f"uv lock --python {OTHER_PYTHONS[0]}"),
            ({"pyproject.toml": project("tax").replace(">=3.10", "<3.11")}, ""),
        ):
            self.lay_out(files, command)
            self.assertEqual(self.deployed()[0]["python"], "3.10")

    def test_what_cannot_be_obeyed_deploys_with_a_warning(self) -> None:
        uv, poetry = project("tax") + UV_INDEX, project("tax") + NO_PACKAGE + POETRY
        for before, command, after, warning in (
            (uv, "uv lock", {"pyproject.toml": uv.replace("'tax'", "'tax', 'pdf'")}, "in pdf; run 'uv lock'"),
            (uv, "uv lock", {".python-version": "3.99"}, "asks for 3.99"),
            (uv, "uv lock", {"pyproject.toml": uv.replace(">=3.10", ">=3.99")}, "requires Python >=3.99"),
            (poetry, "poetry lock", {"pyproject.toml": poetry.replace("'tax'", "'tax>0'")}, "poetry lock"),
            (uv, "uv lock", {"pyproject.toml": uv + UV_INDEX.replace("team", "new")}, "from the project's index"),
            (uv, "", {"pdm.lock": ""}, "pdm.lock is not obeyed"),
        ):
            with self.subTest(warning):
                self.lay_out({"pyproject.toml": before}, command)
                self.write({name: text.replace("URL", self.indexes.url) for name, text in after.items()})
                found, said = self.deployed()
                self.assertEqual(found["tax"], "1.0 team")
                self.assertIn(warning, said)

    def test_a_layout_that_cannot_work_names_the_cause_and_the_fix(self) -> None:
        outside = {"../lib/pyproject.toml": project(name="ledger") + UV_BUILD, "../lib/src/ledger/__init__.py": ""}
        path = project("ledger") + '[tool.uv.sources]\nledger = {path = "../lib"}'
        for files, command, parts in (
            (outside | {"requirements.txt": "-e ../lib"}, "", ["../lib, which is outside", "uv workspace"]),
            (outside | {"pyproject.toml": path}, "uv lock", ["../lib, which is outside", "uv workspace"]),
            ({"requirements.txt": "-r ../all.txt"}, "", ["../all.txt, which is outside"]),
            ({"report.py": "import billing"}, "", ["No module named 'billing'", "lists any", "Add the package to"]),
            ({"package.json": '{"dependencies": {"lib": "file:../lib"}}'}, "", ["outside the project", "npm pack"]),
        ):
            with self.subTest(parts[0]):
                self.lay_out(files, command)
                self.fail_to_deploy({}, *parts)
        self.lay_out({"pyproject.toml": project("tax")}, "uv lock")
        bound = project("tax") + UV_INDEX.replace("URL", self.indexes.url) + '[tool.uv.sources]\ntax = {index = "team"}'
        self.fail_to_deploy({"pyproject.toml": bound}, "does not have tax from the source", "uv lock")
        self.lay_out(
            {"pyproject.toml": project("tax") + NO_PACKAGE + POETRY.replace("/team", "/public")}, "poetry lock"
        )
        moved = (self.project / "pyproject.toml").read_text().replace("/public", "/team")
        self.fail_to_deploy({"pyproject.toml": moved}, "does not have tax from the source", "poetry lock")


class WithoutTools(LayoutCase):
    def test_layouts(self) -> None:
        self.check_layouts(LAYOUTS, has_tools=False)

    def test_a_replaced_file_is_refused(self) -> None:
        self.check_replaced_file_is_refused()

    def test_the_node_gets_uv_from_its_index_or_its_package(self) -> None:
        program = python_tool("uv")
        self.indexes.publish("public", "uv", UV, files={f"uv-{UV}.data/scripts/uv": program.read_bytes()})
        self.lay_out({"pyproject.toml": project("tax") + UV_INDEX}, "uv lock")
        self.assertIn("uv installs uv.lock", self.deployed()[1])

        # The operator has set up only pip, and the lock lacks what the SDK needs.
        self.node.stop()
        for directory in self.indexes.root / "public/uv", self.node.data / "deploys/tools":
            shutil.rmtree(directory)
        shutil.copytree(ROOT / "cluster/sdk/python", (package := self.mesh.folder / "libexec") / "sdk/python")
        (package / "uv").symlink_to(program)
        del self.node.environment["UV_DEFAULT_INDEX"]
        self.node.environment["MESHNODE_SDK"] = str(package / "sdk")
        self.node.start()
        self.lay_out({"pyproject.toml": project("pdf") + UV_INDEX}, "uv lock")
        self.assertIn("uv installs uv.lock", self.deployed()[1])
        self.assertEqual(len(list(self.node.data.glob("deploys/env/*/venv/lib/*/*/aiohttp-3.99.dist-info"))), 2)


@needs_typescript
class Node(LayoutCase):
    def setUp(self) -> None:
        super().setUp()
        publish = self.indexes.publish_for_node
        publish("typescript", "5.9.3", NODE.parents[1] / "lib/node_modules/typescript")
        publish("husky", "1.0.0", bin={"husky": "index.js"})
        for name in "billing", "checker":
            publish(name, "1.0.0")
        manifest = {"type": "module", "scripts": {"prepare": "husky"}}
        manifest["dependencies"] = {"billing": "^1", "meshnode": "file:" + str(publish("meshnode", "0.5.0"))}
        manifest["devDependencies"] = {"checker": "^1", "husky": "^1", "typescript": "^5"}
        self.manifest = manifest

    def test_locks_with_the_compiler_and_husky(self) -> None:
        bare = self.manifest | {"dependencies": {"meshnode": self.manifest["dependencies"]["meshnode"]}}
        rows = [(tool, manifest) for manifest in (bare, self.manifest) for tool in ("npm", "pnpm")]
        projects = [self.lay_out({"package.json": json.dumps(each)}, f"{tool} install") for tool, each in rows]
        self.indexes.publish_for_node("billing", "1.1.0")
        (self.indexes.root / "meshnode-0.5.0.tgz").rename(away := self.indexes.root / "away")
        self.assertIn("pnpm-lock.yaml is not obeyed", self.deployed()[1])
        self.indexes.publish_for_node("pnpm", "10.33.0", pnpm().resolve().parents[1], bin={"pnpm": "bin/pnpm.cjs"})

        for (tool, manifest), self.project in zip(rows, projects, strict=True):
            with self.subTest(tool=tool, needs=list(manifest["dependencies"])):
                self.write({"notes.txt": ""})
                found, said = self.deployed()
                self.assertIn(f" {tool} installs {'package-lock.json' if tool == 'npm' else 'pnpm-lock.yaml'}", said)
                self.assertNotIn("warning", said)
                sdk = shutil.copy(away, self.indexes.root / "meshnode-0.5.0.tgz")
                shutil.rmtree(self.project / "node_modules")
                own = "npm ci --omit=dev" if tool == "npm" else "pnpm install --prod --frozen-lockfile"
                self.indexes.tool(self.project, *own.split(), "--ignore-scripts")
                Path(sdk).unlink()
                script = "import('./report.mjs').then((each) => console.log(JSON.stringify(each.report())))"
                self.assertEqual(found, json.loads(self.indexes.tool(self.project, "node", "-e", script)))
                self.assertEqual(found, {} if manifest is bare else {"billing": "1.0.0"})

        stale = self.manifest | {"dependencies": {"billing": "1.1.0"}}
        for self.project in projects[2:]:
            self.write({"package.json": json.dumps(stale)})
            found, said = self.deployed()
            self.assertEqual((found, "does not match package.json" in said), ({"billing": "1.1.0"}, True), said)

    def test_a_script_that_pnpm_skips_is_named(self) -> None:
        self.indexes.publish_for_node("billing", "1.1.0", scripts={"install": "true"})
        self.indexes.publish_for_node("pnpm", "10.33.0", pnpm().resolve().parents[1], bin={"pnpm": "bin/pnpm.cjs"})
        self.lay_out({"package.json": json.dumps(self.manifest)}, "pnpm install")
        self.assertIn("has not run the install scripts of billing@1.1.0;", self.deployed()[1])

    def test_a_new_version_number_installs_nothing(self) -> None:
        self.lay_out({"package.json": json.dumps(self.manifest | {"version": "1.0.0"})}, "npm install")
        found = self.deployed()[0]
        self.indexes.tool(self.project, "npm", "version", "patch", "--no-git-tag-version")
        for archive in self.indexes.root.glob("*.tgz"):
            archive.unlink()
        self.assertEqual(self.deployed()[0], found)


class Repairs(LayoutCase):
    def restart_worker(self) -> None:
        """The node stays up."""

        def attached() -> set[str]:
            return {each["instance"] for each in self.get("/v1/workers")["workers"]}

        before = attached()
        for pid in self.mesh.processes():
            if Path(f"/proc/{pid}/cwd").resolve().is_relative_to(self.node.data / "deploys/code"):
                os.kill(pid, signal.SIGKILL)
        wait_until("another has attached", lambda: attached() - before, 3 * PATIENCE)

    def test_a_damaged_python_environment_is_installed_again(self) -> None:
        self.lay_out({"requirements.txt": "tax"})
        found = self.deployed()[0]
        (module,) = self.node.data.glob("deploys/env/*/venv/lib/*/site-packages/tax.py")
        for damage in lambda: module.write_text(""), lambda: shutil.rmtree(self.node.data / "deploys/env"):
            damage()
            self.restart_worker()
            self.assertEqual(self.ask("packages")["output"], found)

    @unittest.skipUnless(OTHER_PYTHONS, "scripts/setup has not installed Python 3.10")
    def test_another_python_gets_its_own_environment(self) -> None:
        self.node.stop()
        (link := self.mesh.folder / "python3").symlink_to(Path(sys.executable).resolve())
        self.node.environment["MESHNODE_PYTHON"] = str(link)
        self.node.start()
        self.lay_out({"requirements.txt": "tax"})
        self.deployed()
        packages = OTHER_PYTHONS[0].parents[2] / "sdk-3.10/lib/python3.10/site-packages"
        self.indexes.publish("public", "aiohttp", "3.99", files={"aiohttp.pth": str(packages)})
        link.unlink()
        link.symlink_to(OTHER_PYTHONS[0])
        self.restart_worker()
        self.assertEqual(self.ask("packages")["output"]["python"], "3.10")

    @needs_typescript
    def test_damage_and_another_node_install_the_modules_again(self) -> None:
        self.indexes.publish_for_node("billing", "1.0.0")
        agent = NODE_AGENT.replace('enum Name { Packages = "packages" }', 'const Name = { Packages: "packages" };')
        self.lay_out({"package.json": '{"type": "module", "dependencies": {"billing": "1"}}', "agent.ts": agent})
        found = self.deployed()[0]
        shutil.rmtree(next(self.node.data.glob("deploys/env/*/node_modules/billing")))
        self.restart_worker()
        self.assertEqual(self.ask("packages")["output"], found)

        self.node.stop()
        self.node.environment["MESHNODE_NODEJS"] = str(other := pnpm().with_name("node"))
        self.node.start()
        self.assertEqual(self.ask("packages")["output"], found)
        major = self.indexes.tool(self.project, other, "--version").partition(".")[0]
        self.assertRegex(str(next(self.node.data.glob("deploys/code/*/node_modules")).readlink()), f"-{major}/")


if __name__ == "__main__":
    unittest.main()
