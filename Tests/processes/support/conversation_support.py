"""Sessions with the same agent in YAML, Python and TypeScript, and a scripted model that has a context window."""

import functools
import json
import os
import shutil
import subprocess
import unittest
from pathlib import Path

from access_support import AccessCase
from agent_support import NUMBERS
from scripted import Call, ModelHandler, ScriptedServer, Status, WebhookHandler
from sdk_support import sockets, spawn_python
from support import MARK, ROOT, Spawned, wait_until
from typescript_support import NODE

HERE = Path(__file__).parent
# CI must test TypeScript.
WORKERS = ("python", "typescript") if NODE.exists() or os.environ.get("CI") else ("python",)
KINDS = ("yaml", *WORKERS)
BROKEN = Status(400, {"error": {"message": "as planned"}})
OVERFLOW = Status(400, {"error": {"code": "context_length_exceeded", "message": "The context is too long."}})
SCHEMA = {"order": {"type": "integer", "required": True}, "note": {"type": "string"}}


def pay(order):
    return Call("pay", {"order": order})


def look(order, **more):
    return Call("look", {"order": order, **more})


def page(order, size=2000):
    """A text with a code in the middle, where no list of calls shows it."""
    filler = "lorem ipsum " * (size // 24)
    return f"page {order}: {filler}the code of {order} is K{order * 7919}Z {filler}"


def tokens(headers):
    return int(headers["Content-Length"]) // 4


def text_of(request):
    return json.dumps(request.body["messages"])


def tool_names(request):
    return [tool["function"]["name"] for tool in request.body.get("tools", [])]


def calls_in(messages):
    """The name, the order and the result of each call, in a request or in a session."""
    results = {each["tool_call_id"]: each["content"] for each in messages if each["role"] == "tool"}
    calls = [(call["id"], call.get("function", call)) for each in messages for call in each.get("tool_calls") or []]
    return [(call["name"], json.loads(call["arguments"]).get("order"), results[id]) for id, call in calls]


def flaw_of(messages):
    """Why a provider would refuse these messages."""
    used, unanswered = set(), set()
    for message in messages:
        if message["role"] == "tool":
            if message["tool_call_id"] not in unanswered:
                return f"the result {message['tool_call_id']} follows no call"
            unanswered.remove(message["tool_call_id"])
            continue
        if unanswered:
            break
        ids = [call["id"] for call in message.get("tool_calls") or []]
        if not ids and not message["content"]:
            return f"a message of the {message['role']} is empty"
        unanswered = set(ids)
        if len(unanswered - used) < len(ids):
            return f"one of the ids {ids} is repeated"
        used |= unanswered
    if unanswered:
        return f"the calls {unanswered} have no results"
    return "the last message is the assistant's" if messages[-1]["role"] == "assistant" else None


def for_each(kinds):
    """Runs a test with each of these kinds of agents."""

    def decorate(test):
        @functools.wraps(test)
        def run(self):
            for kind in kinds:
                with self.subTest(kind):
                    test(self, kind)

        return run

    return decorate


class CountingHandler(ModelHandler):
    """Reports a token for four bytes of the request."""

    def send_event(self, data):
        if data.startswith(b'{"choices": [], "usage"'):
            usage = {"prompt_tokens": tokens(self.headers), "completion_tokens": 7}
            data = json.dumps({"choices": [], "usage": usage}).encode()
        super().send_event(data)


class StrictModel(ScriptedServer):
    """Refuses what a provider would refuse. The script and `requests` are only for the turns that it accepts."""

    def __init__(self, replies, window=None):
        self.window, self.overflow = window, OVERFLOW
        self.summarize = lambda request: [f"summary-{len(self.summaries)}"]
        self.received, self.refused, self.summaries, self.flaws = [], [], [], []
        super().__init__(CountingHandler, replies)

    def reply_to(self, request):
        self.received.append(request)
        if flaw := flaw_of(request.body["messages"]):
            self.flaws.append(flaw)
            return [Status(400, {"error": {"message": flaw}})]
        if self.window and tokens(request.headers) > self.window:
            self.refused.append(request)
            return [self.overflow]
        if request.body["messages"][0]["content"].startswith("Summarize"):
            self.summaries.append(request)
            return self.summarize(request)
        return super().reply_to(request)

    def will(self, *replies):
        """Replaces the rest of the script."""
        with self.lock:
            self.replies = [None] * len(self.requests) + list(replies)


class Talk:
    """A session with its own model. A tool answers with its name and the order, unless `results` has that order."""

    def __init__(self, case, agent, session, model):
        self.case, self.agent, self.session, self.model = case, agent, session, model
        self.path = f"/v1/agents/{agent}/sessions/{session}"
        self.results = {}
        self.executed = []
        """The name and the order of each call that has reached a tool."""

    def execute(self, tool, arguments):
        self.executed.append((tool, order := arguments["order"]))
        return self.results.get(order, [f"{tool}-{order}"])

    def hold(self, order):
        """The call with this order takes effect, and answers when the gate is set."""
        self.results[order] = [gate := self.case.gate(), f"late-{order}"]
        return gate

    def wait_executed(self, tool, order):
        wait_until(f"{tool} has got {order}", lambda: (tool, order) in self.executed)

    def ask(self, text="hello", status="completed", **fields):
        return self.case.ask(self.agent, text, status, session=self.session, **fields)

    def start(self, text="hello", **fields):
        return self.case.start(self.agent, text, session=self.session, **fields)

    def next_request(self, text="next", **fields):
        """What the model gets in a further turn."""
        self.model.will(["fine"])
        self.ask(text, **fields)
        return self.model.requests[-1]

    def known_calls(self):
        return calls_in(self.next_request().body["messages"])

    def messages(self):
        return self.case.get(self.path)["messages"]

    def said(self, role):
        return [each["content"] for each in self.messages() if each["role"] == role and each["content"]]

    def rewind(self, text, status=200):
        before = next(each["id"] for each in self.messages() if each["content"] == text)
        return self.case.request("POST", f"{self.path}/rewind", {"before": before}, status=status)


def start_worker(mesh, nodes, kind, tools_url):
    """Starts the worker of talking_agents.py or talking_agents.ts."""
    environment = {"MESHNODE_NODE": sockets(nodes), "TOOLS_URL": tools_url}
    if kind == "python":
        return spawn_python(mesh, "-m", "meshnode", "worker", HERE / "talking_agents.py", **environment)
    return spawn_typescript(mesh, HERE / "talking_agents.ts", **environment)


def spawn_typescript(mesh, source, **environment):
    # Node strips no types below node_modules, but follows a link out of it.
    project = mesh.folder / f"project.{len(mesh.spawned)}"
    (project / "node_modules").mkdir(parents=True)
    (project / "node_modules/meshnode").symlink_to(ROOT / "cluster/sdk/typescript")
    (project / "package.json").write_text(json.dumps({"type": "module"}))
    command = [NODE, shutil.copy(source, project)]
    environment = {**os.environ, MARK: str(mesh.folder), **environment}
    with (output := project / "output").open("wb") as file:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=environment)
    mesh.spawned.append(Spawned(process, output))
    return mesh.spawned[-1]


class Talking:
    """For an AgentCase: `talk` begins sessions, whose tools are one webhook."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.talks, cls.workers = {}, {}

        def execute(request):
            _, session, tool = request.path.split("/")
            return cls.talks[session].execute(tool, request.body)

        cls.tools = ScriptedServer(WebhookHandler, [execute])
        cls.addClassCleanup(cls.tools.close)

    def need_worker(self, kind, nodes=None):
        if kind == "yaml" or (kind in self.workers and self.workers[kind].process.poll() is None):
            return
        worker = self.workers[kind] = start_worker(self.mesh, nodes or self.nodes, kind, self.tools.url)
        wait_until("the worker is attached", lambda: "serving" in worker.text() or worker.process.poll() is not None)
        self.assertIsNone(worker.process.poll(), worker.text())

    def kill_worker(self, kind):
        self.workers[kind].process.kill()
        self.workers[kind].process.wait()

    def talk(self, kind, *replies, window=None, **spec):
        """`kind` is `yaml`, or an agent of a worker, which takes only the model from `spec`."""
        self.need_worker(kind.partition("_")[0])
        name, model = f"talk{next(NUMBERS)}", StrictModel(replies, window)
        self.addCleanup(lambda: self.assertEqual(model.flaws, []))
        self.addCleanup(model.close)
        options = {"pay": {"once": True}, "look": {}, "risky": {"requires_approval": True}}
        common = {"type": "webhook", "description": "A tool.", "parameters": SCHEMA, "timeout": 300}
        tools = [
            {"name": tool, "url": f"{self.tools.url}/{name}/{tool}", **common, **options[tool]} for tool in options
        ]
        self.agent(model, name, **{"tools": tools, "orchestration": {"max_iterations": 1000}, **spec})
        self.talks[name] = Talk(self, name if kind == "yaml" else kind, name, model)
        return self.talks[name]

    def retry(self, run, status=202, **body):
        return self.request("POST", f"/v1/runs/{run}/retry", body, status=status).get("id")


class TalkCase(Talking, AccessCase):
    """The classes of a file share one node, which also takes API keys, and its workers."""

    @classmethod
    def setUpClass(cls):
        if not hasattr(TalkCase, "mesh"):
            unittest.addModuleCleanup(delattr, TalkCase, "mesh")
            unittest.addModuleCleanup(TalkCase.doClassCleanups)
            super(TalkCase, TalkCase).setUpClass()
