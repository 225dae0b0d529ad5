"""A deploy has the files, the variables and the packages that its project names, and no others."""

import json
import subprocess
import unittest
from pathlib import Path

from project_support import ProjectCase
from support import PATIENCE, actor_yaml

ONE_REPLICA = "replicas: {min: 1}\n"
AGENT = """
import os
from meshnode import Context, Mesh
mesh = Mesh()

@mesh.agent
async def NAME(names: list[str], ctx: Context) -> list[str]:
    values = [os.environ.get(name, name) for name in names]
    print("NAME has", *values, flush=True)
    return values
"""
PYPROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = [\n  "Team_Billing>=1",  # ours\n]\n'
WORKSPACE = '[tool.uv.workspace]\nmembers = ["shop", "libs/*"]\n'
PACKAGE = '{"name": "shop", "dependencies": {"@team/billing": "*"}}'
INDEX = "http://127.0.0.1:1/team"


def agent(name: str) -> str:
    return AGENT.replace("NAME", name)


class Contents(ProjectCase):
    def run_deploy(self, project: Path, *flags: object, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"XDG_CONFIG_HOME": str(self.project.parent / "settings"), "HOME": str(self.mesh.folder)}
        environment["GIT_CONFIG_NOSYSTEM"] = "1"
        arguments = "deploy", project, "--data", self.node.data, "-o", "json", *flags
        return self.mesh.command(*arguments, environment=environment | variables, timeout=2 * PATIENCE)

    def deployed_files(self) -> list[str]:
        version = json.loads(self.succeed(self.run_deploy(self.project)).stdout)["version"]
        top = self.node.data / f"deploys/code/shop.deploy-{version}"
        names = (str(path.relative_to(top)) for path in top.rglob("*") if path.is_file())
        return sorted(name for name in names if "meshnode" not in name and name != "cat.yaml")

    def test_every_rule_of_git_applies_unless_the_project_overrides_it(self) -> None:
        subprocess.run(["git", "init", "--quiet", self.project.parent], check=True)
        rules = {"../.gitignore": "*.log\n/common/key\ngenerated/\ndata/", "../settings/git/ignore": "*.pem"}
        files = "a.log", "a.pem", "a.bak", "../common/key", "../common/text", "generated/a", "data/a/b.bin", "data/c"
        self.write(rules | dict.fromkeys(files, "") | {"cat.yaml": actor_yaml("cat", ["cat"])})
        (self.project / "linked").symlink_to("../common")
        self.assertEqual(self.deployed_files(), ["a.bak", "linked/text"])

        self.write({"../settings/git/config": "[core]\nexcludesFile = ~/laptop/own", "../own": "*.bak\n*.pem"})
        self.write({"meshnode.deploy.yaml": "include: [generated/, data/a/*.bin]\nexclude: [linked/]"})
        self.assertEqual(self.deployed_files(), ["data/a/b.bin", "generated/a"])

        # The repository ignores the whole project, and its other rules still apply.
        self.write({"../.git/info/exclude": "*", "meshnode.deploy.yaml": "exclude: [linked/]", "kept": ""})
        self.assertEqual(self.deployed_files(), ["kept"])
        for text in "include: [absent/]", "include: [../common]", "exclude: ['!a']", "exclude: a":
            self.fail_to_deploy({"meshnode.deploy.yaml": text}, "meshnode.deploy.yaml", text[:7], status=2)

    def test_variables_come_from_the_file_and_secrets_stay_within_the_project(self) -> None:
        lines = "HOST=live", "URL=db://${HOST}/a", "BUILD=${NUMBER}", "JIRA_KEY=PLATFORM", "QUEUE_KEY=SHIPMENTS"
        settings = ONE_REPLICA + "variables: {secret: [DB_PWD], plain: [JIRA_KEY]}"
        self.write(
            {
                "../live.env": "\n".join([*lines, "DB_PWD=swordfish", "LOG=${LEVEL:-info}"]),
                "meshnode.deploy.yaml": settings,
            }
        )
        # The package comes after more files than `meshnode dev` looks at.
        self.write({"support/__init__.py": "", "support/desk.py": agent("desk"), ".gitignore": "data/"})
        self.write({f"data/{number}": "" for number in range(5_000)})
        flags = "--env-file", self.project.parent / "live.env"
        shell = {"HOST": "staging", "NUMBER": "7", "LEVEL": "debug"}
        self.refuse(self.run_deploy(self.project, *flags), 2, "BUILD uses ${NUMBER}, which is not set")
        said = self.succeed(self.run_deploy(self.project, *flags, **shell)).stderr
        self.assertIn("BUILD uses ${NUMBER}, and gets this shell's value", said)
        self.refuse(self.run_deploy(self.project, *flags, "--from-shell", "NUMBER"), 2, "this shell does not set")
        self.refuse(self.run_deploy(self.project, *flags, "--from-shell", "HOST", **shell), 2, "leaves no ${HOST}")
        said = self.succeed(self.run_deploy(self.project, *flags, "--from-shell", "NUMBER", **shell)).stderr
        self.assertNotIn("BUILD uses", said)
        self.assertIn("LOG uses ${LEVEL}, and gets its default", said)
        self.assertIn("for the secrets in DB_PWD, QUEUE_KEY.", said)

        run = self.ask("desk", ["URL", "BUILD", "JIRA_KEY", "QUEUE_KEY", "DB_PWD", "swordfish"])
        self.assertEqual(run["output"], ["db://live/a", "7", "PLATFORM"] + 3 * ["[redacted]"])
        self.assertEqual(self.ask("desk", ["LOG"])["output"], ["info"])
        shown = self.succeed(self.node.command("runs", "show", run["id"])).stdout
        self.assertIn("recorded as [redacted]", shown)
        self.assertNotIn("swordfish", shown + json.dumps(self.get("/v1/runs")))

        self.write({"../sales/sales.py": agent("sales"), "../sales/meshnode.deploy.yaml": ONE_REPLICA})
        self.succeed(self.run_deploy(self.project.parent / "sales"))
        other = self.ask("sales", ["SHIPMENTS"])
        self.assertEqual((other["input"], other["output"]), (["SHIPMENTS"], ["SHIPMENTS"]))
        log = self.node.command("logs").stdout
        self.assertIn("sales has SHIPMENTS", log)
        self.assertIn("desk has db://live/a 7 PLATFORM [redacted] [redacted]", log)

        for names, cause in ("DB_PWT", "did you mean 'DB_PWD'"), ("HOST", "too short"):
            result = self.try_deploy({"meshnode.deploy.yaml": f"variables: {{secret: [{names}]}}"})
            self.assertEqual((result.returncode != 0, cause in result.stderr), (True, True), result.stderr)
        self.fail_to_deploy({"../live.env": "URL=${HOST}\nHOST=live"}, "set HOST first", flags=flags, status=2)

    def test_other_products_files_are_no_definitions_and_a_channel_takes_a_secret(self) -> None:
        others = {
            "ops/web.yaml": "apiVersion: apps/v1\nkind: Deployment\n---\napiVersion: v1\nkind: Namespace",
            "ops/backup.yaml": "apiVersion: velero.io/v1\nkind: Schedule",
            "ops/map.yaml": "apiVersion: v1\nkind: ConfigMap\ndata:\n  a: |\n    apiVersion: meshnode/v1",
            "chart/Chart.yaml": "apiVersion: v2\nname: web",
            "chart/templates/a.yaml": "{{- if .Values.a }}\napiVersion: {{ .Values.api }}\nkind: Ingress\n{{- end }}",
            "ops/azure.json": '{"resources": [{"apiVersion": "2023-01-01", "kind": "StorageV2"}]}',
            "ops/pod.json": '{"apiVersion": "v1", "kind": "Pod"}',
            "data/large.json": json.dumps(["a" * 1_000] * 2_000),
        }
        channel = '(channels=[{"type": "webhook", "config": {"secret": "${secret:tickets}"}}])'
        source = agent("desk").replace("@mesh.agent", "@mesh.agent" + channel)
        self.write(others | {"meshnode.deploy.yaml": ONE_REPLICA, "desk.py": source})
        self.fail_to_deploy({}, "tickets", "secrets set")
        self.succeed(self.node.command("secrets", "set", "tickets", input="a-secret-of-the-webhook"))
        self.deploy({})
        for text in "apiVersion: v1\nkind: Agent", "apiVersion: meshnod/v1\nkind: Agnet", "kind: Actor":
            result = self.try_deploy({"own.yaml": text})
            self.assertEqual((result.returncode != 0, "own.yaml" in result.stderr), (True, True), result.stderr)

    def test_a_package_that_could_come_from_another_source_is_refused(self) -> None:
        python, node = {"shop/pyproject.toml": PYPROJECT}, {"shop/package.json": PACKAGE}
        sibling = {"pyproject.toml": WORKSPACE, "libs/b/pyproject.toml": "project = {name = 'team.billing'}"}
        deep = {"libs/a/b/c/d/e/pyproject.toml": sibling["libs/b/pyproject.toml"]}
        root = {"package.json": '{"workspaces": ["*"]}'}
        member = {"b/package.json": '{"name": "@team/billing"}'}
        # Both locks are older than the dependency.
        stale_uv = {"shop/uv.lock": "version = 1", "shop/uv.toml": f'index-url = "{INDEX}"'}
        stale_npm = {"shop/package-lock.json": '{"packages": {"": {}}}', "shop/.npmrc": f"@team:registry={INDEX}"}
        sources = WORKSPACE + '[tool.uv.sources]\n"team-billing" = {git = "a"}'
        for number, (files, cause) in enumerate(
            [
                (python | sibling, "team-billing comes from the workspace"),
                (python | {"pyproject.toml": sources}, "team-billing comes from the workspace"),
                (python | {"pyproject.toml": f'{WORKSPACE}[[tool.uv.index]]\nurl = "{INDEX}"'}, "names the index"),
                (python | {"shop/uv.toml": f'index-url = "{INDEX}"', "shop/.gitignore": "uv.toml"}, "names the index"),
                (python | deep | {"pyproject.toml": WORKSPACE.replace("libs/*", "libs/**")}, "the workspace"),
                (node | root | member, "billing comes from the workspace"),
                (node | member | {"pnpm-workspace.yaml": "packages:\n  - 'b'\n  - shop"}, "comes from the workspace"),
                (python | stale_uv | {"shop/.gitignore": "uv.toml"}, "uv.toml names the index"),
                (node | stale_npm | {"shop/.gitignore": ".npmrc"}, ".npmrc names the index"),
                (node | root | {".npmrc": f"@team:registry={INDEX}"}, "names the index"),
                (node | {"shop/.yarnrc.yml": f'npmRegistryServer: "{INDEX}"'}, "names the index"),
                ({"shop/pyproject.toml": f'{PYPROJECT}[[tool.pdm.source]]\nurl = "{INDEX}"'}, "does not read"),
            ]
        ):
            with self.subTest(files):
                self.project = self.mesh.folder / str(number)
                self.write(files | {"shop/shop.py": agent("shop")})
                result = self.run_deploy(self.project / "shop")
                self.assertEqual((result.returncode != 0, cause in result.stderr), (True, True), result.stderr)

        # A member that needs no sibling gets as far as the installer, which finds the stray bracket.
        self.project = self.mesh.folder / "0"
        self.write({"libs/b/pyproject.toml": "project.name = 'other'", "shop/pyproject.toml": PYPROJECT + "["})
        self.assertIn("the installer", self.run_deploy(self.project / "shop").stderr)

    def test_a_file_that_would_not_run_and_an_extra_index_are_refused(self) -> None:
        self.fail_to_deploy(
            {"shop.py": agent("shop"), "jobs/mail.py": agent("mail")}, "jobs/mail.py would not", status=2
        )
        files = {"meshnode.deploy.yaml": "exclude: [jobs]", "requirements.txt": f"--extra-index-url {INDEX}\nbilling"}
        self.fail_to_deploy(files, "highest version", "pin hashes", status=2)

    def test_only_a_setting_that_the_installer_uses_names_an_index(self) -> None:
        outer = {"uv.toml": f'[[index]]\nurl = "{INDEX}"\ndefault = true'}
        yarn = {"shop/package.json": PACKAGE, "shop/.yarnrc": f'"@team:registry" "{INDEX}/"'}
        bare, listed = {"shop/package.json": PACKAGE}, "shop/requirements.txt"
        berry = f"npmScopes:\n  team:\n    npmRegistryServer: {INDEX}\n    npmPublishRegistry: {INDEX}2"
        dynamic = '[project]\ndynamic = ["dependencies"]\n[tool.setuptools.dynamic]\ndependencies.file = ["a.in"]'
        refused = [
            outer | {listed: f"# --index-url {INDEX}\nbilling"},
            outer | {listed: f"-i {INDEX}2\nbilling"},
            outer | {listed: f"-i {INDEX}\n-rbase.txt", "shop/base.txt": f"-i {INDEX}2\nbilling"},
            outer | {listed: f"--extra-index-url {INDEX}\nbilling"},
            outer | {"shop/pyproject.toml": f'{PYPROJECT}[[tool.uv.index]]\nurl = "{INDEX}"\nexplicit = true'},
            outer | {"shop/pyproject.toml": dynamic, "shop/a.in": "billing"},
            outer | {listed: "./lib", "shop/lib/pyproject.toml": PYPROJECT},
            {"pyproject.toml": f'[tool.uv]\nindex-url = "{INDEX}"', "shop/pyproject.toml": PYPROJECT},
            {listed: "billing", "shop/pdm.toml": f'pypi.url = "{INDEX}"', "shop/.gitignore": "pdm.toml"},
            yarn | {"shop/.npmrc": f"{INDEX.removeprefix('http:')}/:_authToken=${{TOKEN}}"},
            yarn | {"shop/.npmrc": f"@other:registry={INDEX} ; @team:registry={INDEX}"},
            yarn | {"shop/.npmrc": f"@team:registry={INDEX}\n@team:registry={INDEX}2"},
            yarn | {"shop/.npmrc": f"[old]\n@team:registry={INDEX}"},
            yarn | {"shop/package.json": '{"dependencies": {"billing": "npm:@team/billing@1"}}'},
            yarn | {"shop/package.json": '{"workspaces": ["a"]}', "shop/a/package.json": PACKAGE},
            yarn | {"shop/package.json": '{"dependencies": {"a": "1"}}', "shop/yarn.lock": '"@team/billing@1":'},
            bare | {".yarnrc.yml": berry},
            bare | {"shop/bunfig.toml": f'[install.scopes]\nteam = {{url = "{INDEX}", token = "$TOKEN"}}'},
            bare | {"shop/pnpm-workspace.yaml": f"registries:\n  '@team': {INDEX}"},
        ]
        accepted = [
            outer | {listed: "-r base.txt\nbilling", "shop/base.txt": f"--index-url=http://me:pw@{INDEX[7:]}/  # ours"},
            outer | {listed: f"--extra-index-url {INDEX}\nbilling==1 \\\r\n  --hash=sha256:07"},
            outer | {"shop/pyproject.toml": f'{PYPROJECT}[[tool.uv.index]]\nurl = "{INDEX}"'},
            yarn | {"shop/.npmrc": f'\ufeff"@team:registry" = "{INDEX}"\r\n'},
            yarn | {"shop/.npmrc": f"registry={INDEX}2\nregistry={INDEX} # ours"},
            yarn | {"shop/package.json": '{"dependencies": {"a": "1"}, "devDependencies": {"@team/lint": "1"}}'},
            bare | {"shop/.yarnrc.yml": berry, "shop/.npmrc": f"@team:registry={INDEX}"},
            bare | {".npmrc": f"registry={INDEX}"},
        ]
        for number, files in enumerate(refused + accepted):
            with self.subTest(files):
                self.project = self.mesh.folder / str(number)
                self.write(files | {"shop/shop.py": agent("shop")})
                # The command checks the sources before it looks for the node.
                arguments = "deploy", self.project / "shop", "--data", self.project / "absent"
                said = self.mesh.command(*arguments).stderr
                self.assertIn("names the index 127.0.0.1:1/team." if files in refused else "absent", said)


if __name__ == "__main__":
    unittest.main()
