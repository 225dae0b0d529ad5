"""A node that is low on disk refuses new work at once, and serves reads and deletes."""

import json
import re
import unittest
from concurrent.futures import ThreadPoolExecutor

from base_support import WithBases
from disks import MIB, SmallDisk, small_node, unavailable
from fault_support import apply_flows, flow, metric
from memory_support import MemoryCase
from sandbox_support import RUN_CODE, cached, obey, require_namespaces, rounds, shell
from support import Mesh, MeshCase
from workspace_support import of_session, write

WHY_NOT = unavailable()
# The reserve of a small disk is 32 MiB, and accepted runs may use half of it.
LOW, VERY_LOW = 28 * MIB, 12 * MIB
# A node repeats a command for 30 s if it takes the refusal for a passing one.
AT_ONCE_SECONDS = 10
REFUSED = 'meshnode_messages_refused_total{code="overloaded"}'


@unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
class NoSize(MeshCase):
    def test_a_file_system_that_reports_no_size_is_not_full(self):
        _, node = small_node(self, "alpha", None)
        node.start()
        node.wait_until("the host is advertised", lambda: "cpu.cores" in node.status()["members"][0]["capabilities"])
        self.assertNotIn("disk.free", node.status()["members"][0]["capabilities"])
        for _ in range(20):
            response = node.request("POST", "/v1/call/meshnode/counter/probe", '{"add":1}')
            self.assertEqual(response.status, 200, response.body)


@unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
class LowDisk(WithBases, MemoryCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        data = cls.mesh.folder / "alpha"
        data.mkdir(mode=0o700)
        cls.disk = SmallDisk(data, 160)
        cls.addClassCleanup(cls.disk.close)
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.node("alpha", "--data", str(data), host=cls.disk)
        cls.node.data = cls.disk.inside
        cls.nodes = [cls.node.start()]
        apply_flows(cls.nodes, same=[], waits={"receive": "go"}, fails={"fail": "no"}, asks={"approval": "May I?"})

    def probe(self):
        return self.node.request("POST", "/v1/call/meshnode/counter/probe", '{"add":1}')

    def refuses_with_at_most(self, free):
        response = self.probe()
        return response.status == 429 and int(re.search(rb"(\d+) MiB are left", response.body)[1]) * MIB <= free

    def fill(self, free):
        def is_measured():
            # The node drops its idle caches when the disk gets low, which may be after the filling.
            self.disk.fill(until=free)
            return self.refuses_with_at_most(free) and not cached(self.node) and self.disk.free <= free

        self.addCleanup(self.empty)
        # The node measures once a second. If it did so during the filling, it refuses less than it will afterwards.
        self.node.wait_until("the node has measured the filled disk", is_measured)

    def empty(self):
        (self.disk.inside / "filler").unlink(missing_ok=True)
        self.node.wait_until("the node takes messages", lambda: self.probe().status != 429)

    def unexpected(self, requests, is_expected):
        def check(method, path, body=None):
            headers = {"Content-Type": "application/json"}
            try:
                response = self.node.request(method, path, body and json.dumps(body), headers, AT_ONCE_SECONDS)
            except TimeoutError:
                return f"{method} {path}: no answer"
            return None if is_expected(response) else f"{method} {path}: {response.status} {response.body[:300]}"

        with ThreadPoolExecutor(4) as pool:
            return list(filter(None, pool.map(lambda request: check(*request), requests)))

    def test_every_kind_of_new_work_is_refused_at_once(self):
        agent, pipeline = self.agent(self.model(["Hello."])), self.pipeline()
        failed, waiting = self.ask("fails", status="failed")["id"], self.start("waits")
        self.fill(LOW)
        before = [run["id"] for run in self.get("/v1/runs")["runs"]]
        requests = [
            ("POST", "/v1/agents/same/run", {"input": 1}),
            ("POST", "/v1/agents/same/run", {"input": "x" * 300_000}),
            ("POST", f"/v1/agents/{agent}/run", {"input": "hi", "session": "new", "user": "ann"}),
            ("POST", f"/v1/agents/{agent}/run", {"input": "hi", "files": [{"name": "a.txt", "data": "aGk="}]}),
            ("POST", f"/v1/agents/{agent}/run", {"query": "hi"}),
            ("POST", f"/v1/agents/{agent}/evaluate", {"case": {"input": "hi"}}),
            ("POST", "/v1/drafts/draft/run", {"definition": json.dumps(flow("draft", [])), "input": 1}),
            ("POST", "/v1/chat/completions", {"model": agent, "messages": [{"role": "user", "content": "hi"}]}),
            ("POST", "/v1/responses", {"model": agent, "input": "hi"}),
            ("POST", f"/v1/runs/{failed}/retry"),
            ("POST", f"/v1/runs/{waiting}/signals/go", {"input": 1}),
            ("POST", "/v1/rag/ingest", {"pipeline": pipeline, "source": "a.md", "document": "red apples"}),
            ("PUT", "/v1/schedules/new", {"agent": "same", "input": 1, "every_ms": 3_600_000}),
            ("PUT", "/v1/kv/new", "value"),
            ("PUT", "/v1/artifacts/new", "x" * 300_000),
        ]

        def is_refused(response):
            return response.status == 429 and b"disk" in response.body and "Retry-After" in response.headers

        self.assertEqual(self.unexpected(requests, is_refused), [])
        self.assertEqual([run["id"] for run in self.get("/v1/runs")["runs"]], before)
        self.empty()
        self.request("POST", f"/v1/runs/{failed}/retry", status=202)

    def test_reads_cancels_and_deletes_work_with_the_last_of_the_reserve(self):
        memory = {"semantic": {"embeddings": self.embeddings()}, "episodic": {}}
        agent, pipeline = self.agent(self.model(["Noted."]), memory=memory), self.pipeline()
        run = self.ask(agent, session="old", files=[{"name": "a.txt", "data": "aGk="}])["id"]
        self.ask(agent, session="bobs", user="bob")
        for session in "rewound", "whole":
            self.ask(agent, session=session)
        large, waiting = self.ask("same", "x" * 300_000)["id"], self.start("waits")
        executing = self.start(self.agent(model := self.model([self.gate()])), session="busy")
        self.node.wait_until("the model is asked", lambda: model.requests)
        self.ask("same", labels={"batch": "old"})
        for source in "ab":
            self.ingest(pipeline, source, "red apples")
        self.request("PUT", "/v1/schedules/old", {"agent": "same", "input": 1, "every_ms": 3_600_000})
        self.request("PUT", "/v1/kv/old", "value")
        self.request("PUT", "/v1/artifacts/old", "x" * 300_000)
        self.request("POST", "/v1/call/meshnode/counter/old", {"add": 1})
        self.request("POST", "/v1/apikeys", {"name": "old", "role": "invoker"}, status=201)
        self.fill(VERY_LOW)

        documents = f"rag/pipelines/{pipeline}/documents"
        stored = [f"runs/{run}", f"runs/{large}", "kv/old", "artifacts/old", "schedules/old"]
        stored += [f"agents/{agent}/sessions/old", f"agents/{agent}/files", f"memory/{agent}/episodic"]
        stored += ["state/meshnode/counter/old"]
        reads = [*stored, documents, f"memory/{agent}/semantic?query=hello", f"cases?run={large}"]
        reads += [f"runs/{run}/{part}" for part in ("steps", "events", "files/0")]
        reads += ["runs?q=hello", "sessions", "usage", "audit", "kv", "schedules", "versions", "deadletters", "serving"]
        deletes = [path + "?runs=false" * ("/sessions/" in path) for path in stored]
        deletes += [f"{documents}?source=a", f"memory/{agent}/semantic", "users/bob", "apikeys/old"]
        batches = [
            [("GET", f"/v1/{path}") for path in reads],
            [("POST", "/v1/rag/query", {"pipeline": pipeline, "query": "apples"})],
            [("POST", f"/v1/runs/{each}/cancel") for each in (waiting, executing)],
            [("POST", f"/v1/agents/{agent}/sessions/rewound/rewind", {"before": "0.0"})],
            [("DELETE", f"/v1/agents/{agent}/sessions/whole?runs=true")],
            [("DELETE", f"/v1/{path}") for path in deletes],
            [("DELETE", f"/v1/{documents}"), ("POST", "/v1/runs/delete?label=batch=old")],
            [("DELETE", f"/v1/rag/pipelines/{pipeline}"), ("DELETE", f"/v1/definitions/{agent}?kind=Agent")],
        ]
        failures = [each for requests in batches for each in self.unexpected(requests, lambda got: got.status < 300)]
        self.assertEqual(failures, [])
        self.get(f"/v1/runs/{large}", status=404)
        self.runs("label=batch=old", 0)

    def test_single_files_of_workspaces_and_bases_are_deleted_with_the_last_of_the_reserve(self):
        agent, files = self.coder(), {"a": "1", "b": "2", "c": "3"}
        for session in "s", "rewound":
            self.put(agent, files, session)
            self.ask(agent, rounds(write("own", "4")), session=session)
        self.put(agent, {"later": "5"}, "rewound")
        self.put_base(agent, files)
        self.fill(VERY_LOW)

        self.put(agent, {}, path="a", replace="true")
        self.assertEqual(self.files(of_session(agent)), {"b": "2", "c": "3", "own": "4"})
        self.put(agent, {"b": "new"}, replace="true", status=429)
        self.put(agent, {"b": "2"}, replace="true")
        self.put(agent, {"empty": ""}, status=429)
        self.assertEqual(self.files(of_session(agent)), {"b": "2"})
        self.put_base(agent, {}, path="a", replace="true")
        self.assertEqual(self.base_files(agent), {"b": "2", "c": "3"})
        self.request("DELETE", f"/v1/agents/{agent}/bases/default", status=204)
        self.request("POST", f"/v1/agents/{agent}/sessions/rewound/rewind", {"before": "0.0"})
        self.assertEqual(self.files(of_session(agent, "rewound")), files)

    def test_an_idle_workspace_leaves_the_cache_before_work_is_refused(self):
        require_namespaces()
        agent = self.agent(self.model(obey), tools=[RUN_CODE])
        self.ask(agent, rounds(shell("head -c 4M /dev/zero > build.o")), session="idle")
        self.assertTrue(cached(self.node))
        self.disk.fill(until=44 * MIB)
        self.addCleanup(self.empty)
        self.node.wait_until("the cache is dropped", lambda: not cached(self.node))
        self.assertEqual(self.probe().status, 200)
        self.empty()
        self.assertIn("4194304", self.ask(agent, rounds(shell("wc -c build.o")), session="idle")["output"])

    def test_the_repeat_of_an_accepted_start_finds_its_run(self):
        def start(value):
            body = json.dumps({"input": value}).encode()
            return self.node.request("POST", "/v1/agents/same/run", body, {"Idempotency-Key": "before"})

        run = start(1).json["id"]
        self.fill(LOW)
        self.assertEqual(start(1).json["id"], run)
        self.assertEqual(start(2).status, 429)

    def test_an_accepted_run_continues_within_the_reserve(self):
        gate = self.gate()
        run, asking = self.start(self.agent(self.model([gate, "Done."])), session="s"), self.start("asks")
        self.node.wait_until("the run asks", lambda: self.get(f"/v1/runs/{asking}")["question"])
        self.fill(LOW)
        gate.set()
        self.assertEqual(self.wait_run(run)["output"], "Done.")
        self.request("POST", f"/v1/runs/{asking}/resume", {"input": True})
        self.wait_run(asking)

    def test_an_accepted_run_waits_for_room_and_repeats_no_step(self):
        gate = self.gate()
        model = self.model([gate, "Done."])
        apply_flows(self.nodes, parent=[{"flow": self.agent(model)}, {"flow": "same"}])
        run = self.start("parent")
        self.node.wait_until("the model is asked", lambda: model.requests)
        self.fill(VERY_LOW)
        refused = metric(self.node, REFUSED)
        gate.set()
        self.node.wait_until("the step's result is refused", lambda: metric(self.node, REFUSED) >= refused + 2)
        self.assertEqual(self.get(f"/v1/runs/{run}")["status"], "running")
        self.empty()
        self.assertEqual((self.wait_run(run)["output"], len(model.requests)), ("Done.", 1))


if __name__ == "__main__":
    unittest.main()
