"""Daily token budgets of keys and of namespaces, through every way to start a run or to call a model."""

import asyncio
import hmac
import json
import time

import aiohttp

from access_support import AccessCase
from agent_support import NUMBERS
from jwt_support import AUDIENCE, ISSUER, SIGNERS, public_jwk, token
from protocol_support import META, rpc
from scripted import TOKENS_IN, TOKENS_OUT, echo
from serving_support import ENGINE
from support import PATIENCE, Mesh

# isort: split
from meshnode import AgentMesh, Context, MeshError

STEP, PLENTY = TOKENS_IN + TOKENS_OUT, 1_000_000
HOLDERS = ("key", "namespace")
SECRET, YEARLY = "the channel's secret", "0 0 1 1 *"
EPHEMERAL, STREAM = {"Meshnode-Delivery": "ephemeral"}, {"Accept": "text/event-stream"}
MESSAGES = [{"id": "m", "role": "user", "content": "hello"}]
REFUSAL = r"has used its \d+ tokens for today"


class Team:
    """A namespace with an admin's key and an agent. `holder` says whether the key or the namespace has the budget."""

    def __init__(self, case, holder, tokens=PLENTY):
        self.case, self.holder, self.name = case, holder, f"team{next(NUMBERS)}"
        self.key = case.key("admin", name=self.name, namespace=self.name)
        self.limit(tokens)
        self.model = case.model(echo)
        self.spec = case.agent_spec(self.model)
        self.agent = self.apply("Agent", self.spec)

    def limit(self, tokens):
        if self.holder == "key":
            self.key = self.case.key("admin", name=self.name, namespace=self.name, tokens_per_day=tokens, replace=True)
        else:
            self.case.apply_as(None, "Budget", self.name, {"tokens_per_day": tokens})

    def used(self):
        if self.holder == "key":
            return self.get("/v1/whoami")["tokens_used_today"]
        return self.get("/v1/usage?since=1h")["budgets"][0]["tokens_used_today"]

    def apply(self, kind, spec, name=None, key=None):
        name = name or f"{self.name}_{next(NUMBERS)}"
        self.case.apply_as(key or self.key, kind, name, spec)
        return name

    def get(self, path):
        return self.case.fetch(self.key, "GET", path).json

    def post(self, path, body=None, headers=None, key=None):
        """The response as text, or the end of the run that it has started."""
        response = self.case.fetch(key or self.key, "POST", path, body, None, headers=headers)
        return self.end(response.json["id"]) if response.status == 202 else response.body.decode()

    def run(self, agent=None, headers=None, key=None, **fields):
        return self.post(f"/v1/agents/{agent or self.agent}/run", {"input": "hello", **fields}, headers, key)

    def start(self, agent, **fields):
        return self.case.run_as(self.key, agent, status=202, headers={"Prefer": "respond-async"}, **fields)["id"]

    def end(self, run):
        def ended():
            view = self.case.get(f"/v1/runs/{run}")
            return view["status"] in ("completed", "failed", "canceled") and json.dumps(view)

        return self.case.node.wait_until(f"run {run} ends", ended)

    def batch(self, rows):
        lines = "\n".join(json.dumps(line) for line in [{"concurrency": 1}, *({"input": row} for row in rows)])
        return self.raw(f"/v1/agents/{self.agent}/batch", lines, {"Authorization": f"Bearer {self.key}"})

    def raw(self, path, text, headers):
        async def send():
            async with (
                aiohttp.ClientSession() as client,
                client.post(self.case.url + path, data=text, headers=headers) as response,
            ):
                return response.status, await response.text()

        status, body = asyncio.run(send())
        return self.end(json.loads(body)["id"]) if status == 202 else body

    def socket(self):
        async def talk():
            url, headers = f"{self.case.url}/v1/ws/agent/{self.agent}", {"Authorization": f"Bearer {self.key}"}
            async with aiohttp.ClientSession() as client, client.ws_connect(url, headers=headers) as socket:
                await socket.send_json({"query": "hello"})
                while (message := await socket.receive_json(timeout=PATIENCE))["type"] not in ("done", "error"):
                    pass
                return json.dumps(message)

        return asyncio.run(talk())

    def fire(self, schedule, key=None):
        answer = self.post(f"/v1/schedules/{schedule}/run", key=key)
        if "error" in (view := json.loads(answer)) and "schedule" not in view:
            return answer
        # On a slow machine the answer comes before the start.
        self.case.node.wait_until("it starts", lambda: not self.case.get(f"/v1/schedules/{schedule}")["waiting"])
        view = self.case.get(f"/v1/schedules/{schedule}")
        return json.dumps(view) if "error" in view else self.end(view["last_run"])

    def deliver(self, flow, body, **headers):
        text = json.dumps({"id": str(next(NUMBERS)), **body})
        headers["X-Hub-Signature-256"] = "sha256=" + hmac.digest(SECRET.encode(), text.encode(), "sha256").hex()
        answer = self.raw(f"/v1/agents/{flow}/channels/webhook/webhook", text, headers)
        return self.end(json.loads(answer)["runs"][0]) if '"runs"' in answer else answer


class Budgets(AccessCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        keys = cls.mesh.folder / "keys.json"
        keys.write_text(json.dumps({"keys": [public_jwk(SIGNERS["RS256"], "RS256", "RS256")]}))
        flags = ["--http", f"{cls.mesh.address}:0", "--jwt-issuer", ISSUER, "--jwt-audience", AUDIENCE]
        cls.node = cls.mesh.create("alpha", *flags, "--jwt-jwks", str(keys), environment={"HOOK": SECRET})
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]
        cls.mesh.wait_replicas()

    def setUp(self):
        """Budgets begin again with each UTC day."""
        self.node.wait_until("the day has time left", lambda: time.time() % 86_400 < 86_400 - 50)

    def ways(self, team):
        """Each makes the team's model answer, and returns what its caller sees."""
        agent, plain = team.agent, self.key(namespace=team.name)
        flow = team.apply("Flow", {"flow": [agent]})
        schedule = team.apply("Schedule", {"agent": agent, "input": "hello", "cron": YEARLY})
        own, others = (json.loads(team.run(key=key)) for key in (team.key, plain))
        draft = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": agent}, "spec": team.spec}
        evaluate, case = f"/v1/agents/{agent}/evaluate", {"input": "hello"}
        tool = rpc("tools/call", {"name": agent, "arguments": {"input": "hello"}, "_meta": META})
        mcp = {"MCP-Protocol-Version": "2026-07-28", "Mcp-Method": "tools/call", "Mcp-Name": agent}
        served = f"served{next(NUMBERS)}"
        self.apply_as(None, "Model", served, {"command": ENGINE}, namespace=team.name)
        self.addCleanup(self.request, "DELETE", f"/v1/definitions/{served}?kind=model", status=204)

        def a2a():
            message = {"messageId": str(next(NUMBERS)), "role": "ROLE_USER", "parts": [{"text": "hello"}]}
            return team.post(f"/a2a/{agent}/message:send", {"message": message})

        def agui():
            name = str(next(NUMBERS))
            return team.post(f"/agui/{agent}", {"threadId": name, "runId": name, "messages": MESSAGES})

        def fork(run):
            return team.post(f"/v1/runs/{run['id']}/retry", {"from": run["steps"][0]["key"]})

        def chat(model, **fields):
            return team.post("/v1/chat/completions", {"model": model, "messages": MESSAGES, **fields})

        ways = {
            "run": team.run,
            "stream": lambda: team.run(headers=STREAM),
            "ephemeral": lambda: team.run(headers=EPHEMERAL),
            "ephemeral stream": lambda: team.run(headers={**EPHEMERAL, **STREAM}),
            "delayed": lambda: team.run(delay_ms=1),
            "child": lambda: team.run(flow),
            "socket": team.socket,
            "A2A": a2a,
            "MCP": lambda: team.post("/mcp", tool, mcp),
            "AG-UI": agui,
            "chat completion": lambda: chat(agent),
            "streamed chat completion": lambda: chat(agent, stream=True),
            "response": lambda: team.post("/v1/responses", {"model": agent, "input": "hello"}),
            "served model": lambda: chat(served),
            "draft": lambda: team.post(f"/v1/drafts/{agent}/run", {"input": "hello", "definition": json.dumps(draft)}),
            "evaluation": lambda: team.post(evaluate, {"case": case}),
            "evaluation of a draft": lambda: team.post(evaluate, {"case": case, "definition": json.dumps(draft)}),
            "fork": lambda: fork(own),
            "fork of another key's run": lambda: fork(others),
            "batch": lambda: team.batch(["hello"]),
            "schedule": lambda: team.fire(schedule),
        }
        if team.holder == "namespace":
            hook, channels = f"hook{next(NUMBERS)}", [{"type": "webhook", "config": {"secret": "${HOOK}"}}]
            spec = {"flow": [{"map": "'hello'"}, agent], "channels": channels}
            self.apply_as(None, "Flow", hook, spec, namespace=team.name)
            ways |= {
                "another key": lambda: team.run(key=plain),
                "JWT": lambda: team.run(key=token(meshnode_namespace=team.name)),
                "channel": lambda: team.deliver(hook, {"text": "hello", "sender": "ann"}),
                "event": lambda: team.deliver(hook, {}, **{"X-GitHub-Delivery": str(next(NUMBERS))}),
            }
        return ways

    def test_each_way_counts_and_a_used_up_budget_stops_it(self):
        for holder in HOLDERS:
            team = Team(self, holder)
            ways, embedder = self.ways(team), self.webhook(["unused"])
            for name, way in ways.items():
                with self.subTest(holder=holder, counts=name):
                    before, answer = team.used(), way()
                    self.assertGreater(team.used(), before, answer)
            spec = {"embeddings": {"provider": "openai_compat", "endpoint": embedder.url, "model": "words"}}
            body = {"pipeline": team.apply("RAGPipeline", spec), "document": "hello", "query": "hello"}
            for verb in "ingest", "query":
                ways[verb] = lambda verb=verb, team=team, body=body: team.post(f"/v1/rag/{verb}", body)
            team.limit(used := team.used())
            calls = len(team.model.requests)
            for name, way in ways.items():
                with self.subTest(holder=holder, stops=name):
                    self.assertRegex(way(), REFUSAL)
            self.assertEqual((len(team.model.requests), embedder.requests, team.used()), (calls, [], used))

    def test_accepted_work_stops_and_a_retry_completes_it_without_paying_twice(self):
        items = [f"item {index}" for index in range(6)]

        def tree(team):
            flow = {"each": {"try": team.agent, "recover": "'lost'"}, "concurrency": 1}
            return team.run(team.apply("Flow", {"flow": flow}), input=items)

        for holder in HOLDERS:
            for name, way in {"tree": tree, "batch": lambda team: team.batch(items)}.items():
                # A step uses the last token, or exceeds the budget.
                for tokens in 2 * STEP, STEP + 1:
                    with self.subTest(holder=holder, way=name, tokens=tokens):
                        team = Team(self, holder, tokens)
                        run = json.loads(way(team))
                        self.assertEqual((run["error"]["code"], len(team.model.requests)), ("budget_exceeded", 2))
                        self.assertRegex(team.post(f"/v1/runs/{run['id']}/retry", {}), REFUSAL)
                        team.limit(PLENTY)
                        retry = team.post(f"/v1/runs/{run['id']}/retry", {})
                        self.assertEqual(json.loads(retry)["status"], "completed", retry)
                        self.assertNotIn("lost", retry)
                        self.assertEqual([each.contents("user")[0] for each in team.model.requests], items)

    def test_runs_that_wait_call_no_model_once_others_have_used_the_budget(self):
        for holder in HOLDERS:
            team, gate = Team(self, holder, STEP), self.gate()
            model = self.model([gate, "done"])
            single = team.apply("Agent", self.agent_spec(model, max_concurrency=1))
            runs = [team.start(single) for _ in range(4)]
            gate.set()
            codes = [(json.loads(team.end(run))["error"] or {}).get("code", "") for run in runs]
            self.assertEqual((sorted(codes), len(model.requests)), (["", *["budget_exceeded"] * 3], 1), holder)

    def test_a_function_stops_at_its_next_model_call_or_continuation(self):
        async def check(team):
            worker, calls = AgentMesh(self.url, token=self.key("worker", namespace=team.name), drain_timeout=1), []

            @worker.agent(f"{team.name}_stubborn")
            async def stubborn(text: str, ctx: Context) -> None:
                for _ in range(5):
                    try:
                        await ctx.chat(team.agent, text)
                    except MeshError:
                        continue

            @worker.agent(f"{team.name}_endless")
            async def endless(count: int, ctx: Context) -> None:
                calls.append(count)
                ctx.report_usage(tokens_in=STEP)
                if count < 5:
                    await ctx.continue_as_new(count + 1)

            async with worker:
                self.assertRegex(await asyncio.to_thread(team.run, f"{team.name}_stubborn"), REFUSAL)
                team.limit(4 * STEP)
                self.assertRegex(await asyncio.to_thread(team.run, f"{team.name}_endless", input=0), REFUSAL)
            self.assertEqual((len(team.model.requests), calls), (2, [0, 1]))

        for holder in HOLDERS:
            asyncio.run(check(Team(self, holder, 2 * STEP)))

    def test_a_step_that_exceeds_the_budget_is_recorded_before_the_run_stops(self):
        team = Team(self, "key", STEP)

        async def check():
            worker = AgentMesh(self.url, token=team.key, drain_timeout=1)

            @worker.agent(f"{team.name}_writer")
            async def writer(text: str, ctx: Context) -> None:
                async def write() -> None:
                    while len((await asyncio.to_thread(self.get, f"/v1/runs/{ctx.run_id}"))["steps"]) < 2:
                        pass
                    ctx.report_usage(tokens_in=2 * STEP)

                await asyncio.gather(ctx.sleep(600), ctx.step("write", write))

            async with worker:
                return json.loads(await asyncio.to_thread(team.run, f"{team.name}_writer"))

        run = asyncio.run(check())
        self.assertEqual((run["error"]["code"], run["usage"]["tokens_in"]), ("budget_exceeded", 2 * STEP))
        # The turn that stops the run ends the sleep.
        steps = [event.data for event in self.events(run["id"]) if event.name == "step"]
        self.assertEqual([step["kind"] for step in steps[2:]], ["step", "sleep"])

    def test_an_undo_calls_an_agent_although_the_budget_is_used_up(self):
        team, refunded = Team(self, "key", STEP), []
        flow = team.apply("Flow", {"flow": [f"{team.name}_refund"]})

        async def check():
            worker = AgentMesh(self.url, token=team.key, drain_timeout=1)

            @worker.agent(f"{team.name}_refund")
            async def refund(receipt: str) -> None:
                refunded.append(receipt)

            @worker.agent(f"{team.name}_order", undo_on_failure=True)
            async def order(text: str, ctx: Context) -> None:
                async def undo(receipt: str) -> None:
                    await ctx.call(flow, receipt)

                await ctx.with_options(undo=undo).step("charge", lambda: "receipt")
                for _ in range(2):
                    await ctx.chat(team.agent, text)

            async with worker:
                return json.loads(await asyncio.to_thread(team.run, f"{team.name}_order"))

        error = asyncio.run(check())["error"]
        self.assertEqual((error["code"], refunded), ("budget_exceeded", ["receipt"]), error)

    def test_parallel_children_that_a_function_forgives_are_not_lost(self):
        team, items = Team(self, "namespace", 3 * STEP), [f"item {index}" for index in range(12)]

        async def check():
            worker = AgentMesh(self.url, token=team.key, drain_timeout=1)

            @worker.agent(f"{team.name}_wide")
            async def wide(items: list[str], ctx: Context) -> list[str]:
                results = await ctx.traverse(items, team.agent, concurrency=3, return_exceptions=True)
                return [str(result) for result in results]

            async with worker:
                run = json.loads(await asyncio.to_thread(team.run, f"{team.name}_wide", input=items))
                self.assertEqual(run["error"]["code"], "budget_exceeded")
                self.assertLess(len(team.model.requests), len(items))
                team.limit(PLENTY)
                return json.loads(await asyncio.to_thread(team.post, f"/v1/runs/{run['id']}/retry", {}))

        self.assertEqual(asyncio.run(check())["output"], [f"re: {item}" for item in items])

    def test_a_judge_is_not_asked_once_the_agent_has_used_the_budget(self):
        for holder in HOLDERS:
            team, case = Team(self, holder, STEP), {"input": "hello", "expect": {"judge": "It is polite."}}
            self.assertRegex(team.post(f"/v1/agents/{team.agent}/evaluate", {"case": case}), REFUSAL)
            self.assertEqual(len(team.model.requests), 1)

    def test_a_schedule_shows_the_due_times_that_its_keys_budget_has_refused(self):
        team = Team(self, "key", STEP)
        other, spec = self.key("admin", namespace=team.name), {"agent": team.agent, "input": "hello", "every": "1s"}
        schedule = team.apply("Schedule", spec)
        self.addCleanup(self.request, "DELETE", f"/v1/definitions/{schedule}?kind=schedule", status=204)

        def refused(text):
            view = self.get(f"/v1/schedules/{schedule}")
            return view if text in view.get("error", {}).get("message", "") else None

        view = self.node.wait_until("a due time is refused", lambda: refused(f"{team.name} has used its {STEP} tokens"))
        self.assertEqual((view["schedule"]["applied_by"]["id"], len(team.model.requests)), (team.name, 1))
        self.assertGreater(view["given_up"], 0)
        self.fetch(other, "POST", f"/v1/schedules/{schedule}/run", status=429)
        self.assertRegex(self.succeed(self.node.command("schedule", "show", schedule)).stdout, REFUSAL)

    def test_a_schedule_follows_its_key_until_that_is_revoked(self):
        team = Team(self, "key", STEP)
        other, spec = self.key("admin", namespace=team.name), {"agent": team.agent, "input": "hello", "cron": YEARLY}
        schedule = team.apply("Schedule", spec)
        self.assertIn('"completed"', team.fire(schedule))
        self.assertRegex(team.fire(schedule, other), REFUSAL)
        team.limit(PLENTY)
        self.assertIn('"completed"', team.fire(schedule))
        self.assertEqual(team.used(), 2 * STEP)

        self.request("DELETE", f"/v1/apikeys/{team.name}")
        self.assertIn("was revoked", team.fire(schedule, other))
        self.key("admin", name=team.name, namespace=team.name)
        self.assertIn("lost its name", team.fire(schedule, other))

        team.apply("Schedule", spec, schedule, other)
        self.assertIn('"completed"', team.fire(schedule, other))
        self.assertEqual(self.get(f"/v1/schedules/{schedule}")["sent"], 3)

    def test_a_schedule_of_a_command_or_of_a_function_counts_against_its_key(self):
        team = Team(self, "namespace")
        key, plan = self.key("admin", tokens_per_day=STEP), {"agent": team.agent, "input": "hello", "cron": YEARLY}
        self.fetch(key, "PUT", f"/v1/schedules/{team.name}", {**plan, "applied_by": {"id": "somebody"}})
        admin = (self.node.data / "admin.token").read_text().strip()
        self.assertIn('"completed"', team.fire(team.name, admin))
        self.assertRegex(team.fire(team.name, admin), f"{self.name_of(key)} {REFUSAL}")

        async def serve(key):
            worker = AgentMesh(self.url, token=key, drain_timeout=1)

            @worker.agent(f"{team.name}_yearly", schedule=YEARLY)
            async def yearly(ctx: Context) -> None:
                await ctx.chat(team.agent, "hello")

            async with worker:
                return [await asyncio.to_thread(team.fire, f"{team.name}_yearly") for _ in range(2)]

        for _ in range(2):
            key = self.key("worker", namespace=team.name, tokens_per_day=STEP)
            first, second = asyncio.run(serve(key))
            self.assertIn('"completed"', first)
            self.assertRegex(second, f"{self.name_of(key)} {REFUSAL}")

    def test_only_the_admin_sets_a_budget_and_each_team_sees_its_own(self):
        team, other = Team(self, "namespace", 100), Team(self, "namespace", 50)
        self.apply_as(team.key, "Budget", team.name, {"tokens_per_day": 200}, status=403)
        self.fetch(team.key, "DELETE", f"/v1/definitions/{team.name}?kind=budget", status=404)
        for spec in {}, {"tokens_per_day": 0}, {"tokens_per_day": 5, "tokens_per_week": 9}:
            self.apply_as(None, "Budget", team.name, spec, status=400)
        self.assertIn("did you mean", str(self.apply_as(None, "Budget", team.name + "x", {"tokens_per_day": 1})))

        # The caller of a shared agent pays.
        self.apply_as(None, "Share", team.name, {"agents": [other.agent], "with": [team.name]})
        for one, agent in (team, team.agent), (team, other.agent), (other, other.agent):
            one.run(agent)

        def steps(report):
            return {row.get("namespace"): row["steps"] for row in report["rows"]}

        expected = {team.name: 2, other.name: 1}
        self.node.wait_until(
            "usage is summed", lambda: expected.items() <= steps(self.get("/v1/usage?by=namespace")).items()
        )
        budget = {"namespace": team.name, "tokens_per_day": 100}
        budget |= {"tokens_used_today": 2 * STEP, "tokens_left_today": 100 - 2 * STEP}
        for report in team.get("/v1/usage?by=namespace"), self.get(f"/v1/usage?by=namespace&namespace={team.name}"):
            self.assertEqual((steps(report), report["budgets"]), ({team.name: 2}, [budget]))
        self.assertNotIn(other.name, json.dumps(team.get(f"/v1/usage?namespace={other.name}")))
        self.assertNotIn("budgets", self.fetch(self.key(), "GET", "/v1/usage").json)
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": team.key}
        text = self.succeed(self.mesh.command("cost", "--by", "namespace", environment=client)).stdout
        self.assertRegex(text, rf"(?s){team.name} +2 +22 +14 .*{team.name} +100 +36 +64")

        team.limit(1)
        self.succeed(self.node.command("delete", "budget", team.name))
        self.assertIn('"completed"', team.run())

    def test_a_key_sees_both_of_its_budgets_and_learns_who_raises_each(self):
        team = Team(self, "key", STEP)
        self.apply_as(None, "Budget", team.name, {"tokens_per_day": 100})
        team.run()
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": team.key}
        for result in self.mesh.command("cost", environment=client), self.node.command("cost", "--key", team.name):
            self.assertRegex(self.succeed(result).stdout, rf"(?s)KEY +TOKENS.*{team.name} +18 +18 +0\n.*100 +18 +82")
        other = self.key("admin", namespace="others")
        self.assertNotIn("key_budget", self.fetch(other, "GET", f"/v1/usage?key={team.name}").json)
        self.assertIn(f"meshnode apikey update {team.name} --tokens-per-day", team.run())
        team.limit(PLENTY)
        self.apply_as(None, "Budget", team.name, {"tokens_per_day": STEP})
        self.assertIn(f"can raise tokens_per_day in the Budget {team.name}", team.run())

    def test_a_team_is_told_the_fix_that_is_open_to_it(self):
        team = Team(self, "key")
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": team.key}
        for command, fix in [
            (("users", "erase", "ann", "--owner", "typo"), f"the namespace {team.name} has no owner 'typo'"),
            (("models", "check", team.agent), "meshnode run NAME"),
        ]:
            self.refuse(self.mesh.command(*command, environment=client), 1, fix)
        for method, fix in ("PUT", "kind: Schedule"), ("DELETE", "meshnode delete schedule"):
            self.assertIn(fix, self.fetch(team.key, method, "/v1/schedules/daily", status=403).json["error"]["hint"])
