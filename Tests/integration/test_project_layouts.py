"""Each layout and lock deploys with the packages and variables that the project's own tool gives it.

The real uv, Poetry, npm and pnpm make the locks. The indexes then get newer versions, and the repository a commit.
"""

import json
import os
import shutil
import signal
import sys
import unittest
from pathlib import Path

from layout_support import LAYOUTS, NO_PACKAGE, NODE_AGENT, POETRY, UV_BUILD, UV_INDEX, LayoutCase, project
from package_indexes import UV, pnpm, python_tool
from support import PATIENCE, ROOT, wait_until
from typescript_support import NODE, needs_typescript

OTHER_PYTHONS = sorted(Path(NODE).parents[2].glob("python-3.10/bin/python3.10"))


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

    def test_a_stale_lock_or_a_missing_python_fails_the_deploy(self) -> None:
        uv = project("tax") + UV_INDEX.replace("URL", self.indexes.url)
        for after, cause in (
            ({"pyproject.toml": uv.replace("'tax'", "'tax', 'pdf'")}, "in pdf; run 'uv lock'"),
            ({".python-version": "3.99"}, "asks for 3.99"),
            ({"pyproject.toml": uv.replace(">=3.10", ">=3.99")}, "requires Python >=3.99"),
            ({"requirements.txt": "tax\npdf"}, "which lacks pdf"),
        ):
            with self.subTest(cause):
                self.lay_out({"pyproject.toml": uv}, "uv lock")
                self.fail_to_deploy(after, cause, "is not deployed")

    def test_what_cannot_be_obeyed_deploys_with_a_warning(self) -> None:
        uv, poetry = project("tax") + UV_INDEX, project("tax") + NO_PACKAGE + POETRY
        for before, command, after, warning in (
            (poetry, "poetry lock", {"pyproject.toml": poetry.replace("'tax'", "'tax>0'")}, "poetry lock"),
            (uv, "uv lock", {"pyproject.toml": uv + UV_INDEX.replace("team", "new")}, "from the project's index"),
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
        self.fail_to_deploy({}, "pnpm-lock.yaml is not obeyed", "is not deployed")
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
            self.fail_to_deploy({"package.json": json.dumps(stale)}, "does not match package.json")

    def test_a_script_that_pnpm_skips_is_named(self) -> None:
        self.indexes.publish_for_node("billing", "1.1.0", scripts={"install": "true"})
        self.indexes.publish_for_node("pnpm", "10.33.0", pnpm().resolve().parents[1], bin={"pnpm": "bin/pnpm.cjs"})
        self.lay_out({"package.json": json.dumps(self.manifest)}, "pnpm install")
        self.assertIn("has not run the install scripts of billing@1.1.0;", self.deployed()[1])

    def test_the_installer_uses_the_registry_of_the_project_or_the_deploy_fails(self) -> None:
        self.indexes.publish_for_node("pnpm", "10.33.0", pnpm().resolve().parents[1], bin={"pnpm": "bin/pnpm.cjs"})
        shutil.copytree(self.indexes.root / "npm", self.indexes.root / "team-npm")
        self.indexes.publish_for_node("billing", "1.1.0")
        manifest = {"package.json": json.dumps({"type": "module", "dependencies": {"billing": "^1"}})}
        agent = {"agent.ts": NODE_AGENT.replace("enum Name { Packages = ", "const Name = { Packages: ")}
        # This lock is stale, so pnpm would choose the version.
        lock = {"pnpm-lock.yaml": "lockfileVersion: '9.0'\nimporters:\n  .: {}\n"}
        self.lay_out(manifest | agent | {".npmrc": "\ufeffregistry = URL/team-npm/ # not //registry.npmjs.org\r\n"})
        self.assertEqual(self.deployed()[0], {"billing": "1.0.0"})
        self.lay_out(manifest | agent | lock | {"pnpm-workspace.yaml": "registries:\n  default: URL/team-npm/\n"})
        self.fail_to_deploy({}, "pnpm-lock.yaml does not match package.json")

        # pnpm ignores a whole file in which a variable is not set.
        self.lay_out(manifest | agent | lock | {".npmrc": "@team:registry=URL/team-npm/\n//a/:_authToken=${UNSET}"})
        self.fail_to_deploy({}, "pnpm on this node does not use the project's setting '@team:registry'")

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
