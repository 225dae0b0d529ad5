"""The sandbox: what it stops, its files, the tools that choose it, and nodes that have none."""

import base64
import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from access_support import AccessCase
from agent_support import webhook_tool
from sandbox_support import RUN_CODE, Promises, SandboxCase, obey, processes_with, python, rounds, shell, sleeper
from support import wait_until

PNG = b"\x89PNG\r\n\x1a\n" + bytes(20)
# Its one tool runs a shell command.
MCP_SERVER = """
import json, subprocess, sys
for message in map(json.loads, sys.stdin):
    result = {"protocolVersion": "2025-06-18", "tools": [{"name": "sh", "inputSchema": {"type": "object"}}]}
    if message["method"] == "tools/call":
        result = {"content": [{"type": "text", "text": subprocess.getoutput(message["params"]["arguments"]["code"])}]}
    if "id" in message:
        print(json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": result}), flush=True)
"""
SERVER = {"name": "server", "type": "mcp_stdio", "command": ["python3", "-c", MCP_SERVER], "sandbox": True}


def program(script, **fields):
    return {"name": "program", "type": "exec", "command": ["sh", "-c", script], "sandbox": True, **fields}


def attached(name, data):
    return {"name": name, "data": base64.b64encode(data).decode()}


class Sandbox(Promises, SandboxCase):
    def public_directory(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        directory.chmod(0o755)
        return directory

    def test_files_last_in_a_session_and_no_further(self):
        agent = self.coder()
        files = [attached("../in.csv", b"a,b\n"), attached("twice", b"1"), attached("twice", b"2")]
        self.results(agent, session="one", files=files)
        change = shell("cat *twice; rm twice; seq 9000 >long; mkdir d; touch d/empty")
        self.assertEqual(self.results(agent, change, session="one"), ["21\n[written: d/empty, long]"])
        look = shell("find . -type f | sort; cat .._in.csv; tail -1 long")
        (said,) = self.results(agent, look, session="one")
        self.assertEqual(said.split(), ["./.._in.csv", "./2-twice", "./d/empty", "./long", "a,b", "9000"])
        self.assertEqual(self.node.request("GET", f"/v1/agents/{agent}/files/2-twice?session=one").body, b"2")

        self.assertEqual(self.results(agent, shell("echo 1 >a"), shell("ls"))[1], "a")
        for fields in {}, {"session": "two"}:
            self.assertEqual(self.results(agent, shell("ls -A"), **fields), ["[no output]"])

    def test_the_caller_gets_the_files_and_the_model_only_the_images(self):
        model = self.model(obey)
        code = f"open('plot.png', 'wb').write({PNG!r}); open('table.csv', 'w').write('unread'.upper()); 1 / 0"
        run = self.ask(self.agent(model, tools=[RUN_CODE]), rounds(python(code)), files=[attached("a.bin", b"\0\1")])
        self.assertRegex(run["output"], r"ZeroDivisionError.*\[exit status 1\].*\[written: plot.png, table.csv\]")
        self.assertEqual([file["media_type"] for file in run["files"][1:]], ["image/png", "text/csv"])
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/2").body, b"UNREAD")
        sent = json.dumps(model.requests[-1].body)
        self.assertIn(base64.b64encode(PNG).decode(), sent)
        self.assertNotIn("UNREAD", sent)

    def test_a_program_gets_the_input_as_the_guardrails_leave_it(self):
        agent = self.coder(guardrails={"input": [{"type": "pii_detection", "action": "redact"}]})
        (said,) = self.results(agent, shell("cat a.txt"), files=[attached("a.txt", b"write to ann@example.com")])
        self.assertIn("write to", said)
        self.assertNotIn("ann@", said)

    def test_errors_can_be_written_to_a_path(self):
        agent = self.coder(RUN_CODE, program("echo out; echo why >/dev/stderr; false"))
        code = shell("echo 1; echo 2 >/dev/stderr; echo 3 >&2; echo 4 | tee /dev/stderr >/dev/null")
        printed, failed = self.results(agent, code, ["program", {}])
        self.assertEqual(printed, "1\n2\n3\n4")
        self.assertRegex(failed, "in its sandbox: why")

    def test_parallel_calls_lose_no_change(self):
        appends = tuple(shell(f"echo {number} >>log") for number in range(4))
        self.assertEqual(self.results(self.coder(), appends, shell("cat log"))[-1], "0\n1\n2\n3")

    def test_a_node_runs_eight_at_once(self):
        command, word = sleeper()
        agent = self.coder({**RUN_CODE, "timeout": 600})
        runs = [self.start(agent, rounds(shell(f"exec {command}"))) for _ in range(9)]

        def kinds():
            return sorted([step["kind"] for step in self.get(f"/v1/runs/{run}")["steps"]] for run in runs)

        wait_until("one call waits", lambda: kinds() == [["model", "tool"]] * 8 + [["model", "tool", "queue"]])
        wait_until("eight programs run", lambda: len(processes_with(word)) >= 8)
        first = set(processes_with(word))
        self.assertEqual(len(first), 8)
        os.kill(min(first), 9)
        wait_until("the ninth runs", lambda: set(processes_with(word)) - first)
        for run in runs:
            self.node.request("POST", f"/v1/runs/{run}/cancel")
        wait_until("all have ended", lambda: not processes_with(word))

    def test_erasing_a_user_removes_the_files(self):
        agent = self.coder()
        run = self.ask(agent, rounds(shell("seq 9000 >private")), session="hers", user="ann")
        paths = f"/v1/agents/{agent}/files/private?session=hers", f"/v1/runs/{run['id']}/files/0"
        self.assertEqual([self.node.request("GET", path).status for path in paths], [200, 200])

        def is_erased():
            self.node.request("DELETE", "/v1/users/ann")
            return [self.node.request("GET", path).status for path in paths] == [404, 404]

        wait_until("the files are gone", is_erased, poll=0.5)

    def test_an_exec_tool_has_the_files_and_only_its_own_variables(self):
        tool = program('cat; cat a; echo "$MODE $MODEL_KEY ${MESHNODE_IDEMPOTENCY_KEY:+key}"; echo 2 >b')
        agent = self.coder(RUN_CODE, {**tool, "environment": {"MODE": "on"}}, program("echo no >&2; false", name="bad"))
        said = self.results(agent, shell("echo 1 >a"), ["program", {"x": 1}], shell("cat b"), ["bad", {}])
        self.assertEqual(said[1:3], ['{"x":1}\n1\non  key', "2"])
        self.assertRegex(said[3], "exited with status 1.*: no")

    def test_an_mcp_server_is_confined_and_serves_one_agent(self):
        look = ["sh", {"code": f'ls -A; ls -d {self.node.data} 2>/dev/null; echo "[$MODEL_KEY]"; touch mine'}]
        first, second = self.coder(SERVER), self.coder(SERVER)
        self.assertEqual(self.results(first, look, look), ["[]", "mine\n[]"])
        self.assertEqual(self.results(second, look), ["[]"])
        fill = ["sh", {"code": "head -c 40M /dev/zero >/tmp/a; sleep 25"}]
        self.assertIn("limit of 32 MiB", self.result(fill, {**SERVER, "sandbox": {"memory": "32MiB"}}))

    def test_the_nodes_files_are_hidden_below_a_path_that_it_may_read(self):
        top = self.public_directory()
        (top / "definitions").mkdir()
        for name in "tool.txt", "model.key", "definitions/notes.txt":
            (top / name).write_text(f"content-of-{name}\n")
        node = self.mesh.node("inside", "--definitions", str(top / "definitions"))
        node.data = top / "data"
        self.node, self.nodes = node.start(), [node]
        self.addCleanup(node.kill)
        # A new node renames a file just after its start, and chmod fails on one that has vanished.
        wait_until("all is readable", lambda: subprocess.run(["chmod", "-R", "a+rX", top], check=False).returncode == 0)
        (top / "link").symlink_to(top / "model.key")
        script = "cat tool.txt; wc -c <model.key; find data definitions -mindepth 1; touch x || echo read-only"
        tools = program(script, directory=str(top)), program("ls", name="data", sandbox={"read": [str(node.data)]})
        agent = self.coder(*tools, primary={"api_key_file": str(top / "link")})
        shown, refused = self.results(agent, ["program", {}], ["data", {}])
        self.assertEqual(shown, "content-of-tool.txt\nread-only")
        self.assertRegex(refused, "belongs to the node.*move the tool's files")

    def test_mistakes_are_named(self):
        for tool, word in [
            (program("", sandbox={"memory": "lots"}), "32MiB"),
            (program("", sandbox={"network": True}), "network"),
            (program("", sandbox="yes please"), "sandbox"),
            (program("", sandbox={"read": ["/"]}), "other than /"),
            (program("", inherit=["HOME"]), "inherit"),
            ({**RUN_CODE, "config": {"processes": 0}}, "processes"),
            ({"name": "t", "type": "client", "sandbox": True}, "sandbox"),
        ]:
            response = self.node.request("POST", "/v1/definitions", self.definition("bad", self.model(), tools=[tool]))
            self.assertEqual(response.status, 400, tool)
            self.assertIn(word, response.body.decode())
        self.request("POST", "/v1/tools/execute", {"tool_name": "run_code", "arguments": {"code": ""}}, status=404)


class Teams(SandboxCase, AccessCase):
    def test_a_team_runs_programs_only_in_the_sandbox(self):
        key, model = self.key("admin", namespace="red"), self.model(obey)
        for tool in [
            program("", sandbox=False),
            {**SERVER, "sandbox": None},
            program("", directory="/etc"),
            program("", sandbox={"read": ["/etc"]}),
            program("", environment={"KEY": "${HOME}"}),
            {**RUN_CODE, "config": {"read": ["/etc"]}},
            {**RUN_CODE, "config": {"image": "registry.example.com/ci:7"}},
            {**RUN_CODE, "config": {"shared_memory": True}},
            {**RUN_CODE, "config": {"memory": "1TiB"}},
        ]:
            self.apply_as(key, "Agent", "coder", self.agent_spec(model, tools=[tool]), status=403)
        tools = [RUN_CODE, program("echo $A; hostname", environment={"A": "b"}), SERVER]
        self.apply_as(key, "Agent", "coder", self.agent_spec(model, tools=tools))
        run = self.run_as(key, "coder", rounds(python("print(6 * 7)"), ["program", {}], ["sh", {"code": "hostname"}]))
        self.assertEqual(json.loads(run["output"]), ["42", "b\nsandbox", "sandbox"])

    def test_one_team_cannot_hold_all_sandboxes_and_a_waiting_call_says_why(self):
        keys = {team: self.key("admin", namespace=team) for team in ("sales", "legal", "audit")}
        spec = self.agent_spec(self.model(obey), tools=[{**RUN_CODE, "timeout": 600}])
        for team, key in keys.items():
            self.apply_as(key, "Agent", team, spec)
        command, word = sleeper()

        def start(team, code):
            return self.run_as(keys[team], team, rounds(shell(code)), 202, {"Prefer": "respond-async"})["id"]

        def wait_for_reason(run, reason):
            wait_until(f"it waits: {reason}", lambda: reason in (self.get(f"/v1/runs/{run}")["waiting_for"] or ""))

        held = [start("sales", f"exec {command}") for _ in range(8)]
        wait_until("eight programs run", lambda: len(processes_with(word)) == 8)
        ninth = start("sales", "echo ninth")
        wait_for_reason(ninth, "all 8 sandboxes that the namespace sales may use on this node are busy")
        self.assertEqual(self.wait_run(start("legal", "echo 42"))["output"], '["42"]')

        held += [start("legal", f"exec {command}") for _ in range(4)]
        wait_until("twelve programs run", lambda: len(processes_with(word)) == 12)
        given_up, last = (start("audit", "echo last") for _ in range(2))
        for run in given_up, last:
            wait_for_reason(run, "all 12 sandboxes of this node are busy")
        self.cancel(given_up)
        self.wait_run(given_up, "canceled")
        self.cancel(held.pop())
        self.assertEqual(self.wait_run(last)["output"], '["last"]')
        wait_for_reason(ninth, "the namespace sales")
        for run in held:
            self.cancel(run)
        self.assertEqual(self.wait_run(ninth)["output"], '["ninth"]')
        wait_until("all have ended", lambda: not processes_with(word))


class Faults(SandboxCase):
    def test_a_killed_node_keeps_the_files_of_recorded_steps_once(self):
        command, word = sleeper()
        gate = self.gate()
        hook = self.webhook([gate, "go"])
        agent = self.coder({**RUN_CODE, "timeout": 600}, webhook_tool(hook))
        self.results(agent, shell("echo earlier >log; echo x >gone"), session="s")
        parallel = shell("echo both >>log"), shell("echo both >>log; rm gone")
        calls = parallel, shell(f"echo repeated >>log; {command} || true"), ["lookup", {"order": 1}]
        run = self.start(agent, rounds(*calls), session="s")

        # First in the middle of a program, and then after the last one.
        wait_until("the program runs", lambda: processes_with(word))
        self.node.kill()
        wait_until("the program ends with its node", lambda: not processes_with(word))
        self.node.start()
        os.kill(wait_until("it runs again", lambda: processes_with(word))[0], 9)
        hook.wait_requests(1)
        self.node.kill()
        gate.set()
        self.node.start()
        self.wait_run(run)
        (said,) = self.results(agent, shell("ls; cat log"), session="s")
        self.assertEqual(said.split(), ["log", "earlier", "both", "both", "repeated"])

    def test_a_node_without_it_refuses_and_its_runs_go_to_another(self):
        ran = self.mesh.folder / "ran"
        empty = self.mesh.folder / "empty"
        empty.mkdir()
        node = self.mesh.create("bare", environment={"PATH": str(empty)})
        self.addCleanup(node.kill)
        self.node, self.nodes = node, [node]
        agent = self.coder(RUN_CODE, program(f"{shutil.which('touch')} {ran}"))
        for said in self.results(agent, python(f"open({str(ran)!r}, 'w')"), ["program", {}]):
            self.assertRegex(said, "sandbox does not work on this node.*bubblewrap is not installed")
        failed = self.ask(self.coder(SERVER), rounds(), status="failed")
        self.assertIn("bubblewrap is not installed", failed["error"]["message"])
        self.assertFalse(ran.exists())
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "sandbox")
        self.assertEqual(finding["severity"], "warning")
        self.assertIn("no bwrap in the daemon's PATH", finding["what"])

        self.addCleanup(self.mesh.join("able", seed=node).kill)
        wait_until("a run is confined", lambda: self.results(agent, shell("hostname")) == ["sandbox"], poll=0.5)


if __name__ == "__main__":
    unittest.main()
