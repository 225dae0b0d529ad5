"""The clients of the Python and TypeScript SDKs send their requests over one connection, and each has its effect once.

CONNECTION_SEEDS=FIRST:COUNT chooses the seeds of the search. A seed fixes the calls and faults, but not their timing.
"""

import asyncio
import contextlib
import json
import os
import random
import re
import sys
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from access_support import AccessCase
from agent_support import NUMBERS
from frame_proxy import FaultyProxy, FrameProxy
from sdk_support import start_worker
from support import PATIENCE
from typescript_support import NODE, needs_typescript

# isort: split
from meshnode import AgentMesh, ConnectionDenied, MeshError, MeshTimeout, SyncClient
from meshnode._network._slots import Slots

FIRST, COUNT = map(int, os.environ.get("CONNECTION_SEEDS", "1:1").split(":"))
SWIFT = os.environ.get("MESHNODE_TEST_SWIFT_WORKER", "")
SLOT_KEY = re.compile(r"~[0-9a-f]{32}\.(0|[1-9]\d{0,4})\.[1-9]\d*")
ECHO = "/meshnode/echo"
TALLIES = """
from meshnode import Mesh
mesh = Mesh()

@mesh.actor("/tallies/{name}")
class Tally:
    async def on_receive(self, message, ctx):
        entries = ctx.state.get("entries", [])
        if message is None:
            return entries
        ctx.state["entries"] = [*entries, message["entry"]]
        return [message["entry"], len(entries)]
"""
FORKS = """
import os, sys, warnings
from meshnode import SyncClient
warnings.filterwarnings("ignore", ".*multi-threaded")
client = SyncClient(sys.argv[1], token=sys.argv[2])
assert client.ask("/meshnode/echo/fork", "before") == "before"
if (child := os.fork()) == 0:
    assert client.ask("/meshnode/echo/fork", "child") == "child"
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
assert client.ask("/meshnode/echo/fork", "after") == "after"
"""
NEVER_CLOSED = """
import asyncio, sys
from meshnode import AgentMesh
mesh = AgentMesh(sys.argv[1], token=sys.argv[2])
assert asyncio.new_event_loop().run_until_complete(mesh.ask("/meshnode/echo/open", 1)) == 1
"""


def call(path, entry, verb="ask", timeout=PATIENCE):
    return {"verb": verb, "path": path, "entry": entry, "timeout": timeout}


async def output_of(*command):
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    try:
        output, errors = await process.communicate()
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    assert (process.returncode, errors) == (0, b""), errors.decode()
    return output


class Stub(FrameProxy):
    """Answers the calls below /stub itself, but only once `size` of them are open and any other call is answered."""

    def __init__(self, nodes, token, size):
        super().__init__(nodes, token)
        self.size, self.held, self.is_released, self.is_other_answered, self.peak = size, [], False, False, 0

    async def passes_request(self, link, frame):
        if not frame["path"].startswith("/v1/call/stub/"):
            return True
        self.held.append({"id": frame["id"], "status": 200, "body": frame["body"]})
        self.peak = max(self.peak, len(self.held))
        await self.release(link)
        return False

    async def passes_response(self, link, frame):
        self.is_other_answered = True
        await self.release(link)
        return True

    async def release(self, link):
        self.is_released = self.is_released or (self.is_other_answered and len(self.held) >= self.size)
        if self.is_released:
            frames, self.held = self.held, []
            await link.answer(frames)


class Connections(AccessCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        other = cls.mesh.join("beta", "--http", f"{cls.mesh.address}:0")
        cls.mesh.wait_replicas()
        cls.urls = [cls.url, other.addresses["http"]]
        (cls.mesh.folder / "tallies.py").write_text(TALLIES)
        start_worker(cls.mesh, [cls.node], "tallies.py")
        cls.token = cls.node.request("POST", "/v1/apikeys", json.dumps({"name": "both", "role": "admin"})).json["key"]
        other.wait_until("the key has arrived", lambda: b"both" in other.request("GET", "/v1/apikeys").body)

    def run_with(self, proxy, work):
        async def main():
            async with proxy.serving():
                return await asyncio.wait_for(proxy.forbidding_http(work()), 2 * PATIENCE)

        return asyncio.run(main())

    async def follow_in_python(self, urls, callers, is_planted=False):
        """The callers work at once, and each makes its calls in order. A hasty call is repeated with its key."""
        outcomes, finish = {}, Slots.finish

        def reuse_unanswered(slots, slot, is_answered):
            slot.number -= not is_answered
            finish(slots, slot, True)

        async def send(verb, path, entry, timeout):
            if verb == "tell":
                return await mesh.tell(path, {"entry": entry})
            try:
                return await mesh.ask(path, {"entry": entry}, timeout)
            except MeshTimeout as error:
                if timeout > 1:
                    raise
                # Another call goes first, and would take the slot if that were free.
                await mesh.ask(path, {"entry": f"{entry} between"})
                return await mesh.ask(path, {"entry": entry}, idempotency_key=error.details["idempotency_key"])

        async def follow(calls):
            for each in calls:
                try:
                    outcomes[each["entry"]] = await send(**each)
                except MeshError as error:
                    outcomes[each["entry"]] = f"failed: {error}"

        with mock.patch.object(Slots, "finish", reuse_unanswered if is_planted else finish):
            async with AgentMesh(urls, token=self.token) as mesh:
                await asyncio.gather(*map(follow, callers))
        return outcomes

    def write_plan(self, urls, callers, is_planted):
        plan = self.mesh.folder / f"plan{next(NUMBERS)}.json"
        plan.write_text(json.dumps({"urls": urls, "token": self.token, "callers": callers, "is_planted": is_planted}))
        return plan

    async def follow_in_typescript(self, urls, callers, is_planted=False):
        """The program ends by itself, although its connection is open."""
        program = Path(__file__).with_name("planned_calls.ts")
        return json.loads(await output_of(NODE, program, self.write_plan(urls, callers, is_planted)))

    async def follow_in_swift(self, urls, callers, is_planted):
        return json.loads(await output_of("env", f"PLAN={self.write_plan(urls, callers, is_planted)}", SWIFT))

    def search(self, follow, seed, is_planted=False, kinds=("before", "after", "held", "mute")):
        """What is wrong with the tallies and the answers."""
        chance, name = random.Random(seed), next(NUMBERS)
        paths = [f"/tallies/{name}-{index}" for index in range(3)]
        entries = [[f"{caller}.{index}" for index in range(4 if is_planted else 10)] for caller in range(12)]
        kinds = kinds * (2 if is_planted else 4)
        faults = dict(zip(chance.sample([each for row in entries for each in row], len(kinds)), kinds, strict=True))

        def planned(entry):
            if faults.get(entry) in ("held", "mute"):
                return call(chance.choice(paths), entry, timeout=0.5)
            return call(chance.choice(paths), entry, chance.choice(["ask", "ask", "tell"]))

        callers = [[planned(entry) for entry in row] for row in entries]
        proxy = FaultyProxy(self.urls, self.token, faults, chance)

        async def work():
            outcomes = await follow(proxy.urls, callers, is_planted)
            await proxy.deliver_all()
            return outcomes

        outcomes = self.run_with(proxy, work)
        self.assertGreater(len(proxy.links), 1)
        tallies = {path: self.node.request("POST", f"/v1/call{path}", "null").json for path in paths}
        problems = [f"{entry} is repeated" for row in tallies.values() for entry, n in Counter(row).items() if n > 1]
        for each in (each for calls in callers for each in calls):
            entry, tally = each["entry"], tallies[each["path"]]
            if entry not in tally:
                problems.append(f"{entry} is lost: {outcomes[entry]}")
            elif "failed" in outcomes[entry] or (
                each["verb"] == "ask" and outcomes[entry] != [entry, tally.index(entry)]
            ):
                problems.append(f"{entry} has the answer {outcomes[entry]}")
        return problems

    def check_search(self, follow):
        for seed in range(FIRST, FIRST + COUNT):
            self.assertEqual(self.search(follow, seed), [], f"CONNECTION_SEEDS={seed}:1")
        self.assertRegex("\n".join(self.search(follow, 1, is_planted=True)), "is lost|has the answer")

    def check_window(self, follow, paths, size):
        """The last call reaches the node while `size` others are stuck, and none beyond them has been sent."""
        proxy = Stub([self.url], self.token, size)
        callers = [[call(path, str(index))] for index, path in enumerate([*paths, f"{ECHO}/free"])]
        outcomes = self.run_with(proxy, lambda: follow(proxy.urls, callers))
        self.assertEqual(outcomes, {str(index): {"entry": str(index)} for index in range(len(callers))})
        self.assertEqual((len(proxy.links), proxy.peak), (1, size))
        self.assertGreater(proxy.batches[0], 500)
        self.assertTrue(all(map(SLOT_KEY.fullmatch, proxy.keys)))
        self.assertEqual(len(set(proxy.keys)), len(callers))
        self.assertLessEqual(len({key.rpartition(".")[0] for key in proxy.keys}), 3 * size)

    def check_windows(self, follow):
        self.check_window(follow, [f"/stub/{index % 1000}" for index in range(10_000)], 1536)
        self.check_window(follow, ["/stub/stuck"] * 2100, 512)

    def test_python_loses_and_repeats_nothing_and_a_reused_slot_is_caught(self):
        self.check_search(self.follow_in_python)

    @needs_typescript
    def test_typescript_loses_and_repeats_nothing_and_a_reused_slot_is_caught(self):
        self.check_search(self.follow_in_typescript)

    @unittest.skipUnless(SWIFT, "the Swift program has a step of its own: scripts/test conformance")
    def test_swift_loses_and_repeats_nothing(self):
        # It leaves a call's timeout to the node, so it would wait long for an answer that the proxy keeps.
        for seed in range(FIRST, FIRST + COUNT):
            problems = self.search(self.follow_in_swift, seed, kinds=("before", "after"))
            self.assertEqual(problems, [], f"CONNECTION_SEEDS={seed}:1")

    def test_many_python_calls_share_one_socket_and_stuck_ones_do_not_stop_others(self):
        self.check_windows(self.follow_in_python)

    @needs_typescript
    def test_many_typescript_calls_share_one_socket_and_stuck_ones_do_not_stop_others(self):
        self.check_windows(self.follow_in_typescript)

    def test_threads_share_a_connection_and_a_fork_has_its_own(self):
        proxy = FrameProxy([self.url], self.token)

        def use_threads():
            with SyncClient(proxy.urls, token=self.token) as client, ThreadPoolExecutor(8) as threads:
                return list(threads.map(lambda number: client.ask(f"{ECHO}/threads", number), range(40)))

        self.assertEqual(self.run_with(proxy, lambda: asyncio.to_thread(use_threads)), list(range(40)))
        self.assertEqual(len(proxy.links), 1)
        # The first call has a shared slot, and the others have those that are reserved for the actor.
        self.assertLessEqual(len({key.rpartition(".")[0] for key in proxy.keys}), 1 + 8)

        proxy = FrameProxy([self.url], self.token)
        self.run_with(proxy, lambda: output_of(sys.executable, "-c", FORKS, proxy.urls[0], self.token))
        before, child, after = (key.split(".") for key in proxy.keys)
        self.assertEqual([len(link.requests) for link in proxy.links], [2, 1])
        self.assertEqual(after, [before[0], "1", "1"])
        self.assertNotEqual(child[0], before[0])

    def test_a_program_that_never_closes_its_client_ends_quietly(self):
        self.assertEqual(asyncio.run(output_of(sys.executable, "-c", NEVER_CLOSED, self.url, self.token)), b"")

    def test_bodies_of_any_size_and_kind_arrive_whole(self):
        noise, deep = random.Random(1).randbytes(900_000), json.loads("[" * 199 + "]" * 199)

        async def main():
            async with AgentMesh(self.url, token=self.token) as mesh:
                for value in b"", b"\xff\n", b'{"a": 1.50}', noise[: 256 << 10], noise:
                    await mesh.kv.put("bytes", value)
                    self.assertEqual((await mesh.kv.entry("bytes")).value, value)
                messages = [None, "é\n\u2028" * 30_000, "x" * 900_000, 2**70, deep, *["y" * 250_000] * 6]
                self.assertEqual(await asyncio.gather(*(mesh.ask(f"{ECHO}/any", each) for each in messages)), messages)

        asyncio.run(main())

    def test_a_revoked_key_ends_its_watch(self):
        key = self.key("admin")
        with SyncClient(self.url, token=key) as client:
            client.ask("/tallies/watched", {"entry": "a"})
            states = client.watch("/tallies/watched")
            self.assertEqual(next(states), {"entries": ["a"]})
            self.request("DELETE", f"/v1/apikeys/{self.name_of(key)}")
            with self.assertRaises(ConnectionDenied):
                next(states)
            with self.assertRaises(ConnectionDenied):
                client.ask("/tallies/watched")


if __name__ == "__main__":
    unittest.main()
