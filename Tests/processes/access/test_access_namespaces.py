"""Two teams on one node: their shared state, workers, calls and definitions, and what an admin shares."""

import asyncio
import contextlib
import json
import os
import pathlib
import re
import subprocess

from access_support import AccessCase
from agent_support import NUMBERS, webhook_tool
from event_support import next_event
from scripted import echo
from sdk_support import eventually, spawn_python
from serving_support import ENGINE
from support import PATIENCE, ROOT
from typed_support import fails, prints, script_of

# isort: split
from meshnode import ActorContext, AgentMesh, Context, MeshError

HANDLERS = ROOT / "Tests/processes/support/asya_handlers.py"
EPHEMERAL = {"Meshnode-Delivery": "ephemeral"}


class Namespaces(AccessCase):
    def setUp(self):
        self.a, self.b = self.key("admin", namespace="a"), self.key("admin", namespace="b")
        self.token = (self.node.data / "admin.token").read_text().strip()

    def flow(self, key, flow, **metadata):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(key, "Flow", name, {"flow": flow}, **metadata)
        return name

    def share(self, **spec):
        name = f"share{next(NUMBERS)}"
        self.apply_as(None, "Share", name, {"with": ["a"], **spec})
        return lambda: self.request("DELETE", f"/v1/definitions/{name}?kind=share", status=204)

    def sdk(self, key):
        return AgentMesh(self.url, token=key, drain_timeout=1)

    def asya_worker(self, namespace, handler, name):
        key = self.key("worker", namespace=namespace)
        arguments = ("-m", "meshnode", "worker", f"{HANDLERS}:{handler}", "--name", name)
        worker = spawn_python(self.mesh, *arguments, MESHNODE_NODE=self.url, MESHNODE_API_KEY=key)
        self.addCleanup(worker.process.kill)
        self.node.wait_until("the worker is attached", lambda: "serving" in worker.text())
        return worker

    def assert_not_found(self, run, agent):
        self.assertEqual(run["status"], "failed", run)
        self.assertIn(f"there is no agent '{agent}'", run["error"]["message"])

    def test_each_namespace_has_its_own_keys_and_artifacts(self):
        keys = {"b": self.b, "none": self.token, "a": self.a}
        with self.opened(self.a, "GET", "/v1/kv?watch=true&prefix=plan") as watch:
            next_event(watch, "ready")
            for space in ("kv", "artifacts"):
                for text, key in keys.items():
                    self.fetch(key, "PUT", f"/v1/{space}/plan", text)
                for text, key in keys.items():
                    entries = self.fetch(key, "GET", f"/v1/{space}").json["entries"]
                    self.assertEqual([(each["key"], json.loads(each["text"])) for each in entries], [("plan", text)])
                self.assertEqual(self.get(f"/v1/{space}/plan?namespace=b"), "b")
                self.fetch(self.a, "GET", f"/v1/{space}/plan?namespace=b", status=403)
            self.assertEqual(
                self.succeed(self.node.command("kv", "get", "plan", "--namespace", "b")).stdout.strip(), '"b"'
            )
            self.assertEqual(next_event(watch, "put")["text"], '"a"')

    def test_subjects_and_errors_stay_in_their_namespace(self):
        agent, keys = self.flow(self.b, []), {"a": self.a, "b": self.b, "none": self.token}
        with contextlib.ExitStack() as stack:
            streams = {
                name: stack.enter_context(self.opened(key, "GET", "/v1/subjects/%3E")) for name, key in keys.items()
            }
            for stream in streams.values():
                next_event(stream, "ready")
            for subject in (f"mesh.errors.{agent}", "news", "end"):
                for name, key in keys.items():
                    self.fetch(key, "POST", f"/v1/subjects/{subject}", name, status=204)
            heard = {name: [] for name in keys}
            for name, stream in streams.items():
                while (message := next_event(stream, "message"))["subject"] != "end":
                    heard[name].append(json.loads(message["text"]))
        self.assertEqual(heard, {"a": ["a", "a"], "b": ["b", "none", "b"], "none": ["b", "none", "none"]})

    def test_calls_stay_in_the_namespace_whoever_starts_a_teams_code(self):
        private = self.flow(self.b, {"map": "'private'"})
        teams, admins = self.flow(self.a, [private]), self.flow(None, [private], namespace="a")
        for headers in ({}, EPHEMERAL):
            for key, agent in [
                (self.a, teams),
                (self.a, admins),
                (self.token, teams),
                (self.token, self.flow(None, [teams])),
            ]:
                self.assert_not_found(self.run_as(key, agent, headers=headers), private)
        failed = self.run_as(self.a, admins)["id"]
        retried = self.request("POST", f"/v1/runs/{failed}/retry", {}, status=202)["id"]
        self.assert_not_found(self.wait_run(retried, "failed"), private)
        # What an admin has applied and started calls any agent, as it always has.
        self.assertEqual(self.ask(admins)["output"], "private")
        self.assertEqual(self.run_as(self.key(), private)["output"], "private")

    def test_a_shared_agent_calls_its_own_helpers_and_its_runs_are_the_callers(self):
        helper = self.flow(self.b, {"map": "'helped'"})
        shared, observers = self.flow(self.b, [helper]), [self.key("observer", namespace=each) for each in "ab"]
        self.run_as(self.a, shared, status=404)
        unshare = self.share(agents=[shared])
        run = self.run_as(self.a, shared, session="s")
        self.assertEqual(run["output"], "helped")
        self.assertEqual(self.run_as(self.a, self.flow(self.a, [shared]), headers=EPHEMERAL)["output"], "helped")
        self.run_as(self.a, helper, status=404)
        self.run_as(self.key(namespace="c"), shared, status=404)
        session = f"/v1/agents/{shared}/sessions/s?owner={self.name_of(self.a)}"
        for observer, statuses in zip(observers, [(200, 200), (404, 403)], strict=True):
            self.fetch(observer, "GET", f"/v1/runs/{run['id']}", status=statuses[0])
            self.fetch(observer, "GET", session, status=statuses[1])
        listed = [self.fetch(key, "GET", f"/v1/runs?agent={shared}").json["runs"] for key in observers]
        self.assertEqual([len(runs) for runs in listed], [1, 0])
        for method, path in [("GET", f"/v1/agents/{shared}/files"), ("DELETE", f"/v1/definitions/{shared}?kind=flow")]:
            self.fetch(self.a, method, path, status=404)
        unshare()
        self.run_as(self.a, shared, status=404)

    def test_a_served_model_must_be_shared(self):
        self.apply_as(None, "Model", "tiny", {"command": ENGINE})
        chat = {"model": "tiny", "messages": [{"role": "user", "content": "hi"}]}
        spec = {"model": {"primary": {"provider": "mesh", "model": "tiny"}}}
        self.fetch(self.a, "POST", "/v1/chat/completions", chat, status=404)
        self.apply_as(self.a, "Agent", "uses-tiny", spec, status=403)
        unshare = self.share(models=["tiny"])
        self.fetch(self.a, "POST", "/v1/chat/completions", chat)
        self.fetch(self.b, "POST", "/v1/chat/completions", chat, status=404)
        self.apply_as(self.a, "Agent", "uses-tiny", spec)
        self.assertEqual(self.run_as(self.a, "uses-tiny")["status"], "completed")

        async def main():
            worker = self.sdk(self.a)

            @worker.agent
            async def asks_tiny(text: str, ctx: Context) -> str:
                return await ctx.chat("uses-tiny", text)

            async with worker:
                await worker.call("asks_tiny", "hi")
                unshare()
                with self.assertRaisesRegex(MeshError, "there is no model"):
                    await worker.call("asks_tiny", "hi")

        asyncio.run(asyncio.wait_for(main(), PATIENCE))
        self.assertIn("model/tiny", self.run_as(self.token, "uses-tiny", status=403)["error"]["message"])

    def test_an_agent_uses_only_the_pipelines_of_its_namespace(self):
        model, pipeline = self.model(echo), {"embeddings": self.embeddings()}
        spec = self.agent_spec(model, knowledge={"pipeline": "later"})
        self.apply_as(self.a, "Agent", "early", spec)
        self.apply_as(self.b, "RAGPipeline", "later", pipeline)
        self.fetch(self.b, "POST", "/v1/rag/ingest", {"pipeline": "later", "document": "hello private words"})
        self.run_as(self.a, "early", status=403)
        self.apply_as(
            self.a,
            "Agent",
            "late",
            self.agent_spec(model, tools=[{"name": "r", "type": "rag", "pipeline": "later"}]),
            403,
        )
        self.apply_as(self.b, "Agent", "own", spec)
        self.run_as(self.b, "own")
        self.assertIn("private words", json.dumps(model.requests[-1].body))

    def test_a_workers_search_is_recorded_and_stays_in_its_namespace(self):
        spec = {"embeddings": {**self.embeddings(), "prefix": {"query": "q: "}}, "retrieval": {"mode": "hybrid"}}
        for key, name in ((self.a, "ours"), (self.b, "theirs"), (None, "admins")):
            self.apply_as(key, "RAGPipeline", name, spec)

        async def finder(pipeline: str, ctx: Context) -> list[str]:
            found = await ctx.search(pipeline, "frogs", top_k=1)
            if found:
                await ctx.ask("Go on?")
            return [each.content for each in found]

        async def main():
            first, second = self.sdk(self.a), self.sdk(self.a)
            for worker in (first, second):
                worker.agent(finder)
            async with first, self.sdk(self.token) as admin:
                for delivery in ("durable", "ephemeral"):
                    self.assertEqual(await first.call("finder", "ours", delivery=delivery), [])
                    for name in ("theirs", "admins", "absent"):
                        with self.assertRaisesRegex(MeshError, f"there is no RAG pipeline '{name}'"):
                            await admin.call("finder", name, delivery=delivery)
                await first.ingest("ours", "green frogs", source="a.html", metadata={"year": 2020})
                run = await first.start("finder", "ours")
                await run.wait()
            async with second:
                await second.ingest("ours", b"<p>red frogs</p>", source="a.html")
                self.assertEqual([each.content for each in await second.search("ours", "frogs")], ["red frogs"])
                await second.get_run(run.id).resume("yes")
                self.assertEqual(await second.get_run(run.id).result(), ["green frogs"])
            return run.id

        view = self.get(f"/v1/runs/{asyncio.run(asyncio.wait_for(main(), PATIENCE))}")
        self.assertEqual([(each["pipeline"], each["source"]) for each in view["sources"]], [("ours", "a.html")])

    def test_a_teams_definition_cannot_use_a_nodes_programs_environment_or_files(self):
        model, hook = self.model(echo), webhook_tool(self.webhook(["ok"]))
        builtin = {"name": "t", "type": "builtin"}
        for spec, cause in [
            ({"tools": [{"name": "t", "command": ["true"], "type": "exec"}]}, "type: exec"),
            ({"tools": [{"name": "t", "type": "mcp_stdio", "command": ["true"]}]}, "type: mcp_stdio"),
            ({"tools": [{**builtin, "name": "read_file", "config": {"directory": "/srv"}}]}, "config.directory"),
            (
                {"tools": [{**builtin, "builtin": "sql_query", "config": {"connection_string": "/srv/a.db"}}]},
                "sql_query",
            ),
            (
                {"tools": [{**builtin, "builtin": "http_request", "config": {"allow_localhost": True}}]},
                "allow_localhost",
            ),
            ({"tools": [{**hook, "headers": {"X-Note": "${HOME}"}}]}, "headers with a variable"),
            ({"tools": [{**hook, "api_key_file": "/srv/key"}]}, "api_key_file"),
            ({"primary": {"api_key_env": "MODEL_KEY"}}, "api_key_env"),
            ({"primary": {"token": {"command": ["true"]}}}, "primary.token"),
            ({"primary": {"oauth": {"token_url": model.url, "client_id": "a", "client_secret_env": "K"}}}, "oauth"),
            ({"primary": {"headers": {"X-Note": "${MODEL_KEY}"}}}, "headers with a variable"),
            (
                {"memory": {"semantic": {"embeddings": {**self.embeddings(), "token": {"command": ["true"]}}}}},
                "embeddings.token",
            ),
            ({"primary": {"provider": "anthropic", "endpoint": None}}, "ANTHROPIC_API_KEY"),
            ({"memory": {"semantic": {"embeddings": {**self.embeddings(), "api_key_env": "K"}}}}, "api_key_env"),
            ({"channels": [{"type": "whatsapp"}]}, "channels"),
        ]:
            with self.subTest(cause):
                refusal = self.apply_as(self.a, "Agent", "refused", self.agent_spec(model, **spec), 403)
                self.assertIn(cause, refusal["error"]["message"])
        for kind, spec in [
            ("Actor", {"path": "/x/{id}", "handler": {"exec": {"command": ["true"]}}}),
            ("Model", {"command": ["true"]}),
            ("Worker", {"command": ["true"]}),
            ("Share", {"agents": ["x"], "with": ["a"]}),
            ("Schedule", {"to": "/meshnode/echo/a", "every": "1d"}),
            ("RAGPipeline", {"embeddings": self.embeddings(), "vector_store": {"backend": "qdrant", "url": model.url}}),
        ]:
            with self.subTest(kind):
                self.apply_as(self.a, kind, "refused", spec, 403)
        self.apply_as(self.a, "Flow", "refused", {"flow": []}, 403, namespace="b")
        self.get("/v1/agents/refused", status=404)

    def test_a_name_stays_with_its_namespace_after_a_deletion(self):
        for maker, deleter in [(self.b, self.b), (self.b, self.token), (None, self.token)]:
            name = self.flow(maker, [])
            self.apply_as(self.a, "Flow", name, {"flow": []}, 409)
            self.fetch(deleter, "DELETE", f"/v1/definitions/{name}?kind=flow", status=204)
            self.apply_as(self.a, "Flow", name, {"flow": []}, 409)
            self.apply_as(self.b, "Flow", name, {"flow": []}, 200 if maker else 409)
        self.assertNotIn("Reservation", json.dumps(self.get("/v1/definitions?kind=all")))

    def test_an_admin_is_warned_before_it_takes_a_definition_from_a_team(self):
        (view,) = self.apply_as(None, "Flow", self.flow(self.a, []), {"flow": []})["definitions"]
        self.assertIn("leaves the namespace a", view["warnings"][0])

    def test_the_runs_of_a_teams_schedule_are_the_teams(self):
        private = self.flow(self.b, [])
        agent = self.flow(None, [private], namespace="a")
        self.request("PUT", "/v1/schedules/admins", {"agent": private, "cron": "0 0 1 1 *"})
        self.apply_as(self.a, "Schedule", "admins", {"agent": agent, "every": "1s"}, 409)
        self.apply_as(self.a, "Schedule", "often", {"agent": private, "every": "1s"}, 403)
        self.apply_as(self.a, "Schedule", "often", {"agent": agent, "every": "1s"})
        self.assertEqual(
            [each["name"] for each in self.fetch(self.a, "GET", "/v1/schedules").json["schedules"]], ["often"]
        )
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": self.a}
        self.assertIn("often", self.succeed(self.mesh.command("schedule", "list", environment=client)).stdout)
        failed = f"/v1/runs?agent={agent}&status=failed"
        runs = self.node.wait_until("a run fails", lambda: self.fetch(self.a, "GET", failed).json["runs"])
        self.fetch(self.a, "DELETE", "/v1/definitions/often?kind=schedule", status=204)
        self.assert_not_found(runs[0], private)

    def test_a_teams_worker_declares_a_schedule_of_the_team_and_no_channel(self):
        async def attach(**fields):
            async def yearly(ctx: Context) -> None: ...

            worker = self.sdk(self.a)
            worker.agent(**fields)(yearly)
            async with worker:
                pass

        with self.assertRaisesRegex(MeshError, "may not declare 'channels'"):
            asyncio.run(attach(channels=[{"type": "webhook", "config": {"secret": "${MODEL_KEY}"}}]))
        for schedule in ("0 0 1 1 *", None, "0 0 1 1 *"):
            asyncio.run(attach(schedule=schedule))
        self.fetch(self.b, "POST", "/v1/schedules/yearly/run", status=404)
        run = self.fetch(self.a, "POST", "/v1/schedules/yearly/run").json["run"]
        self.assertEqual(self.cancel(run)["owner"], "a/node:schedules")
        self.fetch(self.a, "DELETE", "/v1/definitions/yearly?kind=function", status=204)

    def test_a_teams_schedule_does_not_enter_the_sessions_of_the_admin_token(self):
        model = self.model(echo)
        shared = self.agent(model)
        self.share(agents=[shared])
        self.ask(shared, "private words", session="s")
        self.apply_as(self.a, "Schedule", "visits", {"agent": shared, "input": "hi", "session": "s", "every": "1s"})
        done = f"/v1/runs?agent={shared}&status=completed"
        runs = self.node.wait_until("a run ends", lambda: self.fetch(self.a, "GET", done).json["runs"])
        self.fetch(self.a, "DELETE", "/v1/definitions/visits?kind=schedule", status=204)
        self.assertEqual(model.requests[1].contents("user"), ["hi"])
        for key, status in [(self.a, 200), (self.b, 403)]:
            self.fetch(key, "GET", f"/v1/agents/{shared}/sessions/s?owner={runs[0]['owner']}", status=status)

    def test_a_replaced_key_stays_in_its_namespace(self):
        replace = ("apikey", "create", self.name_of(self.a), "--role", "admin", "--replace")
        self.refuse(self.node.command(*replace, "--namespace", "b"), 1, "is in the namespace a")
        key = self.succeed(self.node.command(*replace)).stdout.strip()
        self.assertEqual(self.fetch(key, "GET", "/v1/whoami").json["namespace"], "a")

    def test_a_team_keeps_the_data_of_a_key_whose_name_was_used_again(self):
        self.run_as(self.key(name="chat", namespace="a"), self.flow(self.a, []), user="bob", session="s")
        for _ in range(2):
            self.request("DELETE", "/v1/apikeys/chat")
            self.key(name="chat", namespace="b")
        self.assertIn("chat~3", self.succeed(self.node.command("apikey", "list")).stdout)
        self.fetch(self.b, "DELETE", "/v1/users/bob?owner=chat", status=403)
        self.assertEqual(self.fetch(self.a, "DELETE", "/v1/users/bob?owner=chat").json["runs"], 1)

    def test_a_team_cannot_use_up_the_names_of_the_mesh(self):
        key, folder = self.key("admin", namespace="busy"), self.mesh.folder / "busy"
        self.flow(key, [])
        folder.mkdir()
        document = "apiVersion: meshnode/v1\nkind: Flow\nmetadata: {name: NAME}\nspec: {flow: []}\n"
        for part in "ab":
            texts = (document.replace("NAME", f"busy-{part}{number}") for number in range(256))
            (folder / f"{part}.yaml").write_text("---\n".join(texts))
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": key}
        self.refuse(self.mesh.command("apply", "-f", folder, environment=client), 1, "at most 512 names")

    def test_a_share_warns_of_a_name_that_does_not_exist(self):
        spec = {"agents": [self.flow(self.b, []), "misspelled"], "with": ["a", "nobody"]}
        (view,) = self.apply_as(None, "Share", "early", spec)["definitions"]
        expected = ["agent/misspelled does not exist", "no API key or definition has the namespace 'nobody'"]
        self.assertEqual([each.split(";")[0] for each in view["warnings"]], expected)

    def test_a_worker_serves_and_calls_only_in_its_namespace(self):
        private, own = self.flow(self.b, {"map": "'private'"}), self.flow(self.a, {"map": "'own'"})

        def serving(key, name, **fields):
            worker = self.sdk(key)

            @worker.agent(name, **fields)
            async def forward(name: str, ctx: Context) -> str:
                return await ctx.call(name, None)

            return worker

        async def main():
            async with serving(self.key("worker", namespace="a"), "forward"), self.sdk(self.token) as admin:
                self.assertEqual(self.get("/v1/agents/forward")["namespace"], "a")
                listed = [self.fetch(key, "GET", "/v1/workers").json["workers"] for key in (self.a, self.b)]
                self.assertEqual(
                    [["forward" in each["agents"] for each in found].count(True) for found in listed], [1, 0]
                )
                for worker, reason in [
                    (serving(self.b, "forward"), "taken outside the namespace b"),
                    (serving(self.b, "planted", namespace="a"), "may not serve an agent of 'a'"),
                ]:
                    with self.assertRaisesRegex(MeshError, reason):
                        async with worker:
                            pass
                # An admin's worker that joins in does not lift the limit.
                async with serving(self.token, "forward"):
                    self.assertEqual(await admin.call("forward", own), "own")
                    with self.assertRaisesRegex(MeshError, "there is no agent"):
                        await admin.call("forward", private)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_a_teams_worker_gets_neither_the_sessions_nor_the_models_of_a_shared_agent(self):
        model = self.model(echo)
        shared = self.agent(model)
        self.share(agents=[shared])
        self.ask(shared, "private words", session="s")
        self.apply_as(self.a, "Agent", "own-model", self.agent_spec(model))

        async def main():
            worker = self.sdk(self.key("worker", namespace="a"))

            @worker.agent
            async def chatter(text: str, ctx: Context) -> str:
                return await ctx.call(shared, text, session="s")

            @worker.agent
            async def borrower(name: str, ctx: Context) -> str:
                return await ctx.chat(name, "hi")

            async with worker, self.sdk(self.token) as admin:
                self.assertEqual(await admin.call("borrower", "own-model"), "re: hi")
                with self.assertRaisesRegex(MeshError, "there is no model"):
                    await admin.call("borrower", shared)
                for text in ("one", "two"):
                    await admin.call("chatter", text)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))
        self.assertEqual(model.requests[-1].contents("user"), ["one", "two"])

        def agents_in_usage(key):
            return {row["agent"] for row in self.fetch(key, "GET", "/v1/usage").json["rows"]}

        self.node.wait_until("usage is summed", lambda: "borrower" in agents_in_usage(self.a))
        self.assertNotIn("borrower", agents_in_usage(self.b))

    def test_actors_and_their_paths_belong_to_a_namespace(self):
        def serving(key, name, path):
            worker = self.sdk(key)

            @worker.actor(path, name=name)
            class Relay:
                async def on_receive(self, path: str, ctx: ActorContext) -> int:
                    ctx.state["count"] = ctx.state.get("count", 0) + 1
                    if path:
                        ctx.send(path, "")
                    return ctx.state["count"]

            return worker

        async def refused(worker, reason):
            with self.assertRaisesRegex(MeshError, reason):
                async with worker:
                    pass

        async def main():
            async with serving(self.b, "cart", "/cart/{id}") as b, serving(self.a, "desk", "/desk/{id}") as a:
                self.assertEqual(await b.ask("/cart/1", "/cart/2"), 1)

                async def has_arrived():
                    return await b.ask("/cart/2", "") > 1

                await eventually(has_arrived)
                for path, message in [("/cart/1", ""), ("/meshnode/echo/a", ""), ("/desk/1", "/cart/1")]:
                    with self.assertRaisesRegex(MeshError, "has no actor at"):
                        await a.ask(path, message)
                await refused(serving(self.a, "special", "/cart/vip"), "overlaps")
                await refused(serving(self.a, "all", "/{kind}/{id}/x"), "placeholder")
            self.fetch(self.b, "DELETE", "/v1/definitions/cart", status=204)
            await refused(serving(self.a, "heir", "/cart/{id}"), "earlier definition")
            async with serving(self.b, "cart", "/cart/{id}") as b:
                self.assertEqual(await b.ask("/cart/1", ""), 2)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_an_asya_route_reaches_only_what_its_caller_reaches(self):
        self.asya_worker("b", "last", "last")
        of_a, of_b = self.flow(self.a, {"map": "{'in': 'a'}"}), self.flow(self.b, {"map": "{'in': 'b'}"})
        self.share(agents=["last"])

        def routed(key, agent):
            return self.run_as(key, "last", {"payload": {}, "route": [agent]})

        self.assertEqual(routed(self.b, of_b)["output"], {"in": "b"})
        self.assertEqual(routed(self.a, "last")["status"], "completed")
        for key, agent in [(self.b, of_a), (self.token, of_a), (self.a, of_b)]:
            self.assert_not_found(routed(key, agent), agent)

    def test_state_and_the_notice_of_a_workers_death_stay_in_the_namespace(self):
        workers = [self.asya_worker(each, "remember", f"notes-{each}") for each in "ab"]
        self.run_as(self.b, "notes-b", {"name": "plan", "text": "private words"})
        self.assertEqual(self.ask("notes-a", {"name": "list", "text": "tea"})["status"], "completed")
        for key, agent, name in [(self.a, "notes-a", "list"), (self.b, "notes-b", "plan")]:
            files = self.fetch(key, "GET", f"/v1/agents/{agent}/files").json["files"]
            self.assertEqual([pathlib.Path(each["path"]).stem for each in files if each["size"]], [name])
        with self.opened(self.a, "GET", "/v1/subjects/mesh.death.*") as deaths:
            next_event(deaths, "ready")
            for worker, agent in zip(reversed(workers), ("notes-b", "notes-a"), strict=True):
                worker.process.kill()
                path = f"/v1/agents/{agent}"
                self.node.wait_until("it has gone", lambda path=path: self.get(path)["workers"] == 0)
            subjects = iter(lambda: next_event(deaths, "message")["subject"], "mesh.death.notes-a")
            self.assertNotIn("mesh.death.notes-b", list(subjects))

    def test_the_example_of_the_security_guide(self):
        section = re.search(r"^## Two teams.*?(?=^## )", (ROOT / "docs/guides/security.md").read_text(), re.M | re.S)
        expected = [
            prints('legal run review "an offer"', "Reviewed: an offer"),
            fails('sales run review "an offer"'),
            fails("sales kv get plan"),
            prints('sales run review "an offer"', "Reviewed: an offer"),
        ]
        script = script_of(section[0], expected)
        folder = self.mesh.folder / "guide"
        folder.mkdir()
        (folder / "meshnode").symlink_to(self.mesh.binary)
        environment = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "MESHNODE_DATA": str(self.node.data)}
        command = ["bash", "-eux", "-c", script.replace("http://127.0.0.1:7950", self.url)]
        self.succeed(
            subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=3 * PATIENCE)
        )
