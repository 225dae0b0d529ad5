"""Flows on one node: their three forms, the commands, and Astromesh's workflows and chains."""

import asyncio
import json
import random
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import yaml

from agent_support import AgentCase

# isort: split
import agent_client
from meshnode import AgentMesh, flow
from scripted import Status, echo

SDK = Path(__file__).resolve().parents[3] / "cluster/sdk/python"


def document(kind, name, version="astromesh/v1", **spec):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def generate(chance, depth):
    """A random flow, from every function of the builder."""
    if depth == 0:
        leaves = [flow.agent("a"), flow.agent("1.0", 2.5), flow.subflow("b"), flow.tool("t"), flow.sleep(0.1)]
        leaves += [flow.pure("{a: 'x: #y'}"), flow.pure("{{ input }}\né"), flow.approval("yes", 60), flow.fail("no")]
        leaves += [flow.receive("paid"), flow.receive("a.b", 1.5), flow.approval("?", 5, approvers=["a*"])]
        return chance.choice([*leaves, flow.ask("How many?", {"type": "integer"})])
    a, b = generate(chance, depth - 1), generate(chance, depth - 1)
    flows = [a.flat_map(b), a.map("1"), a.zip(b), flow.zip_all(a, b, a), flow.all_of(a, b), flow.all_of(x=a, y=b)]
    flows += [flow.each(a, 3), flow.race(a, b), flow.at_least(2, a, b), a.branch({"x": b}, by="k", otherwise=a)]
    flows += [a.branch_on("true", b), a.filter("x > 1"), a.recover("code"), a.recover_with(b), a.fallback_to(b)]
    flows += [a.retry(2, delay=0.5, exponential=True), a.divert_to(b, "x"), a.and_then(b), flow.loop(a, 4)]
    flows += [flow.loop_with_state(a, {"n": [1, "2"]}), flow.moa_tree([flow.moa_layer([a, b], a, 2, 5)])]
    return chance.choice(flows)


class Flows(AgentCase):
    def cli(self, *arguments, input=None):
        result = self.node.command(*arguments, input=input)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def test_python_yaml_and_json_are_the_same_flows(self):
        chance = random.Random(33)
        flows = [generate(chance, 1 + index % 2) for index in range(120)]
        documents = [each.definition(f"f{index}") for index, each in enumerate(flows)]
        lines = self.cli("flow", "draw", "-", "--format", "json", input=yaml.safe_dump_all(documents)).splitlines()
        self.assertEqual([flow.Flow.from_dict(json.loads(line)) for line in lines], flows)
        text = self.cli("flow", "draw", "-", "--format", "yaml", input="\n---\n".join(map(json.dumps, documents)))
        self.assertEqual([flow.Flow.from_yaml(each) for each in text.split("---\n")], flows)
        self.assertEqual([flow.Flow.from_yaml(each.to_yaml()) for each in flows], flows)

    def test_the_command_shows_the_loser_of_a_race_as_canceled(self):
        quick, slow = (flow.agent(self.agent(self.model(reply))) for reply in (["won"], [self.gate()]))
        self.cli("apply", "-f", "-", input=json.dumps(flow.race(quick, slow).and_then(slow).definition("race")))
        command = self.mesh.spawn("run", "race", "go", node=self.node)
        self.node.wait_until("the loser is shown", lambda: "was canceled" in command.text())
        self.assertNotIn("failed", command.text())

    def test_the_command_shows_a_kept_step_once_and_notices_json_in_a_text(self):
        first, second = self.agent(self.model(echo)), self.agent(self.model([Status(400, "not yet")], echo))
        inner = flow.agent(first).and_then(flow.agent(second)).definition("inner")
        outer = flow.agent("inner").retry(2, delay=0.01).definition("outer")
        self.cli("apply", "-f", "-", input=yaml.safe_dump_all([inner, outer]))
        notes = self.succeed(self.node.command("run", "outer", '{"order": 7}')).stderr
        self.assertEqual([notes.count(f"[inner: agent {name}]") for name in (first, second)], [1, 2], notes)
        self.assertIn("to give it as JSON, use --input", notes)
        for arguments in ("outer", "--input", '{"order": 7}'), ("outer", "7"), (first, '{"order": 7}'):
            self.assertNotIn("--input", self.succeed(self.node.command("run", *arguments)).stderr)

    def test_a_flow_of_python_agents_streams_every_branch(self):
        async def main():
            mesh = AgentMesh(data=self.node.data)

            @mesh.agent
            async def double(number: int) -> int:
                return number * 2

            @mesh.agent
            async def is_large(number: int) -> bool:
                return number > 5

            async with mesh:
                built = flow.each(double).map("input | sum").branch_on(is_large, double)
                self.assertEqual(await built.apply(mesh, "sums"), [])
                run = await mesh.start("sums", [1, 2])
                self.assertEqual(await run.result(), 12)
                return run.id

        events = list(self.events(asyncio.run(main())))
        started = [event.fields["agent"] for event in events if event.name == "started"]
        self.assertEqual(started, ["sums", "double", "double", "is_large", "double"])

    def test_a_flow_receives_signals_in_order_or_times_out(self):
        late = flow.receive("never", 0.05).recover("code")
        built = flow.all_of(order=flow.steps(), first=flow.receive("paid"), late=late).flat_map(
            flow.all_of(flow.steps(), flow.receive("go").flat_map(flow.receive("paid")))
        )
        text = json.dumps(built.definition("paying"))
        agent_client.apply(self.nodes, "paying", text)
        run = self.start("paying", "tea")
        for name, value in ("paid", {"cents": 1}), ("paid", 2), ("go", None):
            self.request("POST", f"/v1/runs/{run}/signals/{name}", {"input": value}, status=202)
        first = {"order": "tea", "first": {"cents": 1}, "late": "signal_timeout"}
        self.assertEqual(self.wait_run(run)["output"], [first, 2])
        self.assertIn('["receive paid"]', self.cli("flow", "draw", "-", input=text))
        refused = self.node.command("flow", "validate", "-", input=json.dumps(flow.receive("a/b").definition("f")))
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("is not a valid name for a signal", refused.stdout + refused.stderr)

    def test_validate_and_draw(self):
        agent = self.agent(self.model(echo))
        text = json.dumps(document("Flow", "f", "meshnode/v1", flow=[agent, {"each": "gone"}]))
        result = self.node.command("flow", "validate", "-", input=text)
        self.assertEqual(result.returncode, 1)
        self.assertEqual(
            result.stdout,
            "f: the input of zip or each must be array, but is string\n"
            "f: it calls the agent 'gone', which does not exist\n",
        )
        self.assertIn(f'graph LR\n    n0["input"]\n    n1["{agent}"]\n', self.cli("flow", "draw", "-", input=text))
        self.assertIn("n0 -> n1;", self.cli("flow", "draw", "-", "--format", "dot", input=text))
        examples = str(SDK.parents[1] / "examples/flows")
        self.assertEqual(self.cli("flow", "validate", examples), "polish: valid\npanel: valid\n")

    def test_new_writes_working_files_and_overwrites_nothing(self):
        with tempfile.TemporaryDirectory() as directory:

            def new(kind, name):
                command = [self.mesh.binary, "new", kind, name]
                return subprocess.run(command, cwd=directory, capture_output=True, check=False).returncode

            self.assertEqual(
                [new("agent", "a"), new("flow", "count"), new("tool", "t"), new("flow", "a")], [0, 0, 0, 1]
            )
            self.cli("apply", "-f", directory)
            self.assertEqual(self.cli("run", "count", "one two"), "one two (2 words)\n")
            subprocess.run(
                [sys.executable, "-B", "-c", "import t_tool"], env={"PYTHONPATH": f"{directory}:{SDK}"}, check=True
            )

    def test_a_workflow_waits_for_a_payload_and_an_approval(self):
        agent = json.loads(self.definition("sender", self.model(echo)))
        steps = [
            {"name": "hold", "wait": {}},
            {"name": "check", "approval": {"approver": "ann", "prompt": "Send?"}},
            {"name": "send", "agent": "sender", "input": "{{ trigger.query }} {{ steps.hold.output.n }}"},
        ]
        body = {"workflow": document("Workflow", "w", steps=steps), "agents": [agent]}
        self.assertEqual(self.request("POST", "/v1/workflows/register", body)["agents"], ["sender"])
        self.assertIn("w", self.get("/v1/workflows/")["workflows"])
        self.assertEqual([step["type"] for step in self.get("/v1/workflows/w")["steps"]], ["wait", "approval", "agent"])
        self.get("/v1/workflows/gone", status=404)
        for verb, status in ("reject", "rejected"), ("approve", "completed"):
            run = self.request("POST", "/v1/workflows/w/run", {"query": "go"})
            path = f"/v1/workflows/runs/{run['run_id']}"
            self.request("POST", f"{path}/{verb}", {"approver": "ann"}, status=409)
            self.assertEqual(self.request("POST", f"{path}/resume", {"payload": {"n": 7}})["status"], "suspended")
            waiting = self.node.wait_until(
                "it is listed", lambda: self.get("/v1/workflows/approvals?approver=ann")["approvals"]
            )
            self.assertEqual([(each["step_name"], each["prompt"]) for each in waiting], [("check", "Send?")])
            self.assertEqual(self.request("POST", f"{path}/{verb}", {"approver": "ann"})["status"], status)
        run = self.get(path)
        self.assertEqual((run["output"]["answer"], run["steps"]["check"]["output"]["approver"]), ("re: go 7", "ann"))

    def test_a_chain_runs_its_matching_links_and_keeps_the_answer(self):
        for mode in "sequential", "parallel":
            model = self.model(echo)
            skipped, always, otherwise = (self.agent(model) for _ in range(3))
            links = [{"agent": skipped, "when": "{{ 'x' in output.answer }}"}, {"agent": always}]
            agent = self.agent(
                model, chain={"mode": mode, "on_complete": [*links, {"agent": otherwise, "default": True}]}
            )
            answer = self.post_run(agent, {"query": "go"})
            self.assertEqual((answer["answer"], answer["chain"]["status"]), ("re: go", "completed"))
            self.assertEqual(
                {link["agent"]: link.get("answer") for link in answer["chain"]["links"]},
                {skipped: None, always: "re: re: go", otherwise: "re: re: go"},
            )
            self.assertEqual(len(self.get(f"/v1/agents/{agent}/chain")["links"]), 3)

    def test_a_chain_that_is_deeper_than_its_limit_is_refused(self):
        model = self.model(echo)

        def apply(name, link=None, **fields):
            chain = {"chain": {"on_complete": [{"agent": link}], **fields}} if link else {}
            return self.node.command("apply", "-f", "-", input=self.definition(name, model, **chain))

        for name, link in ("leaf", None), ("middle", "leaf"):
            self.succeed(apply(name, link))
        self.refuse(apply("top", "middle", max_depth=1), 1, "top -> middle -> leaf is deeper than its max_depth of 1")
        self.succeed(apply("top", "middle", max_depth=2))
        self.refuse(apply("leaf", "further"), 1, "top -> middle -> leaf -> further", "max_depth of top")

    def test_what_an_astromesh_file_asks_for_in_vain_is_a_warning(self):
        spec = json.loads(self.definition("x", self.model(echo)))["spec"]
        spec["model"]["fallback"] = {"provider": "litellm", "model": "m"}
        glyph = document("Agent", "glyph", **spec, orchestration={"pattern": "glyph"})
        text = yaml.safe_dump_all([document("Agent", "usable", **spec, colour="red"), glyph])
        warnings = self.node.command("apply", "-f", "-", input=text).stderr
        for expected in "spec.colour is not supported", "spec.model.fallback is left out", "every run will fail":
            self.assertIn(expected, warnings)
        agent_client.apply(self.nodes, "glyph", text)
        self.assertEqual(self.ask("usable")["output"], "re: hello")
        self.assertIn("'glyph' is not supported", self.ask("glyph", status="failed")["error"]["message"])


if __name__ == "__main__":
    unittest.main()
