"""A mesh of 0.1, 0.2.0, 0.3.0 or 0.4.0 is upgraded one node at a time, under a load of runs, and loses none."""

import json
import os
import pathlib
import unittest
from typing import Any

from api_support import document, need, send
from fixture_workers import FIXTURES, effects, released_sdk, start_plans
from run_load import RunLoad
from sandbox_support import RUN_CODE, obey, require_namespaces, rounds, shell
from scripted import ModelHandler, ScriptedServer
from support import MeshCase, Node
from workspace_support import WORKSPACE, edit, fill, search, write

# Plans of Tests/fixtures/feature_agents.py, each with its output and the steps that it executes.
PLANS = {
    "parallel": (
        [{"gather": [["step", "receive", "step"], [{"child": ["step"]}, "ask"]]}],
        [[["new", 1, "new"], [["new"], "yes"]]],
        ["{}.0.0.0", "{}.0.0.2", "{}.0.1.0.0"],
    ),
    "continued": (["step", "ask", {"continue": ["receive", "step"]}], [1, "new"], ["{}.0", "{}.2.1"]),
    "retried": (["step", "fail once"], ["new", "new"], ["{}.0", "{}.1", "{}.1"]),
    "undone": (["undo", "ask"], None, ["{}.0", "undo:{}.0:new"]),
}


class UpgradeRuns(MeshCase):
    def create(self, release: str, binary: str) -> None:
        """The workers stay on the release's SDK."""
        self.new, self.old = self.mesh.binary, str(pathlib.Path(binary).resolve())
        self.mesh.binary, self.sdk = self.old, released_sdk(self.mesh, FIXTURES / release)
        self.nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        self.load: RunLoad | None = None

    def wait_for_progress(self) -> None:
        if self.load:
            self.load.wait_for_progress()

    def restart(self, node: Node, binary: str) -> None:
        address = node.address
        self.assertEqual(node.stop(), 0)
        self.wait_for_progress()
        self.mesh.binary = binary
        node.start("--bind", address)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        node.wait_until("the next node can go", lambda: node.command("status", "--replicated").returncode == 0)
        self.wait_for_progress()

    def upgrade_under_load(self) -> None:
        alpha, beta, gamma = self.nodes
        self.load = RunLoad(self.mesh, self.nodes, seed=1, **self.sdk)
        with self.load.running():
            for node in beta, alpha, gamma:
                print(f"upgrading {node.name} after {len(self.load.accepted)} runs", flush=True)
                self.restart(node, self.new)
            self.load.wait_for_progress()
        self.assertEqual(self.load.broken_promises(), [])
        self.succeed(alpha.command("partitions", "--verify"))

    def begin_plan(self, node: Node, kind: str, name: str) -> str:
        """Returns the run's id once it has failed, or asks and has recorded its other steps."""
        run = need(node, "POST", "/v1/agents/plan/run", {"input": {"name": name, "do": PLANS[kind][0]}})
        self.assertEqual(run["status"], "failed" if kind == "retried" else "input_required", run)
        path = f"/v1/runs/{run['id']}"
        if kind == "continued":
            need(node, "POST", f"{path}/signals/go", {"input": 1})
        if kind == "parallel":
            node.wait_until("both branches wait", lambda: len(need(node, "GET", path)["steps"]) == 4)
        return run["id"]

    def end_plan(self, node: Node, kind: str, run: str) -> None:
        if kind == "parallel":
            need(node, "POST", f"/v1/runs/{run}/signals/go", {"input": 1})
        verb, body = {"retried": ("retry", {}), "undone": ("cancel", None)}.get(kind, ("resume", {"input": "yes"}))
        view = self.last_view(node, need(node, "POST", f"/v1/runs/{run}/{verb}", body)["id"])
        status = "canceled" if kind == "undone" else "completed"
        self.assertEqual((view["status"], view["output"]), (status, PLANS[kind][1]), view)

    def last_view(self, node: Node, run: str) -> Any:
        view = node.wait_until(
            f"{run} ends", lambda: (found := need(node, "GET", f"/v1/runs/{run}"))["ended"] and found
        )
        return self.last_view(node, view["continued_as"]) if "continued_as" in view else view

    def test_from_67b6fa7_under_load(self) -> None:
        self.create("67b6fa7", os.environ["MESHNODE_67B6FA7"])
        self.upgrade_under_load()

    def test_from_fb4f305_under_load(self) -> None:
        self.create("fb4f305", os.environ["MESHNODE_FB4F305"])
        self.upgrade_under_load()

    def test_from_1d85fa5_under_load(self) -> None:
        self.create("1d85fa5", os.environ["MESHNODE_1D85FA5"])
        self.upgrade_under_load()

    def test_from_daa9d75_under_load(self) -> None:
        self.create("daa9d75", os.environ["MESHNODE_DAA9D75"])
        self.upgrade_under_load()

    def test_sandbox_files_pass_between_1d85fa5_and_this_build(self) -> None:
        """A session's runs execute on each node in turn, and another run waits for an approval during each restart."""
        require_namespaces()
        self.create("1d85fa5", os.environ["MESHNODE_1D85FA5"])
        model = ScriptedServer(ModelHandler, [obey])
        self.addCleanup(model.close)
        primary = {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "scripted"}
        ask = {"name": "ask", "type": "exec", "command": ["true"], "requires_approval": True}
        (alpha, beta, gamma), names = self.nodes, []

        def place(node: Node) -> None:
            spec = {"model": {"primary": primary}, "tools": [RUN_CODE, ask], "requires": f'name == "{node.name}"'}
            need(alpha, "POST", "/v1/definitions", document("Agent", "coder", spec))
            command = "get", "agent", "coder"
            node.wait_until("all know it", lambda: all(node.name in n.command(*command).stdout for n in self.nodes))

        def start(node: Node, *calls: Any) -> Any:
            place(node)
            return need(node, "POST", "/v1/agents/coder/run", {"input": rounds(*calls), "session": "s"})

        def check(node: Node, view: Any) -> None:
            self.assertEqual(view["status"], "completed", view)
            self.assertEqual([step["node"] for step in view["steps"] if step["name"] == "run_code"][-1], node.name)
            self.assertEqual(json.loads(view["output"])[-1].split(), [*names, "3000", "empty"])

        def append(node: Node) -> Any:
            names.append(node.name)
            return shell(f"echo {node.name} >>log")

        show = shell("./show")
        script = "echo 'cat log; wc -l <deep/large; ls deep -I large' >show; chmod +x show"
        start(alpha, shell(f"mkdir -p deep/empty; seq 3000 >deep/large; {script}"))
        for restarted, other in (beta, alpha), (alpha, gamma), (gamma, beta):
            run = start(restarted, append(restarted), ["ask", {}], append(other), show)
            self.assertEqual(run["status"], "input_required", run)
            self.restart(restarted, self.new)
            place(other)
            need(other, "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
            check(other, self.last_view(other, run["id"]))
            for node in self.nodes:
                check(node, start(node, append(node), show))
        probe = "/v1/agents/coder/sessions/s/workspace?dry_run=true"
        alpha.wait_until("the mesh is upgraded", lambda: send(alpha, "PUT", probe)[0] == 200)
        start(alpha, shell("mv show program; ln -s program show"))
        check(beta, start(beta, append(beta), show))

    def test_a_run_of_daa9d75_continues_although_its_tools_now_accept_other_calls(self) -> None:
        new, self.mesh.binary = self.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_DAA9D75"]).resolve())
        node = self.mesh.create("alpha")
        self.mesh.wait_replicas()
        model = ScriptedServer(ModelHandler, [obey])
        self.addCleanup(model.close)
        primary = {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "scripted"}
        tools = [{**WORKSPACE, "requires_approval": "tool == 'edit'"}]
        agent = document("Agent", "coder", {"model": {"primary": primary}, "tools": tools, "skills": "./skills"})
        files = {
            "agent.json": json.dumps(agent),
            "skills/deploy/SKILL.md": "---\ndescription: Ships.\ndisable-model-invocation: true\n---\nShip.",
            "skills/office/forms/SKILL.md": "---\nname: forms\ndescription: Fills in forms.\n---\nUse a pen.",
        }
        self.succeed(node.command("apply", "-f", fill(self.mesh.folder / "project", files) / "agent.json"))
        calls = ["skill", {"name": "deploy"}], ["skill", {"name": "forms"}], search("1", include_ignored=True)
        text = rounds((write("a", "1"), *calls), edit("a", "1", "2"), calls)
        run = need(node, "POST", "/v1/agents/coder/run", {"input": text})
        self.assertEqual((run["status"], node.stop()), ("input_required", 0))
        self.mesh.binary = new
        node.start()
        self.mesh.wait_replicas()
        need(node, "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        said = json.loads(self.last_view(node, run["id"])["output"])
        wanted = [
            "a: created",
            "The skill deploy",
            "Error",
            "Error",
            "a: edited",
            "Error",
            "The skill forms",
            "[no match",
        ]
        self.assertEqual([each[: len(start)] for each, start in zip(said, wanted, strict=True)], wanted)

    def test_budgets_of_namespaces_and_of_schedules_wait_for_the_upgrade(self) -> None:
        self.create("fb4f305", os.environ["MESHNODE_FB4F305"])
        alpha, beta, gamma = self.nodes
        alpha.flags = [*alpha.flags, "--http", f"{self.mesh.address}:0"]
        self.restart(alpha, self.old)
        team = need(alpha, "POST", "/v1/apikeys", {"name": "sales", "role": "admin", "namespace": "sales"})["key"]

        def apply(kind: str, name: str, spec: Any, key: str | None = None) -> int:
            document = {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
            return send(alpha, "POST", "/v1/definitions", document, key=key)[0]

        def plan(name: str) -> Any:
            return need(alpha, "GET", f"/v1/schedules/{name}")

        schedule, budget = {"agent": "same", "every": "1s"}, {"tokens_per_day": 9}
        self.assertEqual(
            [apply("Flow", "same", {"flow": []}, team), apply("Schedule", "old", schedule, team)], [200] * 2
        )
        self.restart(alpha, self.new)
        self.assertEqual([apply("Budget", "sales", budget), apply("Schedule", "mixed", schedule, team)], [409, 200])
        for node in beta, gamma:
            self.restart(node, self.new)
        alpha.wait_until("budgets are accepted", lambda: apply("Budget", "sales", budget) == 200)
        self.assertEqual(apply("Schedule", "new", schedule, team), 200)
        need(alpha, "DELETE", "/v1/apikeys/sales")
        alpha.wait_until("the new one stops", lambda: "revoked" in str(plan("new").get("error")))
        for name in "old", "mixed":
            sent = plan(name)["sent"]
            alpha.wait_until(f"{name} goes on", lambda name=name, sent=sent: plan(name)["sent"] > sent + 1)

    def test_keys_find_their_runs_through_an_upgrade_and_prefixes_wait_for_it(self) -> None:
        self.create("fb4f305", os.environ["MESHNODE_FB4F305"])
        alpha, beta, gamma = self.nodes
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "same"}, "spec": {"flow": []}}
        need(alpha, "POST", "/v1/definitions", flow)

        def prefix(node: Node) -> str | None:
            return node.request("GET", "/v1/agents/same").headers.get("Meshnode-Key-Prefix")

        def start(node: Node, key: str) -> str | None:
            headers = {"Content-Type": "application/json", "Idempotency-Key": key}
            response = node.request("POST", "/v1/agents/same/run", '{"input": 1}', headers)
            if response.status in (404, 503):  # The node has not heard of the flow, or of the mesh's version.
                return None
            self.assertEqual(response.status, 200, response.body)
            return response.json["id"]

        def runs(key: str) -> set[str]:
            return {node.wait_until("it answers", lambda node=node: start(node, key)) for node in self.nodes}

        (old,) = runs("order-42")
        for node in alpha, beta:
            self.restart(node, self.new)
            self.assertEqual(runs("order-42"), {old})
            self.assertEqual([prefix(each) for each in self.nodes], [None] * 3)
        self.restart(gamma, self.new)
        key = alpha.wait_until("it suggests a prefix", lambda: prefix(alpha)) + "order-43"
        (new,) = runs(key)
        # The other nodes take over its partitions.
        self.assertEqual(alpha.stop(), 0)
        self.nodes.remove(alpha)
        self.assertEqual([runs("order-42"), runs(key)], [{old}, {new}])

    def test_signals_undo_retries_and_continuations_pass_between_fb4f305_and_this_build(self) -> None:
        """Runs begin at each node before each restart, and end through another node after it. One node goes back."""
        self.create("fb4f305", os.environ["MESHNODE_FB4F305"])
        for node in self.nodes:
            start_plans(self.mesh, node, "feature_agents.py", PHASE="new", VERSION="1", **self.sdk)
        (alpha, beta, gamma), steps = self.nodes, []
        restarts = [(beta, self.new), (alpha, self.new), (beta, self.old), (gamma, self.new), (beta, self.new)]
        for number, restart in enumerate(restarts):
            begun = []
            for first, second in (alpha, beta), (beta, gamma), (gamma, alpha):
                for kind, (_, _, patterns) in PLANS.items():
                    name = f"{kind}-{first.name}-{number}"
                    begun.append((second, kind, self.begin_plan(first, kind, name)))
                    steps += [pattern.format(name) for pattern in patterns]
            self.restart(*restart)
            for run in begun:
                self.end_plan(*run)
            self.assertCountEqual(effects(self.mesh), steps)
            if number == 0:
                embeddings = {"provider": "ollama", "endpoint": "http://127.0.0.1:9", "prefix": {"query": "q: "}}
                head = {"apiVersion": "meshnode/v1", "kind": "RAGPipeline", "metadata": {"name": "newer"}}
                with self.assertRaisesRegex(Exception, "409.*spec.embeddings.prefix"):
                    need(beta, "POST", "/v1/rag/pipelines", {**head, "spec": {"embeddings": embeddings}})
        self.succeed(alpha.command("partitions", "--verify"))


if __name__ == "__main__":
    unittest.main()
