"""The files that Asya actors share, and their input from A2A and MCP. The SDK's tests cover the file calls."""

import json
import pathlib

from agent_support import AgentCase
from sdk_support import start_worker

HANDLERS = pathlib.Path(__file__).resolve().with_name("state_handlers.py")
FORMER = """
from pathlib import Path
from meshnode import AgentMesh

mesh = AgentMesh()

@mesh.agent
def keeper(payload: dict) -> None:
    Path("/state/old/kept").write_text("kept")
    Path("/state/old/count").write_text("1")
"""
LATER = """
from pathlib import Path

def keeper(payload):
    count = Path("/state/old/count")
    count.write_text(str(int(count.read_text()) + 1))
    found = {path.name: path.read_text() for path in Path("/state/old").iterdir()}
    Path("/state/old/kept").unlink(missing_ok=True)
    return found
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
        self.request("DELETE", "/v1/agents/put/sessions/ann", status=204)
        self.assertEqual(self.output("put", route("look", look="*.s"), session="ann"), {})
        self.assertEqual(self.output("put", route("look", look="*.s"), session="bob"), {"bob.s": "2"})

    def test_the_files_of_a_failed_run_go_with_its_session(self):
        self.ask("put", {"put": {"left": "1"}, "fail": True}, status="failed", session="failed")
        self.assertEqual(self.paths("put", "session=failed"), ["left"])
        self.request("DELETE", "/v1/agents/put/sessions/failed", status=204)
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

    def test_an_actor_finds_the_files_that_it_stored_before_it_shared_them(self):
        (self.mesh.folder / "former.py").write_text(FORMER)
        (self.mesh.folder / "later.py").write_text(LATER)
        former = start_worker(self.mesh, [self.node], "former.py")
        self.ask("keeper", {})
        self.node.wait_until("the files are stored", lambda: self.paths("keeper", "prefix=old/"))
        former.process.kill()
        former.process.wait()
        self.node.wait_until("the worker has left", lambda: self.get("/v1/agents/keeper")["workers"] == 0)
        start_worker(self.mesh, [self.node], "later.py:keeper")
        self.assertEqual(self.output("keeper", {}), {"count": "2", "kept": "kept"})
        self.assertEqual(self.output("keeper", {}), {"count": "3"})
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

    def rpc(self, path, method, **parameters):
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        response = self.node.request(
            "POST", path, json.dumps(body), {"Content-Type": "application/json", "Accept": "application/json"}
        )
        return response.json["result"]

    def test_a2a_parts_become_the_payload(self):
        parts = [{"text": "one"}, {"data": {"size": 2}}, {"text": "two"}]
        message = {"messageId": "m1", "contextId": "talk", "role": "ROLE_USER", "parts": parts}
        task = self.rpc("/a2a/echo", "SendMessage", message=message)["task"]
        output = self.wait_run(task["id"])["output"]
        history = [{"id": "m1", "role": "user", "text": "two", "data": {"size": 2}}]
        about = {"task": {"id": task["id"], "context_id": "talk", "history": history}}
        self.assertEqual(output["payload"], {"query": "one\ntwo", "size": 2, "a2a": about})
        self.assertEqual(output["headers"], {"x-asya-a2a-task-id": task["id"], "x-asya-a2a-context-id": "talk"})

    def test_mcp_arguments_are_the_payload(self):
        for arguments, payload in [({"size": 2},) * 2, ({"input": "text"},) * 2, ({"input": {"a": 1}}, {"a": 1})]:
            result = self.rpc("/mcp", "tools/call", name="echo", arguments=arguments)
            self.assertEqual(result["structuredContent"]["payload"], payload)
