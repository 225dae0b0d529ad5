"""`meshnode deploy`, `deploys` and `rollback` on one node. Tests/integration/test_project_*.py have the slow cases."""

import shutil
import unittest

from project_support import ProjectCase, shop
from support import PATIENCE, actor_yaml, wait_until

# isort: split
from scripted import Call

ONE_REPLICA = {"meshnode.deploy.yaml": "replicas: {min: 1}"}
LISTER = """
import json, pathlib, sys
for line in sys.stdin:
    files = sorted(str(path) for path in pathlib.Path().rglob("*") if path.is_file() and "meshnode" not in path.name)
    print(json.dumps({"id": json.loads(line)["id"], "reply": files}), flush=True)
"""
WATCHER = """
import asyncio, os
from meshnode import Mesh
mesh = Mesh()

def note(text):
    with open(os.environ["CHARGES"], "a") as file:
        print(text, file=file)

@mesh.agent(background=True)
async def watch() -> None:
    note("+TAG")
    try:
        await asyncio.Event().wait()
    finally:
        note("-TAG")
"""
# Its start waits for a file, which says whether it fails.
GATED = """
import os, pathlib, sys, time
gate = pathlib.Path(os.environ["CHARGES"]).with_name("gate")
while not gate.exists():
    time.sleep(0.1)
if gate.read_text():
    sys.exit(f"no login with {os.environ['PASSWORD']} at {os.environ['DATABASE']}")
"""


class Projects(ProjectCase):
    def test_runs_stay_on_their_version_through_deploys_and_a_rollback(self):
        def till():
            return self.request("POST", "/v1/call/till/1", "SIZE")

        files = {"shop.py": shop("a"), "live.env": "SIZE=7\nPASSWORD=opal-7731-quartz", **ONE_REPLICA}
        first = self.deploy(files, "--env-file", self.project / "live.env")
        self.assertEqual(till(), ["a", 1, "7"])
        old, continuing = self.waiting_order("sofa"), self.waiting_order("bed")

        broken = "import os\nprint(os.environ['PASSWORD'], flush=True)\nimport a_missing_library\n" + shop("x")
        failing = {"shop.py": broken, "pyproject.toml": '[project]\nname = "shop"\nversion = "1"\n'}
        hint = "Add the package to the dependencies of pyproject.toml."
        self.fail_to_deploy(failing, "named 'a_missing_library'", hint, f"and runs version {first}")
        (self.project / "pyproject.toml").unlink()
        self.assertEqual(self.order(), ["a", "a"])
        second = self.deploy({"shop.py": shop("b").replace("Till", "Register")})
        listed = [(version, each["state"], each["open"]) for version, each in self.deploys().items()]
        self.assertEqual(listed, [(second, "current", 0), (first, "earlier", 2)])
        self.assertEqual((self.order(), till()), (["b", "b"], ["b", 2, "7"]))
        ended = self.finish(old)
        self.assertEqual((ended["output"], ended["deploy"]), (["a", "a"], f"shop@{first}"))
        self.assertEqual(self.wait_run(self.finish(continuing, "again")["continued_as"])["output"], ["b", "b"])

        newer = self.waiting_order("desk")
        self.succeed(self.node.command("rollback", "shop"))
        self.assertEqual((self.order(), till()[:2], self.finish(newer)["output"]), (["a", "a"], ["a", 3], ["b", "b"]))
        self.assertRegex(self.succeed(self.node.command("deploys", "shop")).stdout, rf"{second} +rolled_back")
        self.refuse(self.node.command("rollback", "shop"), 4, "no earlier version")
        self.node.kill()
        stored = [file for file in self.node.data.rglob("*") if file.is_file() and "env" not in file.parts]
        self.assertEqual([file for file in stored if b"opal-7731-quartz" in file.read_bytes()], [])

    def test_status_names_a_chain_that_a_rollback_has_made_too_deep(self):
        model = self.model(["done"])

        def top(depth):
            return {"top.yaml": self.definition("top", model, chain={"on_complete": [{"agent": "middle"}], **depth})}

        self.agent(model, "middle")
        self.deploy(top({"max_depth": 1}))
        self.deploy(top({}))
        self.agent(model, "middle", chain={"on_complete": [{"agent": self.agent(model, "leaf")}]})
        self.assertNotIn("max_depth", str(self.node.status()["node"]["warnings"]))
        self.succeed(self.node.command("rollback", "shop"))
        warning = "the chain top -> middle -> leaf is deeper than its max_depth of 1"
        self.assertIn(warning, str(self.node.status()["node"]["warnings"]))
        # A failed link does not fail the run, so a stop would drop its effects unnoticed.
        self.ask("top")
        self.assertEqual(len(model.requests), 3)

    def test_a_rollback_names_the_variables_that_it_changes(self):
        flags = "--env-file", self.project / ".env"
        self.deploy({"shop.py": shop("a"), ".env": "SIZE=7\nPASSWORD=opal-7731\nGONE=1", **ONE_REPLICA}, *flags)
        self.deploy({".env": "SIZE=7\nPASSWORD=jade-2210\nADDED=1"}, *flags)
        self.deploy({"shop.py": shop("b")})
        self.assertNotIn("variables", self.succeed(self.node.command("rollback", "shop")).stderr)
        self.refuse(self.node.command("rollback", "shop"), 1, "the earlier values of PASSWORD")
        said = self.succeed(self.node.command("rollback", "shop", "--old-secrets")).stderr
        self.assertIn("return to what that version had: ADDED, GONE, PASSWORD.", said)
        self.assertNotRegex(said, "opal|jade")

    def test_the_advice_for_a_stalled_run_of_a_deployed_version_resolves_it(self):
        def stalled():
            return self.get(f"/v1/runs/{retry}")["stalled"]

        self.deploy({"shop.py": shop("a"), **ONE_REPLICA})
        run = self.waiting_order("sofa")
        wait_until("it waits", lambda: len(self.get(f"/v1/runs/{run}")["steps"]) == 2)
        self.succeed(self.node.command("runs", "cancel", run))
        self.wait_run(run, "canceled")
        self.deploy({"shop.py": shop("b")})
        retry = self.succeed(self.node.command("runs", "retry", run)).stdout.strip()
        wait_until("the retry stalls at the renamed step", stalled)
        shown = " ".join(self.node.command("runs", "show", retry).stdout.split())
        self.assertIn(f"deploy code that fits, and then retry it: meshnode runs retry {retry}", shown)
        self.deploy({"shop.py": shop("a")})
        last = self.succeed(self.node.command("runs", "retry", retry)).stdout.strip()
        self.assertEqual((self.finish(last)["output"], self.charges.read_text()), (["a", "a"], "wait sofa\n"))

    def test_only_the_current_version_runs_background_tasks(self):
        def wait_notes(*notes):
            wait_until(f"it has noted {notes}", lambda: sorted(self.charges.read_text().split()) == sorted(notes))

        self.charges.touch()
        self.deploy({"watch.py": WATCHER.replace("TAG", "a"), **ONE_REPLICA})
        wait_notes("+a")
        self.write({"watch.py": WATCHER.replace("TAG", "b"), "shop.py": GATED + shop("b")})
        command = self.mesh.spawn("deploy", self.project, node=self.node)
        wait_until(
            "the new watcher is ready",
            lambda: self.node.command("logs").stdout.count("a replica is ready") == 2,
            poll=0.3,
        )
        self.assertEqual(self.charges.read_text(), "+a\n")
        (self.mesh.folder / "gate").touch()
        self.assertEqual(command.process.wait(PATIENCE), 0)
        wait_notes("+a", "-a", "+b")
        self.succeed(self.node.command("rollback", "shop"))
        wait_notes("+a", "-a", "+b", "-b", "+a")

    def test_the_credentials_of_an_env_file_are_redacted_wherever_a_failure_shows(self):
        (gate := self.mesh.folder / "gate").touch()
        variables = "PASSWORD=opal-7731-quartz\nDATABASE=postgres://ann:jade-2210-flint@db.example.com/shop"
        self.deploy(
            {"shop.py": GATED + shop("a"), ".env": variables, **ONE_REPLICA}, "--env-file", self.project / ".env"
        )
        gate.write_text("fail")
        self.mesh.restart(self.nodes)
        wait_until("status warns", lambda: self.node.status()["mesh"].get("failing"), poll=0.2)
        commands = ["status"], ["doctor"], ["logs"], ["models", "-o", "json"]
        shown = [self.node.command(*words).stdout for words in commands] + [self.try_deploy({"notes.txt": ""}).stderr]
        for text in shown:
            self.assertIn("no login with [redacted] at postgres://ann:[redacted]@db", " ".join(text.split()))
            self.assertNotRegex(text, "opal|jade")

    def test_a_version_has_the_files_that_git_would_have(self):
        (self.project.parent / ".git").mkdir()
        (self.project.parent / ".gitignore").write_text("*.log\n")
        kept = {".gitignore": "drafts/", "list.py": LISTER, "list.yaml": actor_yaml("list", ["python3", "list.py"])}
        kept["models.py"] = 'MODEL = "openai:gpt-5-mini"  # or "anthropic:NAME"'
        others = {".env": "TOKEN=1", "a.log": "", "drafts/bad.yaml": "apiVersion: [", "tools/pyvenv.cfg": ""}
        said = self.succeed(self.try_deploy(kept | others)).stderr
        self.assertIn("variables of .env: TOKEN; configure the nodes", said)
        self.assertIn("OPENAI_API_KEY is not set on alpha", said)
        self.assertNotIn("ANTHROPIC_API_KEY", said)
        self.project = shutil.move(self.project, self.project.with_name("elsewhere"))
        self.assertEqual(self.request("POST", "/v1/call/list/1", {}), sorted(kept))
        self.assertIn("is unchanged", self.succeed(self.try_deploy({"b.log": ""}, "--name", "shop")).stdout)
        self.fail_to_deploy({}, "list belongs to the project shop")

    def test_an_open_run_keeps_the_programs_of_its_version(self):
        model = self.model([Call("look", {})], "done", [Call("look", {})], "done")
        tool = {"name": "look", "type": "exec", "command": ["cat", "answer"], "description": "Looks."}

        def agent(**fields):
            return self.definition("clerk", model, tools=[tool | fields])

        self.deploy({"agent.json": agent(requires_approval=True), "answer": "the first answer"})
        run = self.ask("clerk", status="input_required")["id"]
        self.deploy({"agent.json": agent(), "answer": "the second answer"})
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.wait_run(run)
        self.ask("clerk")
        results = [request.body["messages"][-1]["content"] for request in model.requests[1::2]]
        self.assertEqual(results, ["the first answer", "the second answer"])

    def test_mistakes_are_refused_and_leave_nothing_behind(self):
        self.fail_to_deploy({}, "no definitions", status=2)
        self.fail_to_deploy({"shop.py": shop("a")}, "not a valid name", flags=["--name", "a.b"], status=2)
        self.fail_to_deploy({"bad.env": "A=1\nB"}, "line 2", flags=["--env-file", self.project / "bad.env"], status=2)
        self.fail_to_deploy({"keys": "A=1"}, "unencrypted", flags=["--env-file", self.project / "keys"], status=2)
        self.fail_to_deploy({"meshnode.deploy.yaml": "\nreplica: 2"}, "line 2", "replicas", status=2)
        self.fail_to_deploy({"meshnode.deploy.yaml": 'requires: zone == "moon"'}, "no node can run shop.py")
        self.fail_to_deploy(
            {**ONE_REPLICA, "pyproject.toml": "["}, "the installer", "pyproject.toml", "is not deployed"
        )
        self.assertEqual((self.deploys(), self.get("/v1/definitions?kind=Worker")["definitions"]), ({}, []))
        self.refuse(self.node.command("rollback", "shop"), 4, "no project 'shop'")


if __name__ == "__main__":
    unittest.main()
