"""Runs on three nodes: any node serves them, and they survive a drain or the death of their node."""

import unittest

from agent_support import AgentCase, agent_tool, is_chunk, read_until, webhook_tool
from support import PATIENCE

# isort: split
from agent_client import EventStream, follow, streamed_text
from scripted import Call, echo

LOOKUP = Call("lookup", {"order": 7})


def starts(key):
    return lambda event: event.name == "step" and event.data["key"] == key


class GrowingMesh(AgentCase):
    def test_new_nodes_and_leaders_interrupt_nothing(self):
        gate = self.gate()
        model = self.model(*[["Wait. ", gate, "Done."]] * 12)
        agent = self.agent(model)
        runs = [self.start(agent) for _ in range(12)]
        model.wait_requests(12)
        for name in ("second", "third"):
            self.mesh.join(name)
        self.mesh.wait_replicas()
        gate.set()

        views = [self.wait_run(run) for run in runs]
        self.assertEqual({(view["output"], view["attempts"]) for view in views}, {("Wait. Done.", 1)})
        self.assertEqual(len(model.requests), 12)


class ThreeNodes(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    def setUp(self):
        stopped = [node for node in self.nodes if not node.running]
        for node in stopped:
            node.start("--bind", node.address)
        # Partitions also move after a canceled drain.
        self.mesh.wait_members(len(self.nodes))
        self.mesh.wait_replicas()

    def host_and_other(self, run, key):
        """The node that executes this step, and another one."""
        stream = EventStream(self.node, f"/v1/runs/{run}/events")
        name = read_until(stream, starts(key))[-1].data["node"]
        stream.close()
        host, other, _ = sorted(self.nodes, key=lambda node: node.name != name)
        return host, other

    def test_every_node_serves_a_run_and_continues_its_session(self):
        model = self.model(echo)
        agent = self.agent(model)
        for node in self.nodes:
            run = self.post_run(agent, {"input": node.name, "session": "s"}, node=node)
            for other in self.nodes:
                self.assertEqual(self.get(f"/v1/runs/{run['id']}", node=other), run)
        self.assertEqual(model.requests[-1].contents("user"), list(self.node_names))

    def test_a_stream_resumes_at_any_node_after_its_last_event(self):
        gate = self.gate()
        run = self.start(self.agent(self.model(["one ", "two ", gate, "three"])))
        head = read_until(self.events(run), is_chunk("two"))
        streams = [self.events(run, headers={"Last-Event-ID": head[-1].id}, node=node) for node in self.nodes]
        gate.set()
        for stream in streams:
            tail = list(stream)
            self.assertEqual([event.name for event in tail], ["chunk", "step", "completed"])
            self.assertEqual(streamed_text(head + tail, run), {"model#0": "one two three"})

    def test_a_finished_run_resumes_from_every_cursor(self):
        child = self.agent(self.model(["a ", "b"]))
        model = self.model([Call("delegate", {"query": "help"})], ["one ", "two"])
        events = list(self.stream(f"/v1/agents/{self.agent(model, tools=[agent_tool(child)])}/run", {"input": "go"}))
        run = events[-1].data
        for index, event in enumerate(events[:-1]):
            with self.subTest(index=index, event=event.name):
                tail = list(self.events(run["id"], headers={"Last-Event-ID": event.id}, node=self.nodes[index % 3]))
                whole = events[: index + 1] + tail
                self.assertEqual(streamed_text(whole, run["id"]), {"model#1": "one two"})
                self.assertEqual(streamed_text(whole, run["steps"][1]["child"]), {"model#0": "a b"})
                self.assertTrue(tail[-1].ends(run["id"]))

    def test_cancel_at_another_node_closes_the_request_while_the_model_holds_its_reply(self):
        model = self.model(["partial", self.gate(), " and the rest"])
        run = self.start(self.agent(model))
        _, other = self.host_and_other(run, "model#0")
        read_until(self.events(run, node=other), is_chunk("partial"))

        # Only the attempt has the text, so it has stopped before the cancel answers.
        answer = self.cancel(run, node=other)
        self.assertEqual((answer["status"], answer["output"]), ("canceled", "partial"))
        # The model also sets `hung_up` when it gives up waiting at its gate.
        self.assertLess(self.wait_hang_up(model.requests[0]), model.requests[0].received + PATIENCE)

    def test_a_drain_lets_the_current_step_finish(self):
        gate = self.gate()
        hook, model = self.webhook(["shipped"]), self.model(["Let me look. ", gate, LOOKUP], echo)
        run = self.start(self.agent(model, tools=[webhook_tool(hook)]))
        host, other = self.host_and_other(run, "model#0")
        model.wait_requests(1)
        drain = f"/v1/members/{host.name}/drain"
        self.succeed(other.command("drain", host.name, "--no-wait"))
        self.addCleanup(lambda: self.succeed(other.command("drain", host.name, "--cancel")))
        other.wait_until(f"{host.name} leads nothing", lambda: self.get(drain, node=other)["leads"] == 0)
        gate.set()

        view = self.wait_run(run)
        self.assertEqual(view["output"], "re: shipped")
        self.assertEqual((len(model.requests), len(hook.requests), model.requests[0].hung_up), (2, 1, None))
        self.assertEqual(view["steps"][0]["node"], host.name)
        other.wait_until(f"{host.name} is drained", lambda: self.get(drain, node=other)["state"] == "drained")

    def test_a_stop_lets_the_current_step_finish(self):
        gate = self.gate()
        hook, model = self.webhook(["shipped"]), self.model(["Let me look. ", gate, LOOKUP], echo)
        run = self.start(self.agent(model, tools=[webhook_tool(hook)]))
        host, other = self.host_and_other(run, "model#0")
        model.wait_requests(1)
        host.process.terminate()
        host.wait_until("it is leaving", lambda: host.request("GET", "/readyz").status == 503)
        gate.set()
        host.wait_exit()

        list(self.events(run, node=other))
        self.assertEqual(self.get(f"/v1/runs/{run}", node=other)["output"], "re: shipped")
        self.assertEqual((len(model.requests), len(hook.requests), model.requests[0].hung_up), (2, 1, None))

    def test_kill_in_mid_answer_resets_the_text_and_does_not_repeat_the_tool(self):
        hook = self.webhook(["shipped"])
        model = self.model([LOOKUP], ["It is ", self.gate()], ["Your order ", "has shipped."], echo)
        agent = self.agent(model, tools=[webhook_tool(hook)])
        run = self.start(agent, "where?", session="s")
        host, other = self.host_and_other(run, "model#1")
        # One reader stays connected to a survivor. The other loses its node, and resumes.
        readers = [self.events(run, node=other), follow([host, other], run)]
        heads = [read_until(reader, is_chunk("It is")) for reader in readers]
        host.kill()

        for head, reader in zip(heads, readers, strict=True):
            tail = list(reader)
            self.assertIn(("reset", "model#1"), [(event.name, event.fields["step"]) for event in tail])
            self.assertEqual(streamed_text(head + tail, run), {"model#1": "Your order has shipped."})
            self.assertEqual([event.name for event in head + tail].count("started"), 1)
            self.assertEqual([event.data["attempt"] for event in tail if event.name == "progress"], [2])
        view = self.wait_run(run, node=other)
        self.assertEqual((view["output"], view["attempts"]), ("Your order has shipped.", 2))
        self.assertEqual([step["node"] == host.name for step in view["steps"]], [True, True, False])
        self.assertEqual((len(hook.requests), len(model.requests)), (1, 3))

        self.post_run(agent, {"input": "thanks", "session": "s"}, node=other)
        self.assertEqual(model.requests[-1].contents("user"), ["where?", "thanks"])
        self.assertEqual(model.requests[-1].contents("tool"), ["shipped"])

    def test_kill_during_tools_repeats_only_the_open_call_with_the_same_key(self):
        fast, slow = self.webhook(["first"]), self.webhook([self.gate()], ["second"])
        model = self.model([Call("fast", {"order": 1}), Call("slow", {"order": 2})], ["done"])
        run = self.start(self.agent(model, tools=[webhook_tool(fast, "fast"), webhook_tool(slow, "slow")]))
        host, other = self.host_and_other(run, "model#0")
        read_until(self.events(run), lambda event: starts("model#0/0")(event) and event.data["ended"])
        slow.wait_requests(1)
        host.kill()

        # Until the run goes on, its partition may have no leader to answer a read.
        model.wait_requests(2)
        self.wait_run(run, node=other)
        self.assertEqual((len(fast.requests), len(slow.requests), len(model.requests)), (1, 2, 2))
        self.assertEqual(len({request.headers["Idempotency-Key"] for request in slow.requests}), 1)
        self.assertEqual(model.requests[1].contents("tool"), ["first", "second"])


if __name__ == "__main__":
    unittest.main()
