"""The files that Asya actors share, and their input from A2A and MCP. The SDK's tests cover the file calls."""

import contextlib
import json
import pathlib

from access_support import AccessCase
from agent_support import NUMBERS, AgentCase
from fixture_workers import FIXTURES, released_sdk
from sdk_support import sockets, spawn_python, start_worker, with_mesh
from support import ROOT

# isort: split
from meshnode import AgentMesh

HANDLERS = ROOT / "Tests/processes/support/state_handlers.py"
KEEPER = """
from pathlib import Path

def keeper(payload):
    count, kept = Path("/state/old/count"), Path("/state/old/kept")
    if not count.exists():
        count.write_text("0")
        kept.write_text("kept")
    count.write_text(str(int(count.read_text()) + 1))
    if payload:
        kept.unlink()
    return {path.name: path.read_text() for path in count.parent.iterdir()}
"""


def route(*actors, **payload):
    return {"payload": payload, "route": {"next": list(actors)}}


class SharedFiles(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        for _ in range(2):
            start_worker(cls.mesh, [cls.node], HANDLERS, "--concurrency", "4")

    def output(self, agent, payload, **fields):
        return self.ask(agent, payload, **fields)["output"]

    def outputs(self, agent, payloads):
        return [self.wait_run(run)["output"] for run in [self.start(agent, each) for each in payloads]]

    def paths(self, agent, query):
        return [file["path"] for file in self.get(f"/v1/agents/{agent}/files?{query}")["files"]]

    def test_the_actors_of_a_route_share_the_files_of_its_session(self):
        self.assertEqual(self.output("put", route("put", "look", put={"a/1.s": "1"}, look="*.s")), {"a/1.s": "1"})
        self.assertEqual(self.output("look", {"look": "*.s"}), {"a/1.s": "1"})
        for session in ("ann", "bob"):
            found = self.output("put", route("put", "look", put={f"{session}.s": "2"}, look="*.s"), session=session)
            self.assertEqual(found, {f"{session}.s": "2"})
        self.assertEqual(self.paths("put", "session=ann"), ["ann.s"])
        self.request("DELETE", "/v1/agents/put/sessions/ann?runs=false", status=204)
        self.assertEqual(self.output("put", route("look", look="*.s"), session="ann"), {})
        self.assertEqual(self.output("put", route("look", look="*.s"), session="bob"), {"bob.s": "2"})

    def test_the_files_of_a_failed_run_go_with_its_session(self):
        self.ask("put", {"put": {"left": "1"}, "fail": True}, status="failed", session="failed")
        self.assertEqual(self.paths("put", "session=failed"), ["left"])
        self.request("DELETE", "/v1/agents/put/sessions/failed?runs=false", status=204)
        self.assertEqual(self.paths("put", "session=failed"), [])

    def test_an_end_user_has_files_of_their_own_until_they_are_erased(self):
        written = route("look", put={"a.u": "1"}, look="*.u")
        for fields in ({}, {"session": "carol"}):
            self.assertEqual(self.output("put", written, user="carol", **fields), {"a.u": "1"})
        reading = route("look", look="*.u")
        self.assertEqual(self.output("put", reading, user="carol"), {"a.u": "1"})
        self.assertEqual([self.output("put", reading), self.output("put", reading, user="dave")], [{}, {}])
        self.assertLess(self.node.request("DELETE", "/v1/users/carol").status, 300)
        for fields in ({}, {"session": "carol"}):
            self.assertEqual(self.output("put", reading, user="carol", **fields), {})

    def test_concurrent_handlers_lose_no_update(self):
        self.assertEqual(sorted(self.outputs("tally", [{}] * 16)), list(range(1, 17)))
        self.outputs("journal", [{"line": number} for number in range(12)])
        lines = self.output("look", {"look": "journal"})["journal"].split()
        self.assertEqual(sorted(map(int, lines)), list(range(12)))

    def test_one_exclusive_write_wins(self):
        outputs = self.outputs("claim", [{"name": str(number)} for number in range(8)])
        self.assertEqual(sorted(outputs), [f"lost to {outputs.index('won')}"] * 7 + ["won"])

    def test_an_actor_goes_on_with_the_files_that_a_worker_of_the_last_release_wrote(self):
        (self.mesh.folder / "keeper.py").write_text(KEEPER)
        released = released_sdk(self.mesh, FIXTURES / "67b6fa7")

        def turn(environment, payload, **fields):
            arguments = ["-B", "-m", "meshnode", "worker", "keeper.py:keeper"]
            worker = spawn_python(self.mesh, *arguments, MESHNODE_NODE=sockets([self.node]), **environment)
            self.node.wait_until("the worker is attached", lambda: "serving" in worker.text())
            output = self.output("keeper", payload, **fields)
            self.node.wait_until(
                "the count is stored",
                lambda: self.node.request("GET", "/v1/agents/keeper/files/old/count").body == output["count"].encode(),
            )
            worker.process.kill()
            self.node.wait_until("the worker has left", lambda: self.get("/v1/agents/keeper")["workers"] == 0)
            return output

        self.assertEqual(turn(released, {}, user="ann"), {"count": "1", "kept": "kept"})
        self.assertEqual(turn({}, {}), {"count": "2", "kept": "kept"})
        self.assertEqual(turn({}, {"remove": True}), {"count": "3"})
        self.output("put", {"put": {"old/other": ""}})
        self.request("DELETE", "/v1/agents/keeper/files", status=204)
        self.assertEqual(self.paths("keeper", "prefix=old/"), ["old/other"])

    def test_a_client_writes_and_pages_through_shared_files(self):
        def put(path, query="", status=200):
            response = self.node.request("PUT", f"/v1/agents/put/files/{path}?session=paged{query}", "text", {})
            self.assertEqual(response.status, status, response.body)
            return response.json

        revision = put("p/1", "&revision=0")["revision"]
        put("p/1", "&revision=0", status=409)
        put("p/1", f"&revision={revision}")
        put("p/1", f"&revision={revision}", status=409)
        put("p/2")
        for path, query in [("p%2F..%2Fx", ""), ("n" * 256, ""), ("p/3", "&shared=false"), ("p/3", "&run=unknown")]:
            put(path, query, status=400)
        page = self.get("/v1/agents/put/files?session=paged&prefix=p/&limit=1")
        self.assertEqual(([file["path"] for file in page["files"]], page["next"]), (["p/1"], "p/2"))
        self.assertEqual(self.output("put", route("look", look="?/?"), session="paged"), {"p/1": "text", "p/2": "text"})

    def test_a_file_of_several_chunks_passes_along_a_route(self):
        output = self.output("write_large", route("read_large", bytes=1_200_000), session="large")
        self.assertEqual((output["read"], output["bytes"]), (output["written"], 1_200_000))

    def rpc(self, path, method, headers=None, **parameters):
        body = {"jsonrpc": "2.0", "id": next(NUMBERS), "method": method, "params": parameters}
        headers = {"Content-Type": "application/json", "Accept": "application/json", **(headers or {})}
        response = self.node.request("POST", path, json.dumps(body), headers)
        self.assertIn("result", response.json)
        return response

    def test_a2a_parts_become_the_payload(self):
        parts = [{"text": "one"}, {"data": {"size": 2}}, {"text": "two"}]
        message = {"messageId": "m1", "contextId": "talk", "role": "ROLE_USER", "parts": parts}
        task = self.rpc("/a2a/echo", "SendMessage", message=message).json["result"]["task"]
        output = self.wait_run(task["id"])["output"]
        history = [{"id": "m1", "role": "user", "text": "two", "data": {"size": 2}}]
        about = {"task": {"id": task["id"], "context_id": "talk", "history": history}}
        self.assertEqual(output["payload"], {"query": "one\ntwo", "size": 2, "a2a": about})
        self.assertEqual(output["headers"], {"x-asya-a2a-task-id": task["id"], "x-asya-a2a-context-id": "talk"})

    def test_mcp_arguments_are_the_payload(self):
        client = {"name": "test", "version": "1"}
        opened = self.rpc("/mcp", "initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        session = {"Mcp-Session-Id": opened.headers["Mcp-Session-Id"]}
        for arguments, payload in [({"size": 2},) * 2, ({"input": "text"},) * 2, ({"input": {"a": 1}},) * 2]:
            result = self.rpc("/mcp", "tools/call", session, name="echo", arguments=arguments).json["result"]
            self.assertEqual(result["structuredContent"]["payload"], payload)


class Teams(AccessCase):
    @with_mesh
    async def test_each_namespace_has_its_own_shared_files(self, admin):
        def diary(line: str) -> str:
            with open("/state/diary", "a") as file:
                file.write(line)
            return pathlib.Path("/state/diary").read_text()

        async with contextlib.AsyncExitStack() as stack:
            for team, fields in {"a": {"namespace": "a"}, "b": {"namespace": "b"}, "none": {}}.items():
                worker = AgentMesh(self.url, token=self.key("worker", **fields), state="shared", drain_timeout=1)
                for name in ("first", "second"):
                    worker.agent(f"{name}-{team}")(diary)
                await stack.enter_async_context(worker)
                self.assertEqual(await worker.call(f"first-{team}", team), team)
                self.assertEqual(await admin.call(f"second-{team}", "!"), f"{team}!")
        self.fetch(self.key("worker", namespace="b"), "GET", "/v1/agents/first-a/files/diary?shared=true", status=404)
