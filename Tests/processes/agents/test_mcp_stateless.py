"""Tools of MCP servers that speak only 2026-07-28, which has no `initialize`."""

import socket
import sys
import threading
import unittest
from typing import Any

import uvicorn

import stateless_mcp_server
from memory_support import MemoryCase
from scripted import Status
from service_mocks import Request, Service, mcp

DONE = {"resultType": "complete", "content": [{"type": "text", "text": "Done."}]}


class Stateless(MemoryCase):
    def stand_in(
        self,
        *results: Any,
        tools: dict[str, Any] | None = None,
        version: str = "2026-07-28",
        headers: dict[str, str] | None = None,
    ) -> str:
        """An agent whose server answers its calls with `results`. With `is_old`, it speaks 2025-11-25."""
        remaining, self.is_old = list(results), False

        def answer(request: Request) -> Any:
            if self.is_old:
                return mcp(request)
            envelope = {"jsonrpc": "2.0", "id": request.body.get("id")}
            if request.headers["Mcp-Method"] != request.body["method"]:
                return Status(400, envelope | {"error": {"code": -32020, "message": f"only {version}"}})
            listed = [{"name": name, "inputSchema": each} for name, each in (tools or {"look": {}}).items()]
            fixed = {"server/discover": {"supportedVersions": [version]}, "tools/list": {"tools": listed}}
            result = fixed.get(request.body["method"]) or remaining.pop(0)
            if isinstance(result, Status):
                return result
            return Status(200, envelope | {"result": {"resultType": "complete"} | result}, headers or {})

        self.service = self.enterContext(Service(answer))
        return self.agent_with({"name": "crm", "type": "mcp_http", "url": f"{self.service.url}/mcp"})

    def calls(self) -> list[dict[str, Any]]:
        return [each.body["params"] for each in self.service.requests if each.body["method"] == "tools/call"]

    def test_the_official_server_over_http_and_stdio(self) -> None:
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        server = uvicorn.Server(uvicorn.Config(stateless_mcp_server.http_app(), log_level="error", ws="none"))
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(setattr, server, "should_exit", True)
        for entry in (
            {"type": "mcp_http", "url": f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"},
            {"type": "mcp_stdio", "command": [sys.executable, stateless_mcp_server.__file__]},
        ):
            agent = self.agent_with({"name": "office", **entry})
            for region in ("west", "Zürich", " padded ", "two\r\nlines", "=?base64?literal?="):
                self.assertEqual(self.use(agent, "locate", region=region, floor=-7), f"<{region}> -7")
            self.assertEqual(self.use(agent, "locate", region="east"), "<east> 0")
            self.assertIn("fail failed", self.use(agent, "fail"))

    def test_a_call_continues_with_the_servers_state(self) -> None:
        waiting = {"resultType": "input_required", "requestState": "half"}
        self.assertEqual(self.use(self.stand_in(waiting, DONE), "look"), "Done.")
        self.assertEqual([each.get("requestState") for each in self.calls()], [None, "half"])
        self.assertIn("meshnode/idempotencyKey", self.calls()[1]["_meta"])

    def test_an_unfinished_call_is_no_result_and_is_not_repeated(self) -> None:
        asking = {"resultType": "input_required", "inputRequests": {"who": {"method": "elicitation/create"}}}
        agent = self.stand_in(asking, {"resultType": "task"}, Status(400, "no"))
        for cause in ("asks for input", "unknown result type 'task'", "HTTP 400"):
            self.assertIn(cause, self.use(agent, "look"))
        self.assertEqual(len(self.calls()), 3)

    def test_a_call_without_a_state_is_not_sent_again(self) -> None:
        agent = self.stand_in({"resultType": "input_required", "requestState": None}, DONE)
        self.assertIn("asks for input", self.use(agent, "look"))
        self.assertEqual(len(self.calls()), 1)

    def test_a_refused_continuation_may_have_had_an_effect_and_does_not_begin_again(self) -> None:
        waiting = {"resultType": "input_required", "requestState": "half"}
        agent = self.stand_in(waiting, Status(400, "the state has expired"), DONE, headers={"Mcp-Session-Id": "stray"})
        self.assertIn("may have taken effect", self.use(agent, "look"))
        self.assertEqual([each.get("requestState") for each in self.calls()], [None, "half"])

    def test_a_tool_with_an_invalid_header_is_left_out(self) -> None:
        def marked(name: str, kind: str = "string") -> dict[str, Any]:
            return {"type": kind, "x-mcp-header": name}

        properties = {
            "look": {"where": {"type": "object", "properties": {"open": marked("Open", "boolean")}}},
            "spaced": {"a": marked("A B")},
            "twice": {"a": marked("Same"), "b": marked("same")},
            "number": {"a": marked("A", "number")},
            "listed": {"a": {"type": "array", "items": marked("A")}},
        }
        agent = self.stand_in(DONE, tools={name: {"properties": each} for name, each in properties.items()})
        run = self.ask(agent, '["look", {"where": {"open": true}}]')
        self.assertEqual([each["function"]["name"] for each in self.tool_model.requests[0].body["tools"]], ["look"])
        self.assertEqual(self.service.requests[-1].headers["Mcp-Param-Open"], "true")
        self.assertIn("invalid x-mcp-header in its tool 'twice'", str(run))

    def test_a_server_may_drop_the_older_revisions_between_calls(self) -> None:
        agent = self.stand_in(DONE)
        self.is_old = True
        self.assertEqual(self.use(agent, "look"), '["look", {}]')
        self.is_old = False
        self.assertEqual(self.use(agent, "look"), "Done.")

    def test_a_server_without_a_common_revision_fails_with_its_own_words(self) -> None:
        error = self.ask(self.stand_in(version="2030-01-01"), status="failed")["error"]
        self.assertIn("only 2030-01-01", error["message"])


if __name__ == "__main__":
    unittest.main()
