"""End users behind one key: their memory, sessions and budgets, and their erasure."""

import asyncio
import base64
import json
from pathlib import Path
from urllib.parse import quote, urlencode

import aiohttp

from access_support import AccessCase
from agent_support import NUMBERS, agent_tool
from scripted import TOKENS_IN, TOKENS_OUT, Call, Status, echo
from sdk_support import with_mesh
from support import PATIENCE


class EndUsers(AccessCase):
    def setUp(self):
        self.ann, self.bob = (f"{name} {next(NUMBERS)}/é" for name in ("ann", "bob"))

    def remembering(self, model, **spec):
        semantic = {"embeddings": self.embeddings(), "similarity_threshold": -1, "scope": "agent"}
        return self.agent(model, memory={"semantic": semantic, "episodic": {"scope": "agent"}}, **spec)

    def episodes(self, agent, **query):
        page = self.get(f"/v1/memory/{agent}/episodic?{urlencode(query)}")
        return [episode["input"] for episode in page["episodes"]]

    def test_a_user_recalls_only_their_own_words(self):
        model = self.model(["Noted."])
        agent = self.remembering(model)
        for user, text in [(self.ann, "salary"), (self.bob, "holiday"), (None, "weather")]:
            self.ask(agent, text, user=user)
        for user, own in [(self.ann, "salary"), (self.bob, "holiday"), (None, "weather")]:
            self.ask(agent, "again", user=user)
            prompt = model.requests[-1].recalled
            self.assertEqual([word for word in ("salary", "holiday", "weather") if word in prompt], [own])
            self.assertIn(f"User: {own}", prompt)
            self.assertIn(f"completed: {own}", prompt)
        self.assertEqual(self.episodes(agent, user=self.bob), ["again", "holiday"])
        self.assertEqual(len(self.episodes(agent)), 6)
        self.request("DELETE", f"/v1/memory/{agent}/episodic", status=204)
        self.assertEqual(self.episodes(agent, user=self.bob), [])
        self.assertEqual(self.erase(self.bob)["memories"], [agent])

    def test_by_default_only_a_users_sessions_share_semantic_memory(self):
        model = self.model(["Noted."])
        agent = self.agent(model, memory={"semantic": {"embeddings": self.embeddings(), "similarity_threshold": -1}})
        for text, fields in [("salary", {"session": "a"}), ("holiday", {"session": "b", "user": self.ann})]:
            self.ask(agent, text, **fields)
        self.ask(agent, "weather")
        for fields, expected in [
            ({"session": "c"}, []),
            ({}, []),
            ({"session": "a"}, ["salary"]),
            ({"session": "d", "user": self.ann}, ["holiday"]),
        ]:
            self.ask(agent, "again", **fields)
            prompt = model.requests[-1].recalled
            self.assertEqual([word for word in ("salary", "holiday", "weather") if word in prompt], expected, fields)

    def test_a_cached_value_is_its_users(self):
        agent = self.agent_with({"name": "cache_store", "type": "builtin"})

        def cache(user, **arguments):
            output = self.ask(agent, json.dumps(["cache_store", {"key": "k", **arguments}]), user=user)["output"]
            return json.loads(output.removeprefix("re: ")).get("value")

        cache(self.ann, action="set", value="pin")
        self.assertEqual([cache(user, action="get") for user in (self.ann, self.bob, None)], ["pin", None, None])
        self.erase(self.ann)
        self.assertIsNone(cache(self.ann, action="get"))

    @with_mesh
    async def test_files_are_their_users_and_go_with_them(self, mesh):
        @mesh.agent(name="diary")
        def diary(line: str) -> str:
            with open("/state/diary", "a") as file:
                file.write(line)
            return Path("/state/diary").read_text()

        async def write(line, **fields):
            return (await asyncio.to_thread(self.ask, "diary", line, **fields))["output"]

        async with mesh:
            for session in (None, "s"):
                self.assertEqual([await write(line, user=self.ann, session=session) for line in "ab"], ["a", "ab"])
            self.assertEqual([await write("c", user=self.bob), await write("d")], ["c", "d"])
            self.erase(self.ann)
            for session in (None, "s"):
                self.assertEqual(await write("e", user=self.ann, session=session), "e")
            self.assertEqual(await write("f", user=self.bob), "cf")

    def test_a_session_belongs_to_its_first_user(self):
        model = self.model(["Noted."])
        agent = self.remembering(model)
        self.ask(agent, "earlier", session="s")
        self.ask(agent, "later", session="s", user=self.ann)
        self.assertEqual(model.requests[1].contents("user")[::2], ["earlier", "later"])
        self.assertRegex(model.requests[1].recalled, "(?s)User: earlier.*completed: earlier")
        refusal = self.post_run(agent, {"input": "hi", "session": "s", "user": self.bob}, status=409)
        self.assertIn("belongs to another user", refusal["error"]["message"])
        self.assertEqual(self.ask(agent, session="s")["user"], self.ann)
        self.assertEqual(self.get(f"/v1/agents/{agent}/sessions/s")["user"], self.ann)
        self.assertEqual(self.erase(self.ann)["runs"], 3)
        self.ask(agent, "anew", session="s", user=self.bob)
        self.assertEqual([message["content"] for message in model.requests[-1].body["messages"]], ["anew"])

    def test_an_idempotency_key_gives_no_run_to_another_user(self):
        agent, headers = self.agent(self.model(echo)), {"Idempotency-Key": "k"}
        for user, status in [(self.ann, 200), (self.bob, 409), (self.ann, 200)]:
            self.post_run(agent, {"input": "hi", "user": user}, headers=headers, status=status)

    def test_whatever_names_a_session_is_obeyed_or_refused(self):
        agent, header = self.agent(self.model(echo)), {"Meshnode-Session": "h"}
        self.assertEqual(self.post_run(agent, {"input": "hi"}, headers=header)["session"], "h")
        self.post_run(agent, {"query": "hi", "sessionId": "camel"})
        self.assertEqual(self.conversation(agent, "camel")[0], ("user", "hi"))
        for body in [{"input": "hi", "session": "s"}, {"query": "hi", "session_id": "s"}]:
            self.assertIn("two sessions", self.post_run(agent, body, headers=header, status=400)["error"]["message"])
        for body in [{"input": "hi", "session_id": "s"}, {"query": "hi", "session_id": 7}]:
            self.post_run(agent, body, status=400)
        for user in (self.ann, self.bob):
            self.post_run(agent, {"query": "hi", "user": user})
        sessions = {run["session"] for run in self.get(f"/v1/runs?agent={agent}")["runs"] if run["user"]}
        self.assertEqual(len(sessions), 2)

    def test_the_websocket_streams_tokens_and_obeys_each_message(self):
        agent = self.agent(self.model(["one ", "two"]))
        fields = [{}, {"session_id": "m", "user": self.ann}, {"session": "m", "user": self.bob}, {"session": 1}]

        async def talk():
            async with (
                aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(self.node.data / "api.sock"))) as client,
                client.ws_connect(f"http://node/v1/ws/agent/{agent}?session_id=q") as socket,
            ):
                for more in fields:
                    await socket.send_json({"query": "hi", **more})
                messages = []
                while sum(message["type"] in ("done", "error") for message in messages) < len(fields):
                    messages.append(await socket.receive_json(timeout=PATIENCE))
                return messages

        messages = asyncio.run(talk())
        ends = [each.get("session_id") or each["error"] for each in messages if each["type"] in ("done", "error")]
        self.assertEqual(ends, ["q", "m", "conflict", "invalid_argument"])
        self.assertEqual("".join(each["content"] for each in messages if each["type"] == "token"), "one two" * 2)

    def test_each_user_has_a_daily_budget(self):
        agent, key = self.agent(self.model(echo)), self.key(user_tokens_per_day=TOKENS_IN + TOKENS_OUT)
        self.assertEqual(self.run_as(key, agent, user=self.ann, session="s")["status"], "completed")
        self.assertEqual(self.run_as(key, agent, user=self.ann, status=429)["error"]["code"], "budget_exceeded")
        self.run_as(key, agent, session="s", status=429)
        self.assertEqual(self.run_as(key, agent, user=self.bob)["status"], "completed")

    def test_apply_warns_of_shared_memory(self):
        def warnings(**spec):
            document = json.loads(self.definition(f"warned{next(NUMBERS)}", self.model(echo), **spec))
            return json.dumps(self.request("POST", "/v1/definitions", document))

        semantic = {"embeddings": self.embeddings()}
        shared = {**semantic, "scope": "agent"}
        self.assertIn("semantic is shared between all sessions", warnings(memory={"semantic": shared}))
        self.assertNotIn("is shared", warnings(memory={"semantic": semantic}))
        self.assertIn("episodic is shared between all sessions", warnings(memory={"episodic": {"scope": "agent"}}))
        self.assertNotIn("is shared", warnings(memory={"semantic": {**semantic, "scope": "session"}, "episodic": {}}))

    def test_deleting_a_session_removes_its_episodes_everywhere(self):
        agent = self.agent(self.model([Status(400, "no")], ["ok"]), memory={"episodic": {"scope": "agent"}})
        self.ask(agent, "failed", session="a/b c", user=self.ann, status="failed")
        self.ask(agent, "kept", session="other", user=self.ann)
        self.request("DELETE", f"/v1/agents/{agent}/sessions/a%2Fb%20c?runs=false", status=204)
        self.assertEqual([self.episodes(agent), self.episodes(agent, user=self.ann)], [["kept"], ["kept"]])

    def test_erasure_removes_open_runs_children_files_and_memory(self):
        child = self.agent(self.model(["partial", self.gate()]))
        waiting = self.agent(self.model([Call("delegate", {"query": "passport"})]), tools=[agent_tool(child)])
        agent, retired = self.remembering(self.model(["Noted."])), self.remembering(self.model(["Noted."]))
        file = {"name": "scan.txt", "data": base64.b64encode(b"passport").decode()}
        self.ask(agent, "passport " * 10_000, user=self.ann, session="s", files=[file])
        self.ask(agent, "holiday", user=self.bob, session="t")
        self.ask(retired, "passport", user=self.ann)
        self.succeed(self.node.command("delete", "agent", retired))
        for _ in range(2):
            self.start(waiting, "passport", user=self.ann, session="s")
        self.runs(f"agent={child}", 1)

        self.assertIn(
            "Erased 5 runs and 2 sessions", self.succeed(self.node.command("users", "erase", self.ann)).stdout
        )
        self.assertEqual(self.get(f"/v1/runs?q=passport&{urlencode({'user': self.ann})}")["runs"], [])
        self.assertEqual(self.get(f"/v1/runs?agent={child}")["runs"], [])
        self.get(f"/v1/agents/{agent}/sessions/s", status=404)
        self.assertEqual((self.episodes(agent), self.episodes(retired)), (["holiday"], []))
        self.remembering(self.model(["Noted."]), name=retired)
        for name, user, count in [(agent, self.ann, 0), (retired, self.ann, 0), (agent, self.bob, 2)]:
            found = self.get(f"/v1/memory/{name}/semantic?{urlencode({'query': 'passport', 'user': user})}")
            self.assertEqual(len(found["results"]), count)
        repeated = self.erase(self.ann)
        self.assertEqual((repeated["runs"], repeated["sessions"], repeated["memories"]), (0, 0, []))

    def test_a_teams_admin_reaches_no_other_teams_users(self):
        document = json.loads(self.definition(f"blue{next(NUMBERS)}", self.model(echo)))
        document["metadata"]["namespace"] = "blue"
        self.request("POST", "/v1/definitions", document)
        shop, blue, red = self.key(namespace="blue"), *(self.key("admin", namespace=each) for each in ("blue", "red"))
        self.run_as(shop, document["metadata"]["name"], user=self.ann, session="s")
        path, owner = f"/v1/users/{quote(self.ann, safe='')}", f"?owner={self.name_of(shop)}"
        self.fetch(red, "DELETE", path + owner, status=403)
        self.assertEqual(self.fetch(red, "DELETE", path).json["other_owners"], [])
        self.assertEqual(self.fetch(red, "GET", "/v1/runs").json["runs"], [])
        self.assertEqual(self.fetch(red, "POST", "/v1/runs/delete?status=completed").json["count"], 0)
        self.assertEqual(self.fetch(red, "GET", "/v1/usage").json["rows"], [])
        erased = self.fetch(blue, "DELETE", path + owner).json
        self.assertEqual((erased["runs"], erased["sessions"]), (1, 1))

    def test_erasure_stays_with_one_owner(self):
        agent, first, second = self.agent(self.model(echo)), self.key(), self.key()
        runs = [self.run_as(key, agent, user=self.ann, session="s")["id"] for key in (first, second)]
        self.assertEqual(self.erase(self.ann)["other_owners"], sorted(map(self.name_of, (first, second))))
        path = f"/v1/users/{quote(self.ann, safe='')}"
        self.fetch(first, "DELETE", f"{path}?owner={self.name_of(second)}", status=403)
        self.fetch(self.key("observer"), "DELETE", path, status=403)
        erased = self.fetch(first, "DELETE", path).json
        self.assertEqual((erased["runs"], erased["other_owners"]), (1, []))
        self.get(f"/v1/runs/{runs[1]}")
        self.request("DELETE", f"{path}?owner=misspelled", status=404)
        self.ask(agent, user=self.ann)
        for said in "Erased 1 run", "Found no data":
            self.refuse(result := self.node.command("users", "erase", self.ann), 1, "other owners still have")
            self.assertIn(said, result.stdout)
        self.request("DELETE", f"{path}?owner={self.name_of(second)}")
        [entry] = self.get(f"/v1/audit?action=user&subject={self.name_of(second)}")["entries"]
        details = {"runs": 1, "sessions": 1, "complete": True}
        self.assertEqual((entry["credential"], entry["details"]), ("node:admin", details))
        self.get(f"/v1/runs/{runs[1]}", status=404)
