"""Deployed projects over time: dependencies, pins, removed agents, new nodes and restores.

`Packages` installs the SDK's own dependencies from the index that pip is set up with.
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import time
import unittest
import zipfile

from browser_support import Browser, expect
from package_indexes import python_tool
from project_support import ProjectCase, shop
from sdk_support import start_worker
from support import PATIENCE, ROOT, wait_until
from template_support import NAMES, copy_template
from typescript_support import NODE, needs_typescript

ONE_REPLICA = {"meshnode.deploy.yaml": "replicas: {min: 1}"}
HELLO = """
from meshnode import Mesh
mesh = Mesh()

@mesh.agent(OPTIONS)
async def hello(text: str = "") -> str:
    import greeting
    return greeting.TEXT
"""
SCRIPT = """
import { agent } from "meshnode/worker";
import { text } from "greeting";
export const hello = agent({ name: "hello", input: { type: "string" }, run: async (): Promise<string> => text });
"""
COUNTER = """
import { actor, method } from "meshnode/worker";
export const counter = actor({
  path: "/counters/{name}",
  state: { type: "object", properties: { count: { type: "integer", default: 0 } } },
  methods: { add: method({ run: (_, ctx) => (ctx.state.count += STEP) }) },
});
"""


def hello(options=""):
    return HELLO.replace("OPTIONS", options)


class Life(ProjectCase):
    def agents(self):
        return sorted(each["name"] for each in self.get("/v1/agents")["agents"])

    def test_every_template_deploys_with_a_url_and_a_key(self):
        key = self.request("POST", "/v1/apikeys", {"name": "ci", "role": "admin"}, status=201)["key"]
        remote = {"MESHNODE_NODE": self.node.addresses["http"], "MESHNODE_API_KEY": key, "no_proxy": "*"}
        for name in NAMES:
            project = copy_template(name, self.project / name)
            self.succeed(self.mesh.command("deploy", project, environment=remote, timeout=2 * PATIENCE))
            shutil.rmtree(project)
        self.assertEqual(self.ask("order_status", {"order": 1042})["output"]["item"], "red helmet")
        restocked = self.node.command("call", "/stock/tea", "--method", "restock", "--data", '{"count": 5}')
        self.assertEqual(json.loads(self.succeed(restocked).stdout), 5)
        self.assertEqual(len(self.deploys()), len(NAMES))

    def test_a_pin_outlasts_a_deploy_and_a_fork_takes_the_new_version(self):
        self.deploy({"shop.py": shop("a"), **ONE_REPLICA})
        run = self.ask("order")["id"]
        self.succeed(self.node.command("workers", "pin", "order", "a"))
        self.assertIn("keeps its pinned version", self.succeed(self.try_deploy({"shop.py": shop("b")})).stderr)
        self.assertEqual(self.order(), ["a", "a"])
        self.succeed(self.node.command("workers", "unpin", "order"))
        self.assertEqual(self.order(), ["b", "b"])
        self.refuse(self.node.command("workers", "pin", "order", "c"), 1, "a, b")
        fork = self.succeed(self.node.command("runs", "retry", run, "--from", "charge_a")).stdout.split()[0]
        self.assertEqual(self.wait_run(fork)["output"], ["b", "b"])

    def test_a_removed_agent_stays_until_its_runs_have_ended(self):
        first = self.deploy({"shop.py": shop("a"), "hello.py": hello('schedule="0 3 1 1 *"'), **ONE_REPLICA})
        self.assertEqual(len(self.get("/v1/schedules")["schedules"]), 1)
        run = self.waiting_order("sofa")
        self.deploy({"shop.py": "", "hello.py": hello()})
        wait_until("the schedule is gone", lambda: not self.get("/v1/schedules")["schedules"])
        wait_until("the old version has stopped", lambda: not self.deploys()[first]["workers"], poll=1)
        self.assertEqual(self.finish(run)["output"], ["a", "a"])
        wait_until("its agents are gone", lambda: self.agents() == ["hello"], poll=1)
        self.succeed(self.node.command("undeploy", "shop"))

        def left():
            return self.agents() or self.get("/v1/workers")["workers"] or list(self.node.data.glob("deploys/*/*"))

        wait_until("nothing is left", lambda: not left(), 2 * PATIENCE, poll=1)

    def start_plain_worker(self, source):
        (plain := self.mesh.folder / "shop.py").write_text(source)
        return start_worker(self.mesh, self.nodes, plain)

    def plain_shop(self, tag):
        return shop(tag).replace('os.environ["CHARGES"]', repr(str(self.charges)))

    def test_the_first_deploy_adopts_the_open_runs_of_its_code(self):
        source = self.plain_shop("a").replace('(version="a")', "")
        worker = self.start_plain_worker(source)
        run = self.waiting_order("sofa")
        wait_until("it waits", lambda: "the signal go" in self.get(f"/v1/runs/{run}")["waiting_for"])
        worker.process.kill()
        first = self.deploy({"shop.py": source, **ONE_REPLICA})
        later = [self.deploy({"shop.py": shop(tag)}) for tag in "bcdefg"]
        wait_until("a later version is collected", lambda: later[0] not in self.deploys(), poll=1)
        self.mesh.restart(self.nodes)
        self.assertEqual(self.deploys()[first]["open"], 1)
        self.assertEqual((self.finish(run)["output"], self.order()), (["a", "a"], ["g", "g"]))
        wait_until("the first is collected", lambda: first not in self.deploys(), poll=1)

    def test_the_first_deploy_leaves_a_scaled_down_worker_its_runs(self):
        (plain := self.mesh.folder / "plain.py").write_text(self.plain_shop("a") + "mesh.run()")
        spec = {"command": [sys.executable, str(plain)], "env": {"PYTHONPATH": str(ROOT / "cluster/sdk/python")}}
        spec["replicas"] = {"min": 0, "cooldown": "1s"}
        worker = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": "plain"}, "spec": spec}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(worker)))
        wait_until("it has registered", lambda: "order" in self.agents())
        run = self.waiting_order("sofa")
        wait_until("it has stopped", lambda: not self.get("/v1/workers")["workers"], poll=0.5)
        self.deploy({"shop.py": shop("b").partition("@mesh.actor")[0], **ONE_REPLICA})
        self.assertEqual((self.order(), self.finish(run)["output"]), (["b", "b"], ["a", "a"]))

    def test_the_first_deploy_leaves_a_plain_worker_its_runs(self):
        self.start_plain_worker(self.plain_shop("a"))
        run = self.waiting_order("sofa")
        said = self.succeed(self.try_deploy({"shop.py": shop("b"), **ONE_REPLICA})).stderr
        self.assertIn("order@a has 1 open run from before this project", said)
        self.mesh.restart(self.nodes)
        wait_until("both have attached again", lambda: len(self.get("/v1/workers")["workers"]) == 2)
        self.assertEqual((self.order(), self.finish(run)["output"]), (["b", "b"], ["a", "a"]))

    def test_no_replica_of_an_earlier_version_stops_during_a_long_step(self):
        slow = shop("a").replace("Mesh()", "Mesh(drain_timeout=0.1)")
        slow = slow.replace("    with open(", "    __import__('time').sleep(40)\n    with open(")
        self.deploy({"shop.py": slow})
        runs = [self.start("order", item) for item in ("sofa", "bed")]
        self.deploy({"shop.py": shop("b"), **ONE_REPLICA})
        self.assertEqual([self.wait_run(run)["attempts"] for run in runs], [1, 1])

    def test_a_deploy_fails_if_another_comes_between(self):
        self.write({"shop.py": "import time\ntime.sleep(600)\n" + shop("a"), **ONE_REPLICA})
        slow = self.mesh.spawn("deploy", self.project, node=self.node)
        wait_until("its worker starts", lambda: "connecting" in slow.text())
        self.deploy({"shop.py": shop("b")})
        self.assertEqual(slow.process.wait(PATIENCE), 1)
        self.assertIn("came between", slow.text())

    def test_a_declared_worker_moves_to_a_node_that_joins_later(self):
        spec = {"command": ["python3", "shop.py"], "requires": 'name != "gamma"', "env": {"SIZE": 7}}
        worker = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": "own"}, "spec": spec}
        self.deploy({"shop.py": shop("a") + "mesh.run()", "worker.json": json.dumps(worker)})
        shutil.rmtree(self.project)
        for name in "beta", "gamma", "delta":
            self.mesh.join(name, environment=self.environment())
        self.mesh.wait_replicas()
        self.node.stop()
        self.node = self.mesh.nodes[2]
        self.assertEqual(self.order(), ["a", "a"])
        self.assertEqual(self.request("POST", "/v1/call/till/1", "SIZE"), ["a", 1, "7"])
        self.assertIn([each["node"] for each in self.get("/v1/workers")["workers"]], (["beta"], ["delta"]))

    def test_a_deploy_moves_the_runs_whose_only_node_has_gone(self):
        desk = self.mesh.join("desk", "--no-replicas", environment=self.environment())
        first = self.deploy(
            {"shop.py": shop("a"), "meshnode.deploy.yaml": 'requires: name == "desk"\nreplicas: {min: 1}'}
        )
        desk.stop()
        run = self.start("order", "sofa")
        self.assertIn(f"shop@{first}", self.get(f"/v1/runs/{run}")["waiting_for"])
        self.assertIn(f"shop@{first}", self.succeed(self.node.command("runs", "list")).stdout)
        self.deploy({"shop.py": shop("b"), **ONE_REPLICA})
        self.assertEqual(self.wait_run(run)["output"], ["a", "a"])

    def test_a_restored_mesh_has_the_code_and_asks_for_the_variables(self):
        flags = "--env-file", self.project / ".env"
        self.deploy({"shop.py": shop("a"), **ONE_REPLICA})
        plain = self.waiting_order("sofa")
        self.deploy({"shop.py": shop("b"), ".env": "A=1"}, *flags)
        with_variables = self.waiting_order("bed")
        self.succeed(self.node.command("backup", self.mesh.folder / "backup"))
        self.node.kill()
        self.node = self.mesh.node("beta", environment=self.environment())
        restore = "restore", self.mesh.folder / "backup", "--data", self.node.data
        self.refuse(self.mesh.command(*restore), 1, "would lose the variables of shop")
        restored = self.succeed(self.mesh.command(*restore, "--accept-loss", "--no-paused"))
        self.assertRegex(restored.stdout, r"variables of 1 deployed project are lost.*\n +shop\n")
        self.node.start()
        self.assertEqual(self.finish(plain)["output"], ["a", "a"])
        self.fail_to_deploy({"shop.py": shop("c")}, "--env-file")
        self.deploy({}, *flags)
        self.assertEqual(self.finish(with_variables)["output"], ["b", "b"])
        self.succeed(self.node.command("rollback", "shop"))
        self.mesh.restart([self.node])
        self.assertEqual(self.order(), ["b", "b"])


class Speed(ProjectCase):
    node_names = ("alpha", "beta", "gamma")

    def test_a_deploy_takes_at_most_five_seconds_longer_than_the_start_of_a_worker(self):
        self.deploy({"shop.py": shop("a")})
        pairs = []
        for tag in "bcd":
            began = time.monotonic()
            start_worker(self.mesh, self.nodes, self.project / "shop.py").process.kill()
            between = time.monotonic()
            self.deploy({"shop.py": shop(tag)})
            pairs.append((between - began, time.monotonic() - between))
            print("a worker starts in {:.1f} s, and a deploy takes {:.1f} s".format(*pairs[-1]))
        self.assertLess(min(deploy - start for start, deploy in pairs), 5)


class Dashboard(Browser, ProjectCase):
    def test_it_lists_each_version_with_its_open_runs(self):
        first = self.deploy({"shop.py": shop("a"), **ONE_REPLICA})
        self.waiting_order("sofa")
        second = self.deploy({"shop.py": shop("b")})
        rows = self.visit("workers").locator("tbody tr")
        expect(rows.filter(has_text=second).first).to_contain_text("Current")
        expect(rows.filter(has_text=first).first.locator("td").nth(4)).to_have_text("1")


class Packages(ProjectCase):
    def environment(self):
        own = {"PIP_NO_INDEX": "0", "UV_OFFLINE": "0", "no_proxy": os.environ.get("no_proxy", "")}
        return super().environment() | own | {"MESHNODE_NODEJS": str(NODE), "npm_config_offline": "true"}

    def wheel(self, text):
        with zipfile.ZipFile(self.project / "greeting-1-py3-none-any.whl", "w") as wheel:
            wheel.writestr("greeting.py", f"TEXT = {text!r}")
            wheel.writestr("greeting-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: greeting\nVersion: 1\n")
            wheel.writestr("greeting-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any")
            wheel.writestr("greeting-1.dist-info/RECORD", "")

    def test_python_packages_are_installed_once_for_each_list(self):
        self.wheel("one")
        lists = {"requirements.txt": "meshnode==0.4.0\n-r more.txt", "more.txt": "./greeting-1-py3-none-any.whl"}
        self.deploy({"hello.py": hello(), **lists, **ONE_REPLICA})
        self.deploy({"notes.txt": ""})
        self.assertEqual((self.ask("hello")["output"], len(list(self.node.data.glob("deploys/env/*")))), ("one", 1))
        self.fail_to_deploy({"more.txt": "./absent-1-py3-none-any.whl"}, "the installer", "absent-1")
        self.wheel("two")
        self.deploy(lists)
        self.assertEqual(self.ask("hello")["output"], "two")

    def test_uv_installs_its_lock(self):
        self.wheel("locked")
        project = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["greeting"]\n[tool.uv.sources]\n'
        self.write({"pyproject.toml": project + 'greeting = {path = "greeting-1-py3-none-any.whl"}'})
        subprocess.run([python_tool("uv"), "lock", "--offline", "--no-cache"], cwd=self.project, check=True)
        self.deploy({"hello.py": hello(), **ONE_REPLICA})
        self.assertEqual(self.ask("hello")["output"], "locked")

    @needs_typescript
    def test_npm_installs_all_but_the_sdk(self):
        manifest = {"name": "greeting", "version": "1.0.0", "type": "module", "main": "index.js"}
        self.write({"package/package.json": json.dumps(manifest), "package/index.js": 'export const text = "npm";'})
        with tarfile.open(packed := self.mesh.folder / "greeting.tgz", "w:gz") as archive:
            archive.add(self.project / "package", "package")
        package = {"type": "module", "dependencies": {"meshnode": "file:../absent.tgz", "greeting": str(packed)}}
        self.deploy({"agent.ts": SCRIPT, "package.json": json.dumps(package), **ONE_REPLICA})
        packed.unlink()
        self.deploy({"agent.ts": SCRIPT.replace("=> text", '=> text + "!"')})
        self.fail_to_deploy({"package.json": json.dumps(package | {"name": "other"})}, "npm error")
        self.assertEqual(self.ask("hello")["output"], "npm!")

    @needs_typescript
    def test_a_project_with_only_an_actor_in_typescript_keeps_its_state(self):
        for step, count in ("1", 1), ("10", 11):
            files = {"counter.ts": COUNTER.replace("STEP", step), "package.json": '{"type": "module"}'}
            self.deploy(files | ONE_REPLICA)
            self.assertEqual(self.request("POST", "/v1/call/counters/a?method=add", {}), count)


if __name__ == "__main__":
    unittest.main()
