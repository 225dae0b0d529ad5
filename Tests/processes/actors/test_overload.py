"""Bursts end, waiting costs nothing, and a backlog is named with its cause."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from repair_support import listed, post
from sdk_support import sockets, spawn_python
from support import NodeCase, Spawned


class Overload(NodeCase):
    worker: Spawned

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.serve()

    @classmethod
    def serve(cls) -> None:
        file = Path(__file__).with_name("busy_actors.py")
        cls.worker = spawn_python(cls.mesh, "-m", "meshnode", "worker", file, MESHNODE_NODE=sockets([cls.node]))
        cls.node.wait_until("the worker is attached", lambda: "serving" in cls.worker.text())

    def noted(self, name: str) -> list[float]:
        file = self.mesh.folder / name
        return sorted(map(float, file.read_text().split())) if file.exists() else []

    def wait_noted(self, name: str, count: int) -> None:
        self.node.wait_until(f"{name} has run {count} times", lambda: len(self.noted(name)) >= count)

    def wait_warning(self, text: str) -> None:
        self.node.wait_until("status warns", lambda: text in str(self.node.status()["node"]["warnings"]), poll=0.5)

    def attempt(self, path: str, method: str, milliseconds: int, **arguments: Any) -> Any:
        deadline = {"Meshnode-Deadline-Ms": str(milliseconds)}
        return self.node.request("POST", f"/v1/call{path}?method={method}", json.dumps(arguments), deadline)

    def test_a_backlog_is_named_uses_no_attempt_and_lets_other_actors_pass(self) -> None:
        post(self.node, "call", "/shops/held", "announce")
        self.node.wait_until("the mailer is full", lambda: listed(self.node, "/mailers/main").get("depth") == 10)
        self.node.wait_until(
            "a caller hears of the mailer",
            lambda: b"/mailers/main" in self.attempt("/shops/held", "write", 500, size=0).body,
        )
        self.assertEqual(post(self.node, "call", "/shops/held", "read"), "")
        post(self.node, "send", "/shops/held", "write", size=1)

        (slow := self.mesh.folder / "slow").touch()
        post(self.node, "call", "/shops/a", "spread", name="render", count=400)
        self.wait_warning("has a backlog of")
        self.assertEqual(post(self.node, "call", "/shops/other", "read"), "")
        stuck = self.node.request("GET", "/v1/actors?stuck=true&prefix=/jobs/").json["actors"]
        self.assertRegex(stuck[0]["stuck"], r"^its worker \S+ has a backlog of \d+ turns$")
        errors = (self.attempt(each["path"], "count", 300).body for each in stuck)
        self.assertTrue(any(b"has a backlog of" in error for error in errors))
        self.assertLess(len(self.noted("render")), 400)
        slow.unlink()

        self.wait_warning("it has sent to /mailers/main, and waits for room")
        self.refuse(self.node.command("actors", "skip", "/shops/held"), 1, "not known to be stuck")
        (self.mesh.folder / "mail").touch()
        self.assertEqual(post(self.node, "call", "/shops/held", "read"), "x")
        self.wait_noted("render", 400)
        self.assertEqual(len(self.noted("render")), 400)
        self.assertEqual(self.node.request("GET", "/v1/deadletters").json["dead_letters"], [])

    def test_turns_that_wait_for_each_other_all_begin(self) -> None:
        for name in "gather", "meet":
            post(self.node, "call", "/shops/b", "spread", name=name, count=300)
            self.wait_noted(name, 300)
        arrivals = self.noted("arrive")
        self.assertGreater(arrivals[256] - arrivals[0], 2, "further threads start only when the first are stuck")

    def test_under_ten_times_the_load_turns_go_to_calls_that_are_still_awaited(self) -> None:
        for actors in 1, 100:
            with self.subTest(actors=actors), ThreadPoolExecutor(250) as pool:
                calls, before = [], 0
                for index in range(600):
                    # The first expired calls are what shows the overload.
                    if index == 300:
                        before = len(self.noted("compute"))
                        answered = sum(call.done() and call.result().status == 200 for call in calls)
                    calls.append(pool.submit(self.attempt, f"/jobs/hot{index % actors}", "compute", 2000))
                    time.sleep(0.01)
                answered = sum(call.result().status == 200 for call in calls) - answered
                turns = len(self.noted("compute")) - before
                self.assertGreater(turns, 10)
                self.assertGreaterEqual(answered, 0.8 * turns)

    def test_actors_without_a_worker_rest_until_one_attaches(self) -> None:
        self.worker.process.terminate()
        self.node.wait_until("it has gone", lambda: not self.node.request("GET", "/v1/workers").json["workers"])
        before = len(self.noted("count"))
        for index in range(50):
            post(self.node, "send", f"/jobs/rest{index}", "count")
        self.assertIn(b"no worker has taken it", self.attempt("/jobs/rest0", "count", 300).body)
        self.serve()
        self.wait_noted("count", before + 50)
        self.assertEqual(self.node.log.read_text().count("messages wait for a worker"), 1)

    def test_an_actor_at_its_limit_of_timers_can_replace_one(self) -> None:
        for name in "abca":
            post(self.node, "call", "/mailers/timed", "remind", name=name)
        self.assertIn(b"3 of these wait already", self.attempt("/mailers/timed", "remind", 1000, name="d").body)

    def test_a_field_that_is_too_large_is_named(self) -> None:
        self.assertIn(b"'text'", self.attempt("/shops/large", "write", 30_000, size=1 << 20).body)
