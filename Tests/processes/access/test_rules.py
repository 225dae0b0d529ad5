"""Approvers, guardrails, namespaces and erasure hold in every way to start and to read a run."""

import asyncio
import hmac
import json
import pathlib
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import aiohttp

from access_support import AccessCase
from agent_support import NUMBERS, agent_tool, webhook_tool
from scripted import Call, ModelHandler, ScriptedServer, Status, echo
from sdk_support import spawn_python
from serving_support import ENGINE
from slack_stand_in import BOT_TOKEN, MENTION, SIGNING_SECRET, Slack, buttons
from support import PATIENCE, wait_until

HIDDEN = "boss@example.com"
EMPTY_ARCHIVE = bytes(1024)
WORKSPACE = {"name": "workspace", "type": "builtin"}
ASYNC = {"Prefer": "respond-async"}
PII = {"output": [{"type": "pii_detection"}]}
# The routes that change nothing, or only the runs and the data of programs.
TRAFFIC = ("/a2a/", "/agui/", "/mcp", "/v1/login/", "/v1/chat/", "/v1/embeddings", "/v1/responses", "/v1/channels/")
TRAFFIC += ("/v1/subjects/", "/v1/cases", "/v1/rag/query", "/v1/runs/{id}/", "/v1/workflows/runs/")
TRAFFIC += ("/v1/workflows/{name}/run", "/v1/completions", "/v1/tokens", "/v1/rerank", "/v1/audio/", "/v1/messages")
TRAFFIC += tuple(f"/v1/agents/{{name}}/{end}" for end in ("run", "batch", "evaluate", "channels/", "check"))


def document(kind, name, spec):
    return {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def exchange(url, key, message, awaited):
    """Sends a message on a WebSocket. Returns whether one of the awaited type comes before the node closes it."""

    async def main():
        async with (
            aiohttp.ClientSession(headers={"Authorization": f"Bearer {key}"}) as http,
            http.ws_connect(url) as socket,
        ):
            await socket.send_json(message)
            async for frame in socket:
                if frame.json()["type"] == awaited:
                    return True
        return False

    return asyncio.run(asyncio.wait_for(main(), PATIENCE))


def front_reply(request):
    """Asks a colleague, gets an error from a tool, pays, and repeats what they have said."""
    results = request.contents("tool")
    if not results:
        return [Call("delegate", {"query": f"Is it {HIDDEN}?"}), Call("lookup", {"order": 1})]
    return [Call("pay", {"order": 7})] if len(results) == 2 else [" ".join(results)]


def finder_reply(request):
    """Also writes the address into a file, if it has a workspace."""
    writes = request.body.get("tools") and not request.contents("tool")
    return [Call("write", {"path": "found", "content": HIDDEN})] if writes else [f"It is {HIDDEN}"]


class Matrix(AccessCase):
    """The team legal shares an agent that hides addresses and pays only with its cfo's approval. Sales calls it."""

    @classmethod
    def flags(cls):
        return ["--push-host", "127.0.0.1"]

    def setUp(self):
        number = next(NUMBERS)
        self.front, self.finder, self.team = f"front{number}", f"finder{number}", f"sales{number}"
        self.sales, self.legal = self.key("admin", namespace=self.team), self.key("admin", namespace="legal")
        self.cfo = self.key("approver", namespace="legal")
        self.bank, self.receiver = self.webhook(["paid"]), self.webhook([""])
        tools = [
            agent_tool(self.finder),
            webhook_tool(self.webhook([Status(400, f"ask {HIDDEN}")])),
            webhook_tool(self.bank, "pay", approvers=[self.name_of(self.cfo)]),
        ]
        self.apply_as(self.legal, "Agent", self.finder, self.agent_spec(self.model(finder_reply)))
        self.front_model = self.model(front_reply)
        self.spec = self.agent_spec(self.front_model, tools=tools, guardrails=PII, memory={"episodic": {}})
        self.apply_as(self.legal, "Agent", self.front, self.spec)
        self.pages, self.worker = {}, None
        self.share(self.front)
        self.pool = self.enterContext(ThreadPoolExecutor(4))

    def share(self, agent):
        self.apply_as(None, "Share", agent, {"agents": [agent], "with": [self.team]})

    def post(self, path, body, status=None, **options):
        return self.fetch(self.sales, "POST", path, body, status, **options)

    def flow(self, key, steps, **spec):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(key, "Flow", name, {"flow": steps, **spec})
        return name

    def answer(self, key, run, status=200):
        return self.fetch(key, "POST", f"/v1/runs/{run}/resume", {"input": True}, status).json

    def listed(self, query, key=None):
        path = f"/v1/runs?limit=500&{query}"
        return (self.fetch(key, "GET", path).json if key else self.get(path))["runs"]

    # The ways to start a run. Each has a user of its own, whose name is also the input.

    def by_workspace(self, user):
        """It comes first, so the agents have files in the other ways too."""
        self.apply_as(self.legal, "Agent", self.finder, self.agent_spec(self.model(finder_reply), tools=[WORKSPACE]))
        self.apply_as(self.legal, "Agent", self.front, {**self.spec, "tools": [*self.spec["tools"], WORKSPACE]})
        self.fetch(self.sales, "PUT", f"/v1/agents/{self.front}/sessions/{user}/workspace", EMPTY_ARCHIVE)
        self.by_api(user)

    def by_api(self, user, agent=None):
        body = {"input": user, "user": user, "session": user, "webhook": self.receiver.url}
        run = self.post(f"/v1/agents/{agent or self.front}/run", body, 200).json["id"]
        wait_until("the webhook has it", lambda: any(each.body["id"] == run for each in self.receiver.requests))
        return run

    def by_socket(self, user):
        # The run would be canceled with its socket.
        self.pool.submit(
            exchange, f"{self.url}/v1/ws/agent/{self.front}?user={user}", self.sales, {"query": user}, "done"
        )

    def by_openai(self, user):
        self.post("/v1/chat/completions", {"model": self.front, "user": user, "messages": self.said(user)})

    def by_responses(self, user):
        self.post("/v1/responses", {"model": self.front, "user": user, "input": user})

    def by_agui(self, user):
        body = {"threadId": user, "runId": user, "messages": self.said(user), "forwardedProps": {"user": user}}
        self.post(f"/agui/{self.front}", body, 200)

    def by_a2a(self, user):
        message = {"messageId": user, "role": "ROLE_USER", "parts": [{"text": user}]}
        body = {"message": {**message, "metadata": {"meshnode/user": user}}}
        self.post(f"/a2a/{self.front}/message:send", body, 200, headers={"A2A-Version": "1.0"})

    def by_mcp(self, user):
        def rpc(method, headers, **parameters):
            body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
            headers = {"Content-Type": "application/json", "Accept": "application/json", **headers}
            return self.post("/mcp", body, 200, headers=headers)

        client = {"name": "test", "version": "1"}
        opened = rpc("initialize", {}, protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        session = {"Mcp-Session-Id": opened.headers["Mcp-Session-Id"]}
        rpc("tools/call", session, name=self.front, arguments={"input": user}, _meta={"meshnode/user": user})

    def by_parent(self, user):
        self.by_api(user, self.flow(self.sales, [self.front]))

    def by_draft(self, user):
        text = json.dumps(document("Flow", user, {"flow": [self.front]}))
        self.post(f"/v1/drafts/{user}/run", {"definition": text, "input": user, "user": user}, 200)

    def by_schedule(self, user):
        self.apply_as(self.sales, "Schedule", user, {"agent": self.front, "input": user, "user": user, "every": "300d"})
        self.post(f"/v1/schedules/{user}/run", None, 200)

    def by_batch(self, user):
        lines = json.dumps({"user": user}) + "\n" + json.dumps({"input": user})
        self.fetch(self.sales, "POST", f"/v1/agents/{self.front}/batch", lines.encode(), 202)

    def by_retry(self, user):
        run = self.by_api(user)
        self.post(f"/v1/runs/{run}/cancel", None, 200)
        self.post(f"/v1/runs/{run}/retry", {}, 202)

    def by_fork(self, user):
        run = self.by_api(user)
        self.post(f"/v1/runs/{run}/cancel", None, 200)
        self.post(f"/v1/runs/{run}/retry", {"from": "model#1"}, 202)

    def by_browser(self, user):
        page = self.post("/v1/tokens", {"agent": self.front, "session": user, "user": user}, 200).json["token"]
        self.answer(page, self.run_as(page, self.front, user)["id"], 403)
        self.pages[user] = page

    def by_channel(self, user):
        self.fetch(self.sales, "PUT", "/v1/secrets/hook", {"value": SIGNING_SECRET, "hosts": []})
        rules = {"user": "{{ event.by }}", "session": "{{ event.by }}"}
        channel = {"type": "webhook", "config": {"secret": "${secret:hook}"}, **rules}
        flow, event = self.flow(self.sales, [{"map": "input.by"}, self.front], channels=[channel]), {"by": user}
        signature = hmac.digest(SIGNING_SECRET.encode(), json.dumps(event).encode(), "sha256").hex()
        headers = {"X-Hub-Signature-256": f"sha256={signature}", "X-GitHub-Delivery": "1"}
        self.fetch(None, "POST", f"/v1/agents/{flow}/channels/webhook/webhook", event, headers=headers)

    def by_steering(self, user):
        gate, count, path = self.gate(), len(self.front_model.requests), f"/v1/agents/{self.front}/run"
        self.front_model.replies = [lambda request: [gate, *front_reply(request)]]
        body = {"input": user, "user": user, "session": user, "on_busy": "steer"}
        turn = self.post(path, body, 202, headers=ASYNC).json["id"]
        self.front_model.wait_requests(count + 1)
        correction = self.post(path, body, 202, headers=ASYNC).json["id"]
        gate.set()
        wait_until("the turn takes it", lambda: self.get(f"/v1/runs/{correction}").get("joined") == turn)

    def by_rewind(self, user):
        session, run = f"/v1/agents/{self.front}/sessions/{user}", self.by_api(user)
        self.post(f"/v1/runs/{run}/cancel", None, 200)
        self.runs(f"user={user}&status=input_required", 0)
        before = {"before": self.fetch(self.sales, "GET", session).json["messages"][0]["id"]}
        self.fetch(self.legal, "POST", f"{session}/rewind", before, 404)
        self.assertNotIn(HIDDEN.encode(), self.post(f"{session}/rewind", before, 200).body)
        self.by_api(user)

    def by_continuation(self, user, function="continuing"):
        if self.worker is None:
            client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": self.key("worker", namespace=self.team)}
            file = pathlib.Path(__file__).with_name("rule_agents.py")
            self.worker = spawn_python(self.mesh, "-m", "meshnode", "worker", file, **client)
            wait_until("the worker is attached", lambda: "serving" in self.worker.text())
        body = {"input": {"agent": self.front, "text": user}, "user": user}
        self.post(f"/v1/agents/{function}/run", body, 202, headers=ASYNC)

    def by_undo(self, user):
        self.by_continuation(user, "undoing")

    def said(self, text):
        return [{"id": "1", "role": "user", "content": text}]

    def reads(self, key, runs):
        """Each way to read these runs, with what the key gets."""
        paths = ["/v1/runs?limit=500", "/v1/sessions", f"/v1/memory/{self.front}/episodic"]
        for run in runs:
            own = f"/v1/runs/{run['id']}"
            paths += [own, f"{own}/steps", f"{own}/events", f"{own}/rows", f"/v1/cases?run={run['id']}"]
            paths += [f"{own}/steps/{quote(step['key'])}" for step in run["steps"] if step["kind"] == "model"]
            paths += [f"/v1/responses/resp_{run['id']}", f"/a2a/{run['agent']}/tasks/{run['id']}"]
            paths += [f"/v1/workflows/runs/{run['id']}", f"{own}/files/0", f"{own}/workspace/archive"]
            paths += [f"{own}/workspace/diff"]
            if session := run["session"]:
                path = f"/v1/agents/{run['agent']}/sessions/{quote(session, safe='')}"
                paths += [path, f"{path}/workspace/archive"]
                paths += [f"/v1/memory/{run['agent']}/history/{quote(session, safe='')}"]
        return zip(paths, self.pool.map(lambda path: self.fetch(key, "GET", path, status=None), paths), strict=True)

    def assert_is_hidden(self, key, runs):
        shown = [path for path, response in self.reads(key, runs) if HIDDEN.encode() in response.body]
        self.assertEqual(shown, [])
        self.assertEqual(self.listed(f"q={HIDDEN}", key), [])

    def ended_runs(self, user):
        def ended():
            runs = self.listed(f"user={user}")
            return all(run["ended"] for run in runs) and any(run["agent"] == self.finder for run in runs) and runs

        return wait_until(f"the runs of {user} end", ended)

    def test_each_rule_holds_in_each_way(self):
        outsider = self.key("admin", namespace="other")
        for way in [name for name in vars(Matrix) if name.startswith("by_")]:
            user, paid = way.replace("_", "-"), len(self.bank.requests)
            getattr(self, way)(user)
            asking = f"user={user}&agent={self.front}&status=input_required"
            run = wait_until(f"{way} asks", lambda asking=asking: self.listed(asking))[0]["question"]["run"]

            with self.subTest(way=way, rule="approvers"):
                self.answer(self.sales, run, 403)
                self.answer(self.legal, run, 404)
                self.assertEqual(len(self.bank.requests), paid)
                wait_until(
                    "the inbox has it", lambda run=run: run in [each["id"] for each in self.listed("", self.cfo)]
                )
                self.assertNotIn(user, json.dumps([self.listed("", self.cfo), self.answer(self.cfo, run)]))
                self.bank.wait_requests(paid + 1)
            self.cancel(run) if len(self.bank.requests) == paid else self.wait_run(run)
            runs = self.ended_runs(user)

            with self.subTest(way=way, rule="guardrails"):
                self.assertIn(HIDDEN, json.dumps(runs))
                self.assertIn("[REDACTED_EMAIL]", self.fetch(self.sales, "GET", f"/v1/runs/{run}").json["output"])
                self.assert_is_hidden(self.sales, runs)
                for path, response in self.reads(self.pages[user], runs) if user in self.pages else ():
                    self.assertNotIn(HIDDEN.encode(), response.body, path)

            with self.subTest(way=way, rule="namespaces"):
                for key in outsider, self.legal:
                    self.assertEqual(self.listed(f"user={user}", key), [])
                    for each in runs:
                        self.fetch(key, "GET", f"/v1/runs/{each['id']}", status=404)
                    self.fetch(key, "GET", f"/v1/runs/{run}/workspace", status=404)

            with self.subTest(way=way, rule="erasure"):
                erased = self.fetch(self.sales, "DELETE", f"/v1/users/{user}?owner={quote(runs[0]['owner'])}").json
                self.assertEqual(erased["runs"], len(runs))
                for each in runs:
                    self.get(f"/v1/runs/{each['id']}", status=404)
                self.fetch(self.sales, "GET", f"/v1/agents/{self.front}/sessions/{user}/workspace", status=404)
        self.assertNotIn(HIDDEN, json.dumps([request.body for request in self.receiver.requests]))

    def test_the_rules_hold_in_slack_where_runs_have_no_user(self):
        slack = Slack()
        self.addCleanup(slack.close)
        for name, value in ("signing", SIGNING_SECRET), ("bot", BOT_TOKEN):
            hosts = [slack.url.removeprefix("http://")]
            self.fetch(self.sales, "PUT", f"/v1/secrets/{name}", {"value": value, "hosts": hosts})
        config = {"signing_secret": "${secret:signing}", "bot_token": "${secret:bot}", "api_url": slack.api_url}
        flow = self.flow(self.sales, [self.front], channels=[{"type": "slack", "config": config}])
        slack.request_url = f"{self.url}/v1/agents/{flow}/channels/slack/webhook"
        thread = slack.say("U0ANN", f"{MENTION} pay")
        self.assertEqual(buttons(slack.posts(thread, 1)[0]), {})
        run = self.get(f"/v1/runs/{self.runs(f'agent={flow}', 1)[0]}")
        self.answer(self.sales, run["id"], 403)
        self.fetch(self.legal, "GET", f"/v1/runs/{run['id']}", status=404)
        self.assertEqual(self.bank.requests, [])
        self.answer(self.cfo, run["question"]["run"])
        self.assertIn("[REDACTED_EMAIL]", slack.texts(thread, 2)[1])
        self.assertNotIn(HIDDEN, json.dumps(slack.messages))
        runs = self.runs("label=sender=U0ANN&status=completed", 3)
        self.fetch(
            self.sales,
            "DELETE",
            f"/v1/agents/{flow}/sessions/{run['session']}?runs=true&owner={run['owner']}",
            status=204,
        )
        for each in runs:
            self.get(f"/v1/runs/{each}", status=404)

    def test_a_key_for_one_agent_reads_only_the_guarded_answer(self):
        page = self.key(agents=[self.front], namespace="legal")
        run = self.run_as(page, self.front, user="visitor", session="s")["id"]
        self.answer(self.cfo, run)
        runs = self.ended_runs("visitor")
        self.assert_is_hidden(page, runs)
        (child,) = (each["id"] for each in runs if each["agent"] == self.finder)
        seen = self.fetch(page, "GET", f"/v1/runs/{child}").json
        self.assertEqual((seen["status"], seen["output"], seen["withheld"]), ("completed", None, True))
        self.assertIn(HIDDEN, self.fetch(self.legal, "GET", f"/v1/runs/{child}").json["output"])
        self.apply_as(self.legal, "Agent", self.front, self.agent_spec(self.model(echo)))
        self.assertNotIn(HIDDEN, json.dumps(self.listed("", page)))
        self.fetch(page, "DELETE", f"/v1/runs/{run}", status=204)
        self.get(f"/v1/runs/{child}", status=404)

    def test_a_fork_of_a_hidden_child_and_the_answer_for_astromesh_hide_the_text(self):
        model = self.model(lambda request: echo(request) if request.contents("tool") else front_reply(request)[:1])
        agent, key = self.agent(model, tools=[agent_tool(self.finder)], guardrails=PII), self.key()
        answer = self.fetch(key, "POST", f"/v1/agents/{agent}/run", {"query": "who?"}).json
        self.assertEqual((answer["steps"][0]["action"], HIDDEN in json.dumps(answer)), ("delegate", False))
        child = self.get(f"/v1/runs/{answer['run']}")["steps"][1]["child"]
        fork = self.fetch(key, "POST", f"/v1/runs/{child}/retry", {"from": "model#0"}, 202).json["id"]
        self.assertIn(HIDDEN, self.wait_run(fork)["input"])
        self.assert_is_hidden(key, [self.wait_run(fork)])

    def evaluate(self, key, agent, case, **options):
        started = self.fetch(key, "POST", f"/v1/agents/{agent}/evaluate", {"case": case, **options}, 202)
        return self.wait_run(started.json["id"])["output"]

    def test_an_evaluation_gives_no_approval_that_its_caller_may_not_give(self):
        teller, approval = f"teller{next(NUMBERS)}", {"approval": "Pay?", "approvers": [self.name_of(self.cfo)]}
        model = self.model(lambda request: ["done"] if request.contents("tool") else [Call("pay", {"order": 7})])
        self.apply_as(self.legal, "Agent", teller, self.agent_spec(model, tools=[webhook_tool(self.bank, "pay")]))
        payout, boss = self.flow(self.legal, [approval, teller]), f"boss{next(NUMBERS)}"
        delegating = self.model(
            lambda request: ["ok"] if request.contents("tool") else [Call("delegate", {"query": "x"})]
        )
        tool = {**agent_tool(teller), "approvers": approval["approvers"]}
        self.apply_as(self.legal, "Agent", boss, self.agent_spec(delegating, tools=[tool]))
        self.share(payout)
        wrapper = self.flow(self.sales, [payout])
        for recorded in [], [{"question": "Pay?", "result": True}, {"question": "Approve", "result": True}]:
            case = {"input": "pay", "recorded": recorded}
            self.post(f"/v1/agents/{payout}/evaluate", {"case": case, "live_tools": ["pay"]}, 403)
            for key, agent in (self.legal, payout), (self.legal, boss), (self.sales, wrapper):
                for options in {"live_tools": ["pay"]}, {"live_tools": [teller]}, {"live": True}:
                    with self.subTest(agent=agent, recorded=recorded, **options):
                        self.assertFalse(self.evaluate(key, agent, case, **options)["passed"])
                        self.assertEqual(self.bank.requests, [])
        # Without a tool that executes, the recording answers.
        case = {"input": "pay", "recorded": [{"tool": "pay", "result": "paid"}]}
        self.assertTrue(self.evaluate(self.sales, payout, case)["passed"])

    def test_a_verdict_has_no_arguments_of_a_guarded_agent(self):
        verdict = self.evaluate(self.sales, self.front, {"input": "x", "recorded": []})
        self.assertEqual({each["tool"] for each in verdict["differences"]}, {"lookup", "pay"})
        self.assertNotIn("order", json.dumps(verdict))

    def test_a_fork_does_not_reuse_the_approval_of_a_child(self):
        asking = self.flow(self.legal, [{"approval": "Pay?", "approvers": [self.name_of(self.cfo)]}])
        run = self.run_as(self.legal, self.flow(self.legal, [asking, self.finder]))["id"]
        self.answer(self.cfo, run)
        first, second = self.wait_run(run)["steps"]
        for _ in "the child is there", "the child is deleted":
            self.fetch(self.legal, "POST", f"/v1/runs/{run}/retry", {"from": second["key"]}, 403)
            self.fetch(self.legal, "DELETE", f"/v1/runs/{first['child']}", status=None)
        self.fetch(self.legal, "POST", f"/v1/runs/{run}/retry", {"from": first["key"]}, 202)

    def test_a_fork_of_a_fork_does_not_reuse_an_approval_once_the_first_run_is_deleted(self):
        approver = self.key("admin", namespace="legal")
        asking = self.flow(self.legal, [{"approval": "Pay?", "approvers": [self.name_of(approver)]}])
        run = self.run_as(self.legal, self.flow(self.legal, [asking, self.finder]))["id"]
        self.answer(approver, run)
        last = {"from": self.wait_run(run)["steps"][1]["key"]}
        fork = self.fetch(approver, "POST", f"/v1/runs/{run}/retry", last, 202).json["id"]
        self.wait_run(fork)
        self.fetch(self.legal, "POST", f"/v1/runs/{fork}/retry", last, 403)
        self.fetch(self.legal, "DELETE", f"/v1/runs/{run}", status=None)
        self.get(f"/v1/runs/{run}", status=404)
        self.fetch(self.legal, "POST", f"/v1/runs/{fork}/retry", last, 403)

    def test_who_applies_a_schedule_has_started_its_runs(self):
        flow = self.flow(self.sales, [{"approval": "Pay?", "exclude_owner": True}])
        self.apply_as(self.sales, "Schedule", flow, {"agent": flow, "every": "300d"})
        self.post(f"/v1/schedules/{flow}/run", None, 200)
        (run,) = self.runs(f"agent={flow}&status=input_required", 1)
        self.answer(self.sales, run, 403)
        # A key with a budget pays for its retry, and the first one stays excluded.
        self.fetch(self.sales, "POST", f"/v1/runs/{run}/cancel", status=None)
        self.wait_run(run, "canceled")
        colleague = self.key("admin", namespace=self.team, tokens_per_day=1000)
        retry = self.fetch(colleague, "POST", f"/v1/runs/{run}/retry", {}, 202).json["id"]
        wait_until("it asks again", lambda: self.get(f"/v1/runs/{retry}")["status"] == "input_required")
        self.answer(self.sales, retry, 403)
        self.answer(self.key("approver", namespace=self.team), retry)

    def test_a_pattern_admits_only_the_approvers_of_the_agents_team_and_the_callers(self):
        flow = self.flow(self.legal, [{"approval": "Pay?", "approvers": ["*"]}])
        self.share(flow)
        run, stranger = self.run_as(self.sales, flow)["id"], self.key("approver", namespace="other")
        private = self.run_as(self.sales, self.flow(self.sales, [{"approval": "?", "approvers": ["*"]}]))["id"]
        wait_until("the inbox has it", lambda: [each["id"] for each in self.listed("", self.cfo)].count(run))
        self.assertEqual(self.listed("", stranger), [])
        self.answer(stranger, run, 404)
        self.answer(self.cfo, private, 404)
        self.answer(self.cfo, run)

    def test_erasure_reaches_the_evaluations_of_a_saved_case_and_says_when_it_finds_nothing(self):
        agent, shop = self.agent(self.model(echo)), self.key()
        run = self.run_as(shop, agent, "my passport", user="eve")["id"]
        (case,) = self.get(f"/v1/cases?run={run}")["cases"]
        self.evaluate(self.key("admin"), agent, {**case, "expect": {}})
        self.runs(f"agent={agent}", 3)
        command = "users", "erase", "eve", "--owner", self.name_of(shop)
        self.assertIn("Erased 3 runs", self.succeed(self.node.command(*command)).stdout)
        self.assertEqual(self.listed(f"agent={agent}"), [])
        self.refuse(repeated := self.node.command(*command), 4)
        self.assertIn("Found no data of 'eve'", repeated.stdout)

    def test_every_route_that_changes_something_is_audited_or_known_as_traffic(self):
        changing = [each for each in self.get("/v1/routes")["routes"] if each["method"] != "GET"]
        silent = [each["path"] for each in changing if not each["audited"]]
        renaming = "/v1/agents/{name}/sessions/{session}"
        self.assertEqual([path for path in silent if not path.startswith(TRAFFIC)], [renaming, "/v1/drafts"])

    def test_administrative_requests_are_in_the_audit_log(self):
        admin, agent, pipeline = self.key("admin"), self.agent(self.model(echo)), self.pipeline()
        run = self.run_as(admin, agent, session="ann", user="ann")["id"]
        schedule = "/v1/schedules/nightly"
        changes = [
            ("PUT", schedule, {"agent": agent, "input": "ann", "cron": "0 0 1 1 *"}, "schedule.set"),
            ("POST", f"{schedule}/pause", None, "schedule.paused"),
            ("POST", "/v1/call/meshnode/schedule/nightly", {"resume": True}, "actor.messaged"),
            ("POST", f"{schedule}/resume", None, "schedule.resumed"),
            ("POST", f"{schedule}/run", None, "schedule.run"),
            ("DELETE", schedule, None, "schedule.deleted"),
            ("PUT", f"/v1/agents/{agent}/sessions/ann/workspace", EMPTY_ARCHIVE, "data.written"),
            ("DELETE", f"/v1/agents/{agent}/sessions/ann?runs=false", None, "data.deleted"),
            ("DELETE", f"/v1/runs/{run}", None, "runs.deleted"),
            ("POST", f"/v1/runs/cancel?agent={agent}&user=ann", None, "runs.canceled"),
            ("POST", "/v1/runs/retry", {"agent": agent, "q": "ann"}, "runs.retried"),
            ("POST", "/v1/runs/delete", {"agent": agent, "dry_run": True}, None),
            ("POST", "/v1/runs/delete", {"agent": agent, "dry_run": False}, "runs.deleted"),
            ("POST", "/v1/deadletters/replay", {"prefix": "/none/"}, "deadletters.replayed"),
            ("POST", "/v1/deadletters/purge", {"prefix": "/none/"}, "deadletters.purged"),
            ("PUT", f"/v1/kv/price?namespace={self.team}", 7, "data.written"),
            ("DELETE", f"/v1/kv/price?namespace={self.team}", None, "data.deleted"),
            ("POST", "/v1/rag/ingest", {"pipeline": pipeline, "source": "a", "document": "ann"}, "document.stored"),
            ("DELETE", f"/v1/rag/pipelines/{pipeline}/documents?source=a", None, "document.deleted"),
            ("POST", "/v1/tools/execute", {"tool_name": "datetime_now"}, "tool.executed"),
            ("POST", "/v1/events", {"name": "deploy"}, "event.raised"),
            ("POST", "/v1/call/meshnode/echo/a", "ann", None),
            ("POST", "/v1/backup", None, "backup.taken"),
        ]
        self.fetch(admin, "POST", "/v1/schedules/missing/pause", status=404)
        for method, path, body, _ in changes:
            response = self.fetch(admin, method, path, body, status=None)
            self.assertLess(response.status, 300, (path, response.body[:500]))
        expected = sorted(action for *_, action in changes if action)

        def complete():
            entries = self.get(f"/v1/audit?credential={self.name_of(admin)}")["entries"]
            return len(entries) >= len(expected) and entries

        entries = wait_until("the entries are written", complete)
        self.assertEqual(sorted(entry["action"] for entry in entries), expected)
        self.assertNotIn("ann", json.dumps(entries))
        of_team = self.fetch(self.sales, "GET", "/v1/audit?action=data").json["entries"]
        self.assertEqual([entry["subject"] for entry in of_team], ["kv/price"] * 2)


class TwoNodes(AccessCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.nodes.append(cls.mesh.join("beta", "--http", f"{cls.mesh.address}:0"))
        cls.mesh.wait_members(2)
        cls.mesh.wait_replicas()

    def team(self, namespace):
        key = self.key("admin", namespace=namespace)
        for node in self.nodes:
            wait_until(
                "it is known",
                lambda node=node: self.fetch(key, "GET", "/v1/agents", None, None, node=node).status == 200,
            )
        return key

    def applies(self, key, node, definition):
        return self.fetch(key, "POST", "/v1/definitions", definition, None, node=node).status == 200

    def registers(self, key, node, contracts):
        hello = {"type": "hello", "protocol": 1, "instance": f"w{next(NUMBERS)}", **contracts}
        return exchange(node.addresses["http"] + "/v1/workers/connect", key, hello, "welcome")

    def test_of_two_teams_that_want_a_name_at_once_one_gets_it(self):
        keys, together = [self.team("red"), self.team("blue")], threading.Barrier(2)
        for side, key in enumerate(keys):
            self.apply_as(key, "Flow", f"own{side}", {"flow": []})
        embeddings = self.embeddings()
        kinds = {
            "flow": lambda name, _: (self.applies, document("Flow", name, {"flow": []})),
            "pipeline": lambda name, _: (self.applies, document("RAGPipeline", name, {"embeddings": embeddings})),
            "schedule": lambda name, side: (
                self.applies,
                document("Schedule", name, {"agent": f"own{side}", "every": "300d"}),
            ),
            "function": lambda name, _: (self.registers, {"agents": [{"name": name}]}),
            "path": lambda name, side: (
                self.registers,
                {"actors": [{"name": f"{name}-{side}", "path": f"/{name}/" + ("{id}", "vip")[side]}]},
            ),
        }

        def take(side, name, kind):
            way, what = kinds[kind](name, side)
            together.wait(PATIENCE)
            return way(keys[side], self.nodes[side], what)

        with ThreadPoolExecutor(2) as pool:
            for kind in kinds:
                with self.subTest(kind):
                    won = [sum(pool.map(take, (0, 1), [f"{kind}{turn}"] * 2, [kind] * 2)) for turn in range(3)]
                    self.assertEqual(won, [1] * 3)

    def test_no_url_reaches_the_engine_of_a_served_model(self):
        file, key = self.mesh.folder / "port", self.team("red")
        command = ["/bin/sh", "-c", f"echo {{port}} > {file}; exec {shlex.join(ENGINE[:2])} {{port}}"]
        self.apply_as(None, "Model", "private", {"command": command}, namespace="blue")
        chat = {"model": "private", "messages": [{"role": "user", "content": "hi"}]}
        self.fetch(self.team("blue"), "POST", "/v1/chat/completions", chat)
        port = int(file.read_text())
        # An engine may listen on other addresses too.
        outside = ScriptedServer(ModelHandler, [echo], ("127.0.0.2", port))
        self.addCleanup(outside.close)
        url, refusal = f"http://127.0.0.1:{port}", "belongs to the engine of a served model"

        def tried(spec, node):
            name = f"via{next(NUMBERS)}"
            self.assertTrue(self.applies(key, node, document("Agent", name, spec)))
            # An ephemeral run executes on the node that gets it.
            headers = {"Meshnode-Delivery": "ephemeral"}
            return self.fetch(key, "POST", f"/v1/agents/{name}/run", {"input": "hi"}, None, headers=headers, node=node)

        for node in self.nodes:
            self.assertEqual(tried(self.agent_spec(self.model(echo)), node).json["output"], "re: hi")
            for host in "127.0.0.1", "LocalHost", "127.1", "0.0.0.0", "[::ffff:127.0.0.1]", "127.0.0.2":
                with self.subTest(node=node.name, host=host):
                    spec = self.agent_spec(outside, primary={"endpoint": f"http://{host}:{port}/v1"})
                    self.assertIn(refusal, tried(spec, node).body.decode())
        for kind in "webhook", "mcp_http", "mcp_sse", "a2a":
            with self.subTest(kind):
                tool = {"name": "probe", "type": kind, "url": url}
                model = self.model([Call("probe", {"query": "hi"})], echo)
                self.assertIn(refusal, tried(self.agent_spec(model, tools=[tool]), self.node).body.decode())
        embeddings = {"provider": "openai_compat", "endpoint": url, "model": "private"}
        self.apply_as(key, "RAGPipeline", "probe", {"embeddings": embeddings})
        ingested = self.fetch(key, "POST", "/v1/rag/ingest", {"pipeline": "probe", "document": "hi"}, 502)
        self.assertIn(refusal, ingested.body.decode())
        self.assertEqual(outside.requests, [])
