"""The real Codex, with the guide's settings, on a served model whose engine answers from a script."""

import json
import os
import re
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path
from typing import Any

from scripted import Call, Request, Status
from scripted_serving import ScriptedServingCase, offered, thought
from service_mocks import Service, mcp
from support import ROOT

# isort: split
import real_model

VERSION = "0.173.0"
PATCH = '*** Begin Patch\n*** Add File: notes.txt\n+größer "so"\n*** End Patch\n'
SUMMARY = "SUMMARY: some files have been read."
# Without these, Codex would also contact its maker.
OFFLINE = [
    "check_for_update_on_startup=false",
    "analytics.enabled=false",
    "features.plugins=false",
    "features.apps=false",
]


def last(request: Request) -> str:
    return str(request.body["messages"][-1]["content"])


def is_compaction(request: Request) -> bool:
    return not offered(request)


class Codex(ScriptedServingCase):
    @classmethod
    def setUpClass(cls) -> None:
        python = real_model.python_with(f"codex-{VERSION}", f"openai-codex-cli-bin=={VERSION}")
        (cls.program,) = python.parent.parent.glob("lib/*/site-packages/codex_cli_bin/bin/codex")
        super().setUpClass()

    def setUp(self) -> None:
        super().setUp()
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.home / "project").mkdir()
        section = (ROOT / "docs/guides/models.md").read_text().partition("### Codex\n")[2]
        settings = re.search(r"(?s)```toml\n(.*?)```", section)[1]
        (self.home / "config.toml").write_text(settings.replace("http://127.0.0.1:7950", self.node.addresses["http"]))
        self.tickets = self.enterContext(Service(lambda request: mcp(request, {"find_ticket": {"type": "object"}})))
        # It passes nothing on, and shows whether Codex has tried to reach another host.
        self.proxy = self.enterContext(Service(lambda _: Status(403)))

    def tearDown(self) -> None:
        self.assertEqual([request.path for request in self.proxy.requests], [])

    def launch(self, command: str, *arguments: str, settings: tuple[str, ...] = ()) -> subprocess.Popen[str]:
        server = f'mcp_servers.tickets={{url="{self.tickets.url}/mcp",required=true}}'
        options = [word for each in (*OFFLINE, server, *settings) for word in ("-c", each)]
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "CODEX_HOME": str(self.home),
            "CODEX_MESH_KEY": self.client.api_key,
            "HTTP_PROXY": self.proxy.url,
            "HTTPS_PROXY": self.proxy.url,
            "NO_PROXY": f"127.0.0.1,{self.mesh.address}",
        }
        process = subprocess.Popen(
            [self.program, command, *options, *arguments],
            cwd=self.home / "project",
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.enterContext(process)
        self.addCleanup(process.kill)
        deadline = threading.Timer(300, process.kill)
        deadline.start()
        self.addCleanup(deadline.cancel)
        return process

    def codex(self, *arguments: str, settings: tuple[str, ...] = (), succeeds: bool = True) -> list[dict[str, Any]]:
        """The items and errors of one turn."""
        options = ["--json", "--skip-git-repo-check", "--sandbox", "danger-full-access"]
        process = self.launch("exec", *options, *arguments, settings=settings)
        output, _ = process.communicate()
        self.assertEqual(process.returncode == 0, succeeds, output[-3000:])
        events = [json.loads(line) for line in output.splitlines()]
        self.thread = events[0]["thread_id"]
        return [event.get("item", event) for event in events if event["type"] in ("item.completed", "error")]

    def compact(self) -> None:
        """Sends what the terminal interface sends for `/compact`."""
        process = self.launch("app-server")
        messages = map(json.loads, process.stdout)
        for method, parameters in [
            ("initialize", {"clientInfo": {"name": "test", "version": "1"}}),
            ("thread/resume", {"threadId": self.thread}),
            ("thread/compact/start", {"threadId": self.thread}),
        ]:
            print(json.dumps({"id": method, "method": method, "params": parameters}), file=process.stdin, flush=True)
            self.assertIn("result", next(each for each in messages if each.get("id") == method))
        end = next(each for each in messages if each.get("method") == "turn/completed")
        self.assertEqual(end["params"]["turn"]["status"], "completed", end)
        process.communicate()

    def texts(self, items: list[dict[str, Any]], kind: str) -> list[str]:
        return [item["text"] for item in items if item["type"] == kind]

    def assert_found_ticket(self) -> None:
        calls = [each.body["params"] for each in self.tickets.requests if each.body.get("method") == "tools/call"]
        self.assertEqual([(call["name"], call["arguments"]) for call in calls], [("find_ticket", {"id": 7})])

    def test_its_shell_and_mcp_tools_work_and_it_shows_reasoning(self) -> None:
        calls = [Call("exec_command", {"cmd": "echo $((6 * 7))"}), Call("mcp__tickets__find_ticket", {"id": 7})]
        engine = self.serve("small", [thought("Look first."), *calls], [thought("Enough."), "Fixed."])
        items = self.codex("Fix ticket 7.")
        self.assertEqual(self.texts(items, "reasoning"), ["Look first.", "Enough."])
        self.assertEqual(self.texts(items, "agent_message"), ["Fixed."])
        self.assertIn("42", engine.requests[1].contents("tool")[0])
        self.assertEqual(engine.requests[1].body["messages"][-3]["reasoning_content"], "Look first.")
        self.assertIn("multi_agent_v1__spawn_agent", offered(engine.requests[0]))
        self.assert_found_ticket()

    def test_it_patches_and_searches_for_tools_under_a_name_of_openai(self) -> None:
        calls = [Call("apply_patch", {"input": PATCH}), Call("tool_search", {"query": "find ticket"})]
        self.serve("small", calls, [Call("mcp__tickets__find_ticket", {"id": 7})], ["Fixed."], aliases=["gpt-5.5"])
        self.assertEqual(self.texts(self.codex("--model", "gpt-5.5", "Fix ticket 7."), "agent_message"), ["Fixed."])
        self.assertEqual((self.home / "project/notes.txt").read_text(), 'größer "so"\n')
        self.assert_found_ticket()

    def test_it_runs_code_and_a_sub_agent_with_additional_tools(self) -> None:
        script = "text(await tools.mcp__tickets__find_ticket({id: 7}));"
        spawn = Call(
            "collaboration__spawn_agent", {"task_name": "count", "message": "Count sheep.", "fork_turns": "none"}
        )

        def reply(request: Request) -> list[Any]:
            said = " ".join(map(str, request.contents("user")))
            if "Fix ticket" not in said:
                return ["Nine sheep." if "Count sheep." in said else "No task."]
            steps = [Call("exec", {"input": script}), spawn, Call("collaboration__wait_agent", {})]
            return ["Fixed." if "Nine sheep." in said else steps[min(len(request.contents("tool")), 2)]]

        self.serve("small", reply, aliases=["gpt-6-sol"])
        self.assertEqual(self.texts(self.codex("--model", "gpt-6-sol", "Fix ticket 7."), "agent_message"), ["Fixed."])
        self.assert_found_ticket()

    def reader(self, files: int, window: int) -> Any:
        """An engine that reads so many files of 2,000 tokens, and then answers."""
        numbers = iter(range(files))

        def reply(request: Request) -> list[Any]:
            if is_compaction(request):
                return [SUMMARY]
            number = next(numbers, None)
            return ["Read."] if number is None else [Call("exec_command", {"cmd": f"yes file-{number:02} | head -900"})]

        return self.serve("small", reply, window=window)

    def test_it_compacts_before_the_window_of_the_guide_is_full(self) -> None:
        engine = self.reader(files=12, window=32_768)
        self.assertEqual(self.texts(self.codex("Read the files."), "agent_message")[-1], "Read.")
        compactions = [index for index, request in enumerate(engine.requests) if is_compaction(request)]
        self.assertEqual((len(compactions), engine.refused), (1, []))
        self.assertIn(SUMMARY, last(engine.requests[compactions[0] + 1]))
        self.assertEqual(len(engine.requests), 14)

    def test_it_reports_an_overflow_and_goes_on_after_a_compaction(self) -> None:
        engine = self.reader(files=6, window=20_000)
        error = self.codex("Read the files.", succeeds=False)[-1]
        self.assertIn("context window", error["message"])
        self.assertEqual((len(engine.refused), any(map(is_compaction, engine.requests))), (1, False))
        self.compact()
        self.assertTrue(is_compaction(engine.requests[-1]))
        self.assertIn("file-04", engine.requests[-1].contents("tool")[-1])
        self.assertEqual(self.texts(self.codex("resume", "--last", "Go on."), "agent_message")[-1], "Read.")
        self.assertIn(SUMMARY, " ".join(engine.requests[-1].contents("user")))

    def test_it_outlasts_a_silent_engine(self) -> None:
        gate = threading.Event()
        timer = threading.Timer(30, gate.set)
        self.addCleanup(timer.cancel)
        engine = self.serve("small", lambda _: timer.start() or [gate, "Done."])
        settings = ("model_providers.mesh.stream_idle_timeout_ms=20000", "model_providers.mesh.stream_max_retries=0")
        self.assertEqual(self.texts(self.codex("Think.", settings=settings), "agent_message"), ["Done."])
        self.assertEqual(len(engine.requests), 1)


if __name__ == "__main__":
    unittest.main()
