"""Sessions and steering, from the command line and from Python."""

import asyncio
import contextlib
import json
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from agent_support import AgentCase, webhook_tool
from scripted import Call, echo
from sdk_support import with_mesh

# isort: split
from meshnode import AgentMesh, BlockingContext, Conflict, Context, InvalidInput, NotFound, SyncClient

NAME = "ann/1?#%"


class SessionClients(AgentCase):
    def with_two_turns(self) -> str:
        """An agent whose session `NAME` has a greeting, and then a turn with a tool call."""
        model = self.model(echo, [Call("lookup", {"order": 7})], echo)
        agent: str = self.agent(model, tools=[webhook_tool(self.webhook(["shipped"]))])
        for text in ("Hello", "Where is \x1b[2J it?"):
            self.ask(agent, text, session=NAME, user="ann")
        return agent

    def sessions(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        result: subprocess.CompletedProcess[str] = self.node.command("sessions", *arguments)
        return result

    def json_of(self, *arguments: str) -> Any:
        return json.loads(self.succeed(self.sessions(*arguments, "-o", "json")).stdout)

    def listed(self, agent: str, count: int) -> None:
        path = f"/v1/sessions?agent={agent}"
        self.node.wait_until("the sessions are listed", lambda: len(self.get(path)["sessions"]) == count)

    def test_commands_list_show_rewind_and_delete(self) -> None:
        agent = self.with_two_turns()
        other = self.ask(agent, "Other", session="bob")["id"]
        self.listed(agent, 2)
        table = self.succeed(self.sessions("list", "--agent", agent, "--search", "hello")).stdout
        self.assertRegex(table, r"^AGENT .* TITLE\n.* ann/1\?#% +ann .* Hello\n$")
        first = self.json_of("list", "--agent", agent, "--limit", "1")
        second = self.json_of("list", "--agent", agent, "--after", first["next"])
        self.assertEqual([each["session"] for each in first["sessions"] + second["sessions"]], ["bob", NAME])

        ids = [each["id"] for each in self.json_of("show", NAME, "--agent", agent)["messages"]]
        shown = self.succeed(self.sessions("show", NAME, "--agent", agent)).stdout
        for part in ("title    Hello", f"[{ids[2]}] user", "Where is ?[2J it?", 'calls lookup {"order"', "shipped"):
            self.assertIn(part, shown)
        self.refuse(self.sessions("rewind", NAME, "--agent", agent, "--before", ids[1]), 1, "not a user's")
        removed = self.succeed(self.sessions("rewind", NAME, "--agent", agent, "--before", ids[2])).stdout
        self.assertRegex(removed, r"^Removed 4 messages.*\n.*not undone:\n  lookup ")
        self.assertEqual([each["id"] for each in self.json_of("show", NAME, "--agent", agent)["messages"]], ids[:2])

        self.succeed(self.sessions("delete", NAME, "--agent", agent))
        self.succeed(self.sessions("delete", "bob", "--agent", agent, "--keep-runs"))
        self.assertEqual(self.runs(f"agent={agent}", 1), [other])
        self.refuse(self.sessions("show", NAME, "--agent", agent), 4, "no session")
        self.refuse(self.sessions("delete", "", "--agent", agent), 2, "empty")

    def test_run_steers_and_runs_show_names_the_turn(self) -> None:
        gate = self.gate()
        model = self.model([gate, Call("lookup", {"order": 7})], ["Both."])
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["shipped"]))])
        turn = self.start(agent, "Order 7?", session="s")
        self.node.wait_until("the model is called", lambda: model.requests)
        arguments = "run", agent, "And 8?", "--session", "s", "--on-busy", "steer", "--detach"
        steering = self.succeed(self.node.command(*arguments)).stdout.strip()
        gate.set()
        self.assertEqual(self.wait_run(steering)["output"], "Both.")
        self.assertIn(f"joined     {turn}\n", self.succeed(self.node.command("runs", "show", steering)).stdout)

    def test_a_queued_run_names_the_run_that_it_waits_for(self) -> None:
        gate = self.gate()
        model = self.model([gate, "One."], ["Two."])
        agent = self.agent(model)
        first = self.start(agent, "One?", session="s")
        self.node.wait_until("the model is called", lambda: model.requests)
        second = self.mesh.spawn("run", agent, "Two?", "--session", "s", node=self.node)
        self.node.wait_until("the command says why it waits", lambda: f"runs show {first}" in second.text())
        (waiting,) = self.get(f"/v1/agents/{agent}/sessions/s")["waiting"]
        reasons = [self.get(f"/v1/runs/{run}").get("wait_reason") for run in (first, waiting)]
        self.assertEqual(reasons, [None, "queue"])
        gate.set()
        self.node.wait_until("the command prints the answer", lambda: "Two." in second.text())

    def test_python_lists_reads_renames_rewinds_and_deletes(self) -> None:
        agent = self.with_two_turns()
        self.listed(agent, 1)
        mesh = self.enterContext(SyncClient(data=self.node.data))
        self.assertEqual([(each.session, each.title) for each in mesh.sessions(agent=agent)], [(NAME, "Hello")])
        self.assertEqual(list(mesh.sessions(agent=agent, user="bob")), [])
        self.assertEqual(mesh.rename_session(agent, NAME, "Order 7"), "Order 7")
        session = mesh.get_session(agent, NAME)
        self.assertEqual((session.title, session.user, len(session.messages)), ("Order 7", "ann", 6))
        self.assertEqual(mesh.rename_session(agent, NAME, None), "Hello")
        self.assertRaises(InvalidInput, mesh.rename_session, agent, NAME, "")
        self.assertRaises(NotFound, mesh.get_session, agent, NAME, owner="nobody")

        question = session.messages[2]
        rewind = mesh.rewind_session(agent, NAME, before=question.id)
        self.assertEqual((rewind.messages, [call["name"] for call in rewind.tool_calls]), (4, ["lookup"]))
        self.assertRaises(NotFound, mesh.rewind_session, agent, NAME, before=question.id)
        assert question.run is not None
        run = mesh.get_run(question.run)
        self.assertRaises(Conflict, run.retry, from_step="model#0")
        mesh.delete_session(agent, NAME)
        self.assertRaises(NotFound, run.get)

    def test_a_rewind_removes_nothing_that_its_caller_has_not_seen(self) -> None:
        agent = self.agent(self.model(echo))
        mesh = self.enterContext(SyncClient(data=self.node.data))

        def ids() -> list[str]:
            return [each.id for each in mesh.get_session(agent, "s").messages]

        for text in ("One", "Two"):
            self.ask(agent, text, session="s")
        before = ids()
        for outdated in (*before[:3], "9.0"):
            self.assertRaises(Conflict, mesh.rewind_session, agent, "s", before=before[0], last_seen=outdated)
        self.assertRaises(InvalidInput, mesh.rewind_session, agent, "s", before=before[0], last_seen="")
        arguments = "rewind", "s", "--agent", agent, "--before", before[2], "--last-seen"
        self.assertIn(f"ends with message {before[3]}", self.sessions(*arguments, before[1]).stderr)
        self.assertEqual(ids(), before)

        self.succeed(self.sessions(*arguments, before[3]))
        # A conversation of the same length has other ids.
        self.ask(agent, "Three", session="s")
        self.assertRaises(Conflict, mesh.rewind_session, agent, "s", before=before[0], last_seen=before[3])
        rewind = mesh.rewind_session(agent, "s", before=before[0], last_seen=ids()[-1], keep_files=True)
        self.assertEqual(rewind.messages, 4)

    def test_a_message_beside_a_rewind_is_never_removed(self) -> None:
        agent = self.agent(self.model(echo))
        mesh = self.enterContext(SyncClient(data=self.node.data))
        for number in range(8):
            self.ask(agent, "Seen", session="s")
            *_, question, answer = mesh.get_session(agent, "s").messages
            with ThreadPoolExecutor() as pool:
                sending = pool.submit(self.ask, agent, f"Unseen {number}", session="s")
                with contextlib.suppress(Conflict):
                    mesh.rewind_session(agent, "s", before=question.id, last_seen=answer.id)
                sending.result()
            self.assertEqual(mesh.get_session(agent, "s").messages[-2].content, f"Unseen {number}")

    @with_mesh
    async def test_a_chat_is_steered_and_replayed(self, mesh: AgentMesh) -> None:
        gate = self.gate()
        model = self.model([gate, Call("lookup", {})], [Call("confirm", {})], ["Both."])
        name = self.agent(model)

        def lookup() -> str:
            return "shipped"

        def confirm(ctx: BlockingContext) -> bool:
            return ctx.ask_human("Sure?", bool)

        @mesh.agent
        def steered(text: str, ctx: BlockingContext) -> str:
            return ctx.chat(name, text, tools=[lookup, confirm], history=True, steer=True)

        async with mesh:
            turn = await mesh.start(steered, "Order 7?", session="s")
            await asyncio.to_thread(self.node.wait_until, "the model is called", lambda: model.requests)
            steering = await mesh.start(steered, "And 8?", session="s", on_busy="steer")
            gate.set()
            await turn.wait()
        async with mesh:
            await turn.resume(True)
            info = await steering.wait()
        self.assertEqual((info.joined, info.output, info.usage.tokens_in), (turn.id, "Both.", 0))
        texts = [each["content"] for each in model.requests[-1].body["messages"] if each["role"] != "assistant"]
        self.assertEqual((texts, len(model.requests)), (["Order 7?", "shipped", "And 8?", "true"], 3))

    @with_mesh
    async def test_the_node_answers_a_chats_recall(self, mesh: AgentMesh) -> None:
        model = self.model([Call("read", {})], [Call("recall", {"query": "needle"})], echo)
        name = self.agent(model, primary={"context_tokens": 8000})

        def read() -> str:
            return "hay " * 5000 + "needle 42 " + "hay " * 5000

        @mesh.agent
        async def reader(ctx: Context) -> str:
            return await ctx.chat(name, "Find it.", tools=[read])

        async with mesh:
            info = await (await mesh.start(reader)).wait()
        self.assertNotIn("needle", model.requests[1].contents("tool")[0])
        self.assertIn("needle 42", info.output)
        self.assertEqual([step["name"] for step in info.steps if step["kind"] == "tool"], ["read"])


if __name__ == "__main__":
    unittest.main()
