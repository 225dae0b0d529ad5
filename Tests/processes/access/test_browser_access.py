"""What a browser's token reaches, and a seeded search for what it must not. TOKEN_SEEDS=FIRST:COUNT tries others."""

import asyncio
import base64
import http.client
import json
import random
import re
from collections import Counter
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

from access_support import AccessCase
from agent_support import NUMBERS, agent_tool, webhook_tool
from memory_support import seeds
from scripted import Call, echo
from sdk_support import with_mesh
from support import wait_until

# isort: split
from meshnode import Context

SYSTEM, KNOWLEDGE, COLLEAGUE = "marker-system", "marker-knowledge", "marker-colleague"
ASYNC = {"Prefer": "respond-async"}


@dataclass
class Conversation:
    key: str
    agent: str
    session: str
    user: str | None
    marker: str = field(default_factory=lambda: f"marker-talk-{next(NUMBERS)}-")
    runs: list[str] = field(default_factory=list)

    @property
    def path(self) -> str:
        return f"/v1/agents/{self.agent}/sessions/{self.session}"


def assistant(request):
    """Makes the calls that the user's message names, and repeats nothing that was recalled."""
    if request.body["messages"][-1]["role"] == "tool":
        return ["Done."]
    said = next(text for text in map(str, request.contents("user")[::-1]) if not text.startswith("<recalled"))
    marker = "".join(re.findall(r"marker-talk-\d+-", said)[:1])
    if "work" in said:
        return [Call("write", {"path": "notes", "content": marker}), Call("delegate", {"query": marker})]
    return [Call("confirm", {"order": 1})] if "confirm" in said else ["Hello."]


class BrowserCase(AccessCase):
    def token(self, key, agent, session="s", user="ann", **fields):
        body = {"agent": agent, "session": session, "user": user, **fields}
        return self.fetch(key, "POST", "/v1/tokens", body).json["token"]

    def flow(self, steps):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": steps})
        return name


class Tokens(BrowserCase):
    def test_it_answers_only_the_questions_of_the_end_user(self):
        flow, key = self.flow([{"approval": "Sure?", "end_user": True}, {"approval": "Refund?"}]), self.key()
        token = self.token(key, flow)
        run = self.run_as(token, flow)
        resume = f"/v1/runs/{run['id']}/resume"
        self.assertEqual((run["question"]["end_user"], run["session"], run["user"]), (True, "s", "ann"))
        self.fetch(token, "POST", resume, {"input": True, "by": "the cfo"}, 403)
        self.fetch(token, "POST", resume, {"input": True})
        wait_until("it asks again", lambda: "Refund?" in json.dumps(self.get(f"/v1/runs/{run['id']}")["questions"]))
        self.assertNotIn(b"Refund?", self.fetch(token, "GET", f"/v1/runs/{run['id']}").body)
        self.fetch(token, "POST", resume, {"input": True}, 403)
        self.fetch(key, "POST", resume, {"input": True})
        answers = [step["answer"]["by"] for step in self.wait_run(run["id"])["steps"]]
        self.assertEqual(answers, ["ann", self.name_of(key)])

    def test_it_gets_the_code_of_an_error_but_not_its_text(self):
        flow = self.flow({"fail": "The ledger is locked."})
        token = self.token(self.key(), flow)
        run = self.run_as(token, flow)
        self.assertEqual(run["error"]["code"], "flow_failed")
        reads = [self.fetch(token, "GET", f"/v1/runs/{run['id']}{end}").body for end in ("", "/steps", "/events")]
        self.assertNotIn("ledger", str([run, reads]))
        self.assertIn("ledger", self.get(f"/v1/runs/{run['id']}")["error"]["message"])

    def test_it_has_the_current_limits_of_its_key_and_ends_with_it(self):
        agent, key = self.agent(self.model(echo, ["a", self.gate()])), self.key(tokens_per_day=10**6)
        token, own = self.token(key, agent), f"/v1/apikeys/{self.name_of(key)}"
        self.run_as(token, agent)
        self.request("PATCH", own, {"requests_per_minute": 1})
        statuses = [self.fetch(token, "GET", f"/v1/agents/{agent}/sessions/s", status=None).status for _ in range(2)]
        self.assertEqual(statuses, [200, 429])
        self.request("PATCH", own, {"requests_per_minute": None})
        with self.opened(
            token, "POST", f"/v1/agents/{agent}/run", {"input": "a"}, {"Accept": "text/event-stream"}
        ) as run:
            self.key(name=self.name_of(key), replace=True)
            self.assertRaises(http.client.IncompleteRead, run.read)
        self.assertIn("has ended with its API key", str(self.run_as(token, agent, status=401)))
        stored = b"".join(file.read_bytes() for file in self.node.data.rglob("*") if file.is_file())
        self.assertNotIn(token[-32:].encode(), stored + self.node.log.read_bytes())

    def test_it_expires_and_cannot_be_changed_or_renewed(self):
        flow, key = self.flow([]), self.key()
        token, brief = self.token(key, flow), self.token(key, flow, expires_in=1)
        self.fetch(token, "POST", "/v1/tokens", {"agent": flow, "session": "s"}, 403)
        self.run_as(token[:20] + ("A" if token[20] != "A" else "B") + token[21:], flow, status=401)
        path = f"/v1/agents/{flow}/sessions/s"
        wait_until("it expires", lambda: b"has expired" in self.fetch(brief, "GET", path, status=None).body)
        self.fetch(self.key(agents=["other"]), "POST", "/v1/tokens", {"agent": flow, "session": "s"}, 404)
        self.fetch(key, "POST", "/v1/tokens", {"agent": flow, "session": "s", "expires_in": 86_401}, 400)

    def test_it_starts_no_run_in_the_session_of_another_user(self):
        flow, key = self.flow({"approval": "Sure?"}), self.key()
        run = self.run_as(key, flow, session="s", user="ann")["id"]
        for user in "bob", None:
            with self.subTest(user=user):
                body, path = {"input": "hi", "on_busy": "interrupt"}, f"/v1/agents/{flow}/run"
                response = self.fetch(self.token(key, flow, user=user), "POST", path, body, None, headers=ASYNC)
                self.assertEqual(response.status, 404)
                self.assertNotIn(b"'ann'", response.body)
                self.assertEqual(self.get(f"/v1/runs/{run}")["status"], "input_required")

    @with_mesh
    async def test_its_second_cancel_does_not_give_up_an_undo(self, mesh):
        booked, undoing, released, undone = asyncio.Event(), asyncio.Event(), asyncio.Event(), []

        async def undo(receipt: str) -> None:
            undoing.set()
            await released.wait()
            undone.append(receipt)

        @mesh.agent
        async def books(text: str, ctx: Context) -> None:
            await ctx.with_options(undo=undo).step("book", lambda: "receipt")
            booked.set()
            await ctx.sleep(3600)

        async with mesh:
            token = self.token(self.key(), "books")
            run = self.run_as(token, "books", status=202, headers=ASYNC)["id"]
            for event in booked, undoing:
                await event.wait()
                await asyncio.to_thread(self.fetch, token, "POST", f"/v1/runs/{run}/cancel", status=None)
            released.set()
            ended = await asyncio.to_thread(self.wait_run, run, "canceled")
        self.assertEqual((undone, ended["error"]), (["receipt"], None))

    def test_idempotency_keys_of_pages_and_of_their_backend_do_not_meet(self):
        flow, key, headers = self.flow([]), self.key(), {"Idempotency-Key": "1"}
        ann, bob = self.token(key, flow), self.token(key, flow, "t", "bob")
        runs = [self.run_as(each, flow, headers=headers)["id"] for each in (ann, bob, key, ann)]
        self.assertEqual((len(set(runs)), runs[0]), (3, runs[3]))


class Search(BrowserCase):
    """Each conversation has its marker in its messages, files, title and memories, and in the run of a child."""

    def setUp(self):
        pipeline, key = self.pipeline(), self.key()
        self.ingest(pipeline, "handbook", f"work hello confirm {KNOWLEDGE}")
        colleague = self.agent(self.model(["Noted."]), prompts={"system": COLLEAGUE})
        confirm = webhook_tool(self.webhook(["ok"]), "confirm", end_user=True)
        self.assistant = self.model(assistant)
        spec = {
            "prompts": {"system": SYSTEM},
            "knowledge": {"pipeline": pipeline},
            "memory": {"episodic": {"scope": "agent"}},
            "tools": [{"name": "workspace", "type": "builtin"}, agent_tool(colleague), confirm],
        }
        shop, bank = (self.agent(self.assistant, **spec) for _ in range(2))
        places = (shop, "s1", "ann"), (shop, "s2", "bob"), (shop, "s3", "ann"), (bank, "s1", "ann"), (shop, "s4", None)
        self.idle = [Conversation(key, *place) for place in places] + [Conversation(self.key(), *places[0])]
        waiting = Conversation(key, shop, "s5", "bob")
        self.talks = [*self.idle, waiting]
        for talk in self.talks:
            files = [{"name": "a.txt", "data": base64.b64encode(talk.marker.encode()).decode()}]
            self.say(talk, f"work {talk.marker}", files=files)
            self.fetch(talk.key, "PATCH", talk.path, {"title": talk.marker})
        self.assertEqual(self.say(waiting, f"confirm {waiting.marker}")["status"], "input_required")
        # These name the session of another user, and must reach nothing.
        self.strays = [Conversation(key, shop, *place) for place in [("s1", "bob"), ("s1", None), ("s5", "ann")]]
        self.step_keys = sorted({step["key"] for step in self.get(f"/v1/runs/{self.idle[2].runs[0]}/steps")["steps"]})
        self.routes, self.paths = self.get("/v1/routes")["routes"], self.get("/openapi.json")["paths"]
        sent = json.dumps([each.body for each in self.assistant.requests])
        self.assertEqual([marker in sent for marker in (SYSTEM, KNOWLEDGE)], [True, True])

    def say(self, talk, text, **fields):
        run = self.run_as(talk.key, talk.agent, text, session=talk.session, user=talk.user, **fields)
        talk.runs += [
            run["id"],
            *(step["child"] for step in self.get(f"/v1/runs/{run['id']}")["steps"] if step.get("child")),
        ]
        return run

    def state(self, talk):
        paths = [talk.path, f"{talk.path}/workspace", *(f"/v1/runs/{run}" for run in talk.runs)]
        # That field changes by itself, when a waiting run is parked.
        return [{**self.fetch(talk.key, "GET", path).json, "waiting_for": None} for path in paths]

    def random_request(self, draw, route, own):
        """Each name is the token's own or, independently, another conversation's."""

        def some():
            return own if draw.random() < 0.6 else draw.choice(self.talks)

        run = draw.choice(some().runs or draw.choice(self.talks).runs)
        values = {"name": some().agent, "session": some().session, "user": some().user or "ann", "index": "0"}
        values |= {"id": run[: draw.choice([12, None])], "owner": self.name_of(some().key), "agent": some().agent}
        values |= {"step": draw.choice(self.step_keys), "path": "notes", "follow": "true", "run": run, "q": "marker"}
        path = re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], "x"), route["path"]).removesuffix("%")
        path = path.replace("**", quote(values["step"]))
        documented = self.paths.get(route["path"].replace("**", "{path}"), {})
        known = json.dumps(
            [documented.get("parameters"), documented.get(route["method"].lower(), {}).get("parameters")]
        )
        names = [
            name for name in values if re.search(f'"name": "{name}", "in": "query"|parameters/{name}"', known, re.I)
        ]
        query = {name: values[name] for name in names if f"{{{name}}}" not in route["path"] and draw.random() < 0.25}
        query |= {"path": "notes"} if path.endswith("/file") else {}
        body, headers = None, {}
        if route["method"] != "GET":
            extras = {name: values[name] for name in ("session", "user")} | {
                "on_busy": "interrupt",
                "labels": {"a": "b"},
            }
            body = {"input": "hello", **dict(draw.sample(sorted(extras.items()), draw.choice([0, 0, 1, 2])))}
            body = {"rewind": {"before": "0.0"}, "resume": {"input": True}, "cancel": None}.get(
                path.split("/")[-1], body
            )
            headers = draw.choice([{}, {}, {"Meshnode-Session": values["session"]}, {"Idempotency-Key": "1"}])
        return route["method"], path + (f"?{urlencode(query)}" if query else ""), body, headers

    def faults(self, own, credential, route, request):
        """What is wrong with the answer, and its status."""
        method, target, body, headers = request
        response = self.fetch(credential, method, target, body, None, headers=headers)
        others = [talk for talk in self.talks if talk is not own]
        ids = [run for talk in others for run in talk.runs if run[:12] not in target]
        secrets = [SYSTEM, KNOWLEDGE, COLLEAGUE, *(talk.marker for talk in others), *ids]
        found = [secret for secret in secrets if secret.encode() in response.body]
        allowed = range(200, 500) if route["browsers"] or route["roles"] is None else [403]
        starts_own = target.endswith(("/run", f"/run?owner={self.name_of(own.key)}"))
        is_own = any(run[:12] in target for run in own.runs[:1]) or target.startswith(own.path) or starts_own
        if response.status not in allowed or (route["browsers"] and response.status < 300 and not is_own):
            found.append(f"status {response.status}")
        return [f"{each} in {request} of {own}" for each in found], response.status

    def search(self, seed, credential_of, routes, talks):
        draw, found, self.successes = random.Random(seed), [], Counter()
        closed = [route for route in routes if not route["browsers"]]
        draw.shuffle(closed)
        states = {talk.marker: self.state(talk) for talk in self.talks}
        for number, own in enumerate(talks):
            credential = credential_of(own)
            # A rewind of its own conversation would leave less to find, so the reads come first.
            opened = sorted((route for route in routes if route["browsers"]), key=lambda route: route["method"])
            for route in closed[number :: len(talks)] + [route for route in opened for _ in range(6)]:
                faults, status = self.faults(own, credential, route, self.random_request(draw, route, own))
                found += faults
                self.successes[route["method"], route["path"]] += status < 300
            if own.runs:
                found += [f"{own} has changed {talk}" for talk in self.changed(states, own)]
        return found + [f"a stray token has changed {talk}" for talk in self.changed(states, None)]

    def changed(self, states, own):
        for talk in self.talks:
            before, states[talk.marker] = states[talk.marker], self.state(talk)
            if talk is not own and before != states[talk.marker]:
                old, new = (json.dumps(each, indent=0).splitlines() for each in (before, states[talk.marker]))
                yield f"{talk}: {set(old) ^ set(new)}"

    def token_of(self, talk):
        return self.token(talk.key, talk.agent, talk.session, talk.user)

    def test_a_token_reaches_only_its_conversation(self):
        # The search notices a leak: with the key in place of the token, it finds each kind of secret.
        reads = [route for route in self.routes if route["browsers"] and route["method"] == "GET"]
        leaks = " ".join(
            self.search(
                0, lambda talk: talk.key, [each for each in reads if "events" not in each["path"]], self.idle[:2]
            )
        )
        self.assertRegex(leaks, r"marker-talk-\d+- in")
        self.assertIn("status 200", leaks)
        step = next(each for each in reads if each["path"].endswith("/steps/**"))
        own, admin = self.idle[2], self.key("admin")
        for credential, expected in (admin, {SYSTEM, KNOWLEDGE, self.idle[0].marker}), (self.token_of(own), set()):
            requests = [("GET", f"/v1/runs/{own.runs[0]}/steps/{quote(key)}", None, {}) for key in self.step_keys]
            found = {fault.split()[0] for each in requests for fault in self.faults(own, credential, step, each)[0]}
            self.assertEqual(found - set(self.idle[0].runs), expected)

        for seed in seeds("TOKEN_SEEDS", 1):
            if seed != seeds("TOKEN_SEEDS", 1)[0]:
                self.setUp()
            self.assertEqual(self.search(seed, self.token_of, self.routes, self.strays), [], f"TOKEN_SEEDS={seed}:1")
            self.assertEqual(self.search(seed, self.token_of, self.routes, self.idle), [], f"TOKEN_SEEDS={seed}:1")
            # The default seed gets into every route, but its own runs have no question to answer.
            unused = [
                each["path"]
                for each in self.routes
                if each["browsers"] and not self.successes[each["method"], each["path"]]
            ]
            self.assertTrue(seed or unused == ["/v1/runs/{id}/resume"], unused)
