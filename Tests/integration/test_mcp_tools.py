"""Agents as clients of MCP servers that are made with the official package."""

import socket
import subprocess
from pathlib import Path

from memory_support import MemoryCase
from service_mocks import Service
from support import wait_until

# isort: split
import real_model


class MCPTools(MemoryCase):
    @classmethod
    def setUpClass(cls):
        python = real_model.python_with("mcp-2.3.0", "mcp==2.3.0")
        cls.program = [str(python), str(Path(__file__).with_name("mcp_tool_server.py"))]
        super().setUpClass()

    def start_server(self, transport, port, *more):
        process = subprocess.Popen([*self.program, transport, str(port), *more], stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until("the MCP server listens", listens, 120, poll=0.2)
        return process

    def check_calls(self, agent):
        self.assertEqual(self.use(agent, "add", a=2, b=3), "5")
        add = self.tool_model.requests[0].body["tools"][0]["function"]
        self.assertEqual((add["description"], add["parameters"]["required"]), ("Adds two numbers.", ["a", "b"]))
        self.assertIn("/a: must be integer", self.use(agent, "add", a="two", b=3))
        self.assertEqual(self.use(agent, "primes"), "2\n3\n5")
        self.assertIn("Error: fail failed", self.use(agent, "fail"))

    def test_stdio_survives_a_server_that_dies_floods_or_hangs(self):
        entry = {"name": "tools", "type": "mcp_stdio", "command": [*self.program, "stdio"], "timeout": 120}
        agent = self.agent_with(entry)
        self.check_calls(agent)
        first = self.use(agent, "pid")
        self.assertEqual(self.use(agent, "pid"), first)
        self.assertIn("exited with status 3", self.use(agent, "die", session="s"))
        self.assertIn("more than 8 MiB", self.use(agent, "flood", session="s"))
        last = self.use(agent, "pid", session="s")
        self.assertIn("did not answer within", self.use(self.agent_with({**entry, "timeout": 3}), "hang"))
        wait_until("the hung server is killed", lambda: not Path("/proc", last).exists())
        self.assertNotIn(self.use(self.agent_with(entry), "pid"), [first, last])

    def test_http_and_sse_reconnect_after_a_restart(self):
        for transport, kind, path in [
            ("streamable-http", "mcp_http", "mcp"),
            ("json", "mcp_http", "mcp"),
            ("sse", "mcp_sse", "sse"),
        ]:
            with self.subTest(transport):
                port = real_model.free_port()
                server = self.start_server(transport, port)
                agent = self.agent_with({"name": "tools", "type": kind, "url": f"http://127.0.0.1:{port}/{path}"})
                self.check_calls(agent)
                self.assertIn("Error: the MCP server 'tools'", self.use(agent, "die", session="s"))
                server.wait()
                self.assertIn("connection refused", self.ask(agent, session="s", status="failed")["error"]["message"])
                server = self.start_server(transport, port)
                self.assertEqual(self.use(agent, "pid", session="s"), str(server.pid))
                self.assertIn("more than 8 MiB", self.use(agent, "flood"))

    def test_a_redirect_and_a_stream_that_is_resumed(self):
        port = real_model.free_port()
        self.start_server("resumable", port)
        agent = self.agent_with({"name": "tools", "type": "mcp_http", "url": f"http://127.0.0.1:{port}/mcp/"})
        self.assertEqual(self.use(agent, "pause"), "resumed")

    def test_oauth(self):
        def authorize(request):
            if request.method == "GET":
                return {"issuer": issuer.url, "token_endpoint": f"{issuer.url}/token"}
            return {"access_token": f"{request.body['resource']}|{request.body['scope']}", "token_type": "Bearer"}

        issuer, port = self.enterContext(Service(authorize)), real_model.free_port()
        self.start_server("oauth", port, issuer.url)
        entry = {"name": "tools", "type": "mcp_http", "url": f"http://127.0.0.1:{port}/mcp"}
        self.assertIn("oauth", self.ask(self.agent_with(entry), status="failed")["error"]["hint"])
        oauth = {"client_id": "mesh", "client_secret_env": "MODEL_KEY", "issuer": issuer.url}
        self.check_calls(self.agent_with({**entry, "oauth": oauth}))

    def test_selection_and_permissions(self):
        entry = {"name": "tools", "type": "mcp_stdio", "command": [*self.program, "stdio"], "timeout": 120}
        client = {"name": "add", "type": "client"}
        agent = self.agent_with({**entry, "tools": ["add", "die"]}, client, permissions={"denied_actions": ["die"]})
        self.assertEqual(self.use(agent, "tools_add", a=1, b=1), "2")
        offered = [tool["function"]["name"] for tool in self.tool_model.requests[0].body["tools"]]
        self.assertEqual(offered, ["tools_add", "add"])

    def test_a_program_that_is_missing_or_silent(self):
        for command, message in [(["no-such-program"], "cannot be started"), (["sleep", "600"], "did not answer")]:
            agent = self.agent_with({"name": "tools", "type": "mcp_stdio", "command": command, "timeout": 1})
            self.assertIn(message, self.ask(agent, status="failed")["error"]["message"])
