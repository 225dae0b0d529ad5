"""A step's next try and a retry keep the answers of its earlier tries, and a cancel undoes a run that has failed."""

import asyncio
import json
import unittest
from pathlib import Path
from typing import Any

import aiohttp

from retry_support import RetryCase
from sdk_support import start_worker
from support import PATIENCE

# isort: split
import agent_client
import try_agents
from meshnode.testing import FakeNode

# The result of each case's step, and its effects.
CASES: dict[str, list[Any]] = {
    "ask": [[1, 2, 3], ["a", "a", "refused"]],
    "call": [[1, 2, 3], ["a", "a", "refused"]],
    "insist": [1, ["refused"]],
    "read": [[3, 4], ["look"] * 4],
    "closure": [1, ["after 0"]],
    "unknown": ["outcome_unknown", ["charge"]],
    "changed": ["outcome_unknown", ["first: True"]],
    "child": [1, ["charge"]],
    "run": [1, ["mail"]],
    "started": [1, ["mail"]],
    "failed_run": [1, ["charge"]],
    "failed_start": [1, ["charge"]],
    "failed_stream": [[1], ["charge"]],
    "doubtful_run": ["outcome_unknown", ["charge"]],
    "replaced_run": [1, ["mail"]],
    # The arguments have a generated id, which is new in each try or the same.
    "new_ask": ["outcome_unknown", ["a"]],
    "new_call": ["outcome_unknown", ["a"]],
    "new_run": ["outcome_unknown", ["a"]],
    "new_child": ["outcome_unknown", ["a"]],
    "new_failed_child": ["outcome_unknown", ["failing"]],
    "same_child": [1, ["a"]],
    "new_refused": ["outcome_unknown", ["refused"]],
    "new_read": [[3, 4], ["look"] * 4],
    "same_ask": [[1, 2, 3], ["a", "a", "refused"]],
    "same_call": [[1, 2, 3], ["a", "a", "refused"]],
}
# Tasks race for the results of these.
RACING = {"once": ["a", "a"], "nested": ["a", "a", "refused", "a", "a"]}
WAYS = ("memory", "recorded")


def check(test: unittest.TestCase, case: str, output: list[Any]) -> None:
    test.assertEqual(output[1] if case in RACING else output, RACING.get(case) or CASES[case])


class FakeTries(unittest.IsolatedAsyncioTestCase):
    async def test_only_what_has_failed_is_sent_again(self) -> None:
        async with FakeNode(try_agents.mesh):
            for way in WAYS:
                for case in CASES | RACING:
                    with self.subTest(way=way, case=case):
                        check(self, case, await try_agents.mesh.call("tried", {"way": way, "case": case}))

    async def test_a_cancel_undoes_a_failed_run(self) -> None:
        async with FakeNode(try_agents.mesh):
            run = await try_agents.mesh.start("reserving", "fake")
            self.assertEqual((await run.wait()).status, "failed")
            await run.cancel()
            self.assertEqual(
                ((await run.wait()).status, try_agents.effects["fake"]), ("canceled", ["reserve", "refund"])
            )


class NextTries(RetryCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        start_worker(cls.mesh, [cls.node], str(Path(__file__).with_name("try_agents.py")))

    def books(self, tag: str) -> list[str]:
        return list(self.wait_run(self.start("books", tag))["output"])

    def test_only_what_has_failed_is_sent_again(self) -> None:
        for way in WAYS:
            for case in CASES | RACING:
                with self.subTest(way=way, case=case):
                    check(self, case, self.wait_run(self.start("tried", {"way": way, "case": case}))["output"])

    def test_a_child_that_has_failed_is_resumed(self) -> None:
        for way in WAYS:
            run = self.wait_run(self.start("tried", {"way": way, "case": "failed_child"}))
            self.assertEqual(run["output"], [1, ["charge"]])

    def test_a_retry_keeps_the_answers_of_all_tries(self) -> None:
        for case in ("ask", "call", "insist", "closure", "child", "run", "once", "nested"):
            with self.subTest(case=case):
                run = self.wait_run(self.start("tried", {"way": "retries", "case": case}), "failed")
                run = self.wait_run(self.retry(run)["id"], "failed")
                if case in ("ask", "call"):
                    self.assertEqual(self.get(f"/v1/runs/{run['id']}/retry")["repeats"], [])
                self.open(f"retries-{case}")
                run = self.wait_run(self.retry(run)["id"])
                check(self, case, run["output"])
                self.assertFalse(run.get("warnings"))

    def test_a_retry_continues_the_failed_run_of_a_client(self) -> None:
        for way in ("step", "call", "start"):
            with self.subTest(way=way):
                run = self.wait_run(self.start("starting", way), "failed")
                run = self.wait_run(self.retry(run)["id"], "failed")
                self.open(way)
                self.assertEqual(self.wait_run(self.retry(run)["id"])["output"], ["reserve"])
        self.assertIn(
            "read the stream in a step", self.wait_run(self.start("starting", "stream"), "failed")["error"]["message"]
        )

    def test_a_retry_follows_the_retry_that_has_settled_the_run_of_a_client(self) -> None:
        run = self.wait_run(self.start("starting", "doubt"), "failed")
        called = self.get("/v1/runs?agent=doubtful")["runs"][0]
        self.wait_run(self.retry(called, {"settle": {"charge#0": {"result": None}}})["id"])
        self.assertEqual(self.wait_run(self.retry(run)["id"])["output"], [None, ["charge"]])

    def test_a_flow_polls_through_a_read_only_method(self) -> None:
        spec = {"flow": {"retry": ["check", {"filter": "input == 2"}], "max_attempts": 2, "initial_delay_seconds": 0}}
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "poll"}, "spec": spec}
        agent_client.apply([self.node], "poll", json.dumps(document))
        for place in ("inside", "outside"):
            self.assertEqual(self.wait_run(self.start("poll", place))["output"], 2)

    def test_a_retry_does_not_repeat_a_call_with_a_new_generated_id(self) -> None:
        for case in ("new_ask", "new_call", "new_child"):
            run = self.wait_run(self.start("tried", {"way": "stopping", "case": case}), "failed")
            self.wait_run(self.retry(run)["id"], "failed")
            self.assertEqual(self.books(f"stopping-{case}"), ["a"])

    def test_a_retry_reads_again(self) -> None:
        run = self.wait_run(self.start("tried", {"way": "retries", "case": "read"}), "failed")
        self.open("retries-read")
        self.assertEqual(self.wait_run(self.retry(run)["id"])["output"][0], [7, 8])

    def test_a_cancel_undoes_a_failed_run_once_and_a_retry_reserves_again(self) -> None:
        for agent in ("reserving", "delegating"):
            with self.subTest(agent=agent):
                run = self.wait_run(self.start(agent, agent), "failed")["id"]
                for _ in range(2):
                    self.assertIn("canceled", self.succeed(self.node.command("runs", "cancel", run)).stdout)
                    self.assertEqual(self.books(agent), ["reserve", "refund"])
                self.open(agent)
                latest = {"id": self.view(run).get("retried_as") or run}
                self.assertEqual(self.wait_run(self.retry(latest)["id"])["output"], ["reserve", "refund", "reserve"])

    def test_a_websocket_leaves_its_failed_run_for_a_retry(self) -> None:
        async def talk() -> None:
            async with (
                aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(self.node.data / "api.sock"))) as client,
                client.ws_connect("http://node/v1/ws/agent/reserving") as socket,
            ):
                await socket.send_json({"query": "socket"})
                while (await socket.receive_json(timeout=PATIENCE))["type"] != "error":
                    pass

        asyncio.run(talk())
        self.assertEqual(self.books("socket"), ["reserve"])


if __name__ == "__main__":
    unittest.main()
