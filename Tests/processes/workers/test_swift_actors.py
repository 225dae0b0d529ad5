"""Swift's typed actors on a real node, with a Python actor as their partner. Their code is in Tests/conformance/swift.

`scripts/test rest` builds the Swift worker, and names it in MESHNODE_TEST_SWIFT_WORKER.
"""

import json
import os
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from agent_support import AgentCase
from nginx import DEFAULTS, OF_THE_MANUAL, Nginx, http_node, needs_nginx
from sdk_support import sockets, start_worker
from support import MARK, MeshCase, Spawned, wait_until

SWIFT_WORKER = os.environ.get("MESHNODE_TEST_SWIFT_WORKER", "")
STOCK = """
from dataclasses import dataclass

from meshnode import Actor, AgentMesh, MeshError, method

mesh = AgentMesh()


@dataclass
class Shelf:
    count: int = 10


@mesh.actor("/stock/{item}")
class Stock(Actor[Shelf]):
    @method
    async def take(self, count: int) -> int:
        if count > self.state.count:
            # A client must not take this code for the node's, and repeat the call.
            raise MeshError("unavailable", "too few are left", hint="take fewer")
        self.state.count -= count
        return self.state.count
"""


@needs_nginx
@unittest.skipUnless(SWIFT_WORKER, "the Swift worker has a step of its own: scripts/test conformance")
class BehindNginx(MeshCase):
    def attach(self, proxy: Nginx, awaited: str) -> Spawned:
        output = proxy.folder / "swift-worker"
        with output.open("wb") as file:
            environment = os.environ | proxy.environment | {"SHOP": "1", MARK: str(self.mesh.folder)}
            process = subprocess.Popen([SWIFT_WORKER], stdout=file, stderr=file, env=environment)
        self.mesh.spawned.append(worker := Spawned(process, output))
        wait_until(f"the worker has written {awaited}", lambda: awaited in worker.text())
        return worker

    def test_a_worker_names_the_fix_and_a_client_waits_out_502(self) -> None:
        node, port = http_node(self.mesh)
        self.attach(Nginx(node, port, DEFAULTS), "proxy_set_header").process.kill()
        # Only the client's requests fail, so that the run which makes them goes on.
        outages = 'if (-f $realpath_root/down$route) { return 502 \'{"error": {"message": "down"}}\'; }'
        routes = "map $uri $route { ~^/v1/(call|watch) -$1; }"
        # The client gets no WebSocket, as with the defaults.
        locations = f"location = /v1/connect {{ proxy_pass http://127.0.0.1:7950; }} location / {{ root .; {outages}"
        proxy = Nginx(node, port, routes + OF_THE_MANUAL.replace("location / {", locations))
        for route in "call", "watch":
            (proxy.folder / f"down-{route}").touch()
        self.attach(proxy, "serving")
        (self.mesh.folder / "stock.py").write_text(STOCK)
        start_worker(self.mesh, [node], "stock.py")
        running = self.mesh.spawn("run", "browse", "proxied", node=node)
        for route in "call", "watch":
            proxy.wait_502(f"/v1/{route}")
            (proxy.folder / f"down-{route}").unlink()
        wait_until("the run has ended", lambda: running.process.poll() is not None)
        self.assertEqual(running.process.returncode, 0, running.text())
        self.assertIn("later", running.text())


@unittest.skipUnless(SWIFT_WORKER, "the Swift worker has a step of its own: scripts/test conformance")
class SwiftActors(AgentCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        folder = cls.mesh.folder
        output = folder / "swift-worker"
        environment = {"SHOP": "1", "BANK_VERSION": "1", "BANK_MARKERS": str(folder), MARK: str(folder)}
        with output.open("wb") as file:
            process = subprocess.Popen(
                [SWIFT_WORKER],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                env={**os.environ, **environment, "MESHNODE_NODE": sockets([cls.node])},
            )
        cls.worker = worker = Spawned(process, output)
        cls.mesh.spawned.append(worker)
        (folder / "stock.py").write_text(STOCK)
        start_worker(cls.mesh, [cls.node], "stock.py")
        wait_until("the Swift worker is attached", lambda: worker.text().count("serving") == 2 or process.poll())
        assert process.poll() is None, worker.text()

    def call(self, path: str, method: str, status: int = 200, **arguments: Any) -> Any:
        return self.request("POST", f"/v1/call{path}?method={method}", arguments, status=status)

    def test_a_next_try_sends_only_the_refused_request_again(self) -> None:
        self.assertEqual(self.ask("insist", "of tries")["output"], [9, 4])

    def wait_state(self, path: str, **expected: Any) -> None:
        def has_state() -> bool:
            response = self.node.request("GET", f"/v1/state{path}")
            records = response.json["records"] if response.status == 200 else []
            return expected.items() <= {each["key"]: each["value"] for each in records if "key" in each}.items()

        wait_until(f"{path} has {expected}", has_state)

    def test_a_call_gets_the_reply_or_the_refusal(self) -> None:
        ann = "/swift-accounts/ann"
        self.assertEqual(self.call(ann, "credit", transfer="a", amount=5), 1005)
        error = self.call(ann, "debit", 422, transfer="b", amount=2000)["error"]
        self.assertEqual((error["code"], error["hint"]), ("no_funds", "credit the account first"))
        self.assertEqual(error["details"], {"balance": 1005})
        self.assertEqual(self.call(ann, "credit", 400, transfer="c", amount="5")["error"]["code"], "invalid_input")
        self.assertEqual(self.call(ann, "refund", 404, transfer="d", amount=5)["error"]["code"], "unknown_method")
        raw = {"$method": "refund", "args": {"transfer": "e", "amount": 5}}
        self.assertEqual(self.request("POST", f"/v1/call{ann}", raw, status=422)["error"]["code"], "unknown_method")
        self.wait_state(ann, balance=1005, seen=["c:a"], **{"$version": "1"})

    def test_payments_survive_faults_and_a_refused_one_is_refunded(self) -> None:
        for transfer, delay in ("1-raise", None), ("2-refuse", 10), ("3-hang", None):
            self.call(
                "/swift-accounts/bob", "pay", transfer=transfer, to="/swift-accounts/cy", amount=7, after_ms=delay
            )
        self.wait_state("/swift-accounts/cy", balance=1014, seen=["c:1-raise", "c:3-hang"])
        self.wait_state("/swift-accounts/bob", balance=986)

    def test_a_busy_actor_books_each_call_once_through_faults(self) -> None:
        def credit(number: int) -> Any:
            transfer = f"busy-{number}-raise" if number % 16 == 5 else f"busy-{number}"
            return self.call("/swift-accounts/busy", "credit", transfer=transfer, amount=1)

        with ThreadPoolExecutor(16) as pool:
            self.assertEqual(sorted(pool.map(credit, range(48))), list(range(1001, 1049)))

    def test_a_read_only_method_is_listed_and_changes_nothing(self) -> None:
        self.request("POST", "/v1/send/orders/read?method=note", {"text": "sent"}, status=202)
        self.assertEqual(self.call("/orders/read", "peek", 422, clears=True)["error"]["code"], "read_only")
        self.assertEqual(self.call("/orders/read", "peek"), ["sent"])
        [order] = [each for each in self.get("/v1/actor-types")["types"] if each["name"] == "order"]
        self.assertEqual([each["name"] for each in order["methods"] if each.get("readonly")], ["peek"])
        self.assertIn("note, peek (read-only)", self.node.command("actors", "types").stdout)

    def test_a_generated_default_stays_once_a_read_has_shown_it(self) -> None:
        shown = self.call("/vaults/1", "identify")
        self.assertEqual(self.call("/vaults/1", "identify"), shown)
        self.wait_state("/vaults/1", id=shown)

    def test_a_state_is_stored_exactly_or_not_at_all(self) -> None:
        digits = "12345678901234567890.12345"
        response = self.node.request("POST", "/v1/call/vaults/2?method=store", f'{{"amount": {digits}}}')
        self.assertEqual(response.json, digits)
        self.assertIn("'limit' comes back changed", json.dumps(self.call("/vaults/2", "unlimit", 502)))
        self.assertEqual(self.call("/vaults/2", "store", amount=0), digits)

    def test_an_actor_hears_from_a_python_actor(self) -> None:
        for count in 3, 99:
            self.call("/orders/1", "reserve", item="green tea/é", count=count)
        self.wait_state("/orders/1", heard=["7", "unavailable"])
        self.assertEqual(self.call("/stock/green%20tea%2F%C3%A9", "take", count=1), 6)

    def test_an_actor_starts_runs_that_call_actors(self) -> None:
        run = self.call("/orders/2", "launch", count=4)
        self.wait_state("/orders/2", heard=["6"])
        self.assertEqual(self.wait_run(run)["output"], 6)
        self.call("/orders/2", "launch", count=99)
        self.wait_state("/orders/2", heard=["6", "unavailable"])
        self.wait_state("/orders/of%20runs", heard=["sold"])
        self.wait_state("/echoes/of%20runs", state=1)

    def test_the_client_asks_tells_and_watches(self) -> None:
        self.assertEqual(self.ask("browse", "a b")["output"], ["9", "unavailable", "take fewer", "later"])

    def test_a_replay_does_not_repeat_the_calls_of_a_client(self) -> None:
        run = self.start("hasty", "hasty")
        self.wait_parked(run)
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        ended = self.wait_run(run)
        self.assertEqual((ended["output"], ended["attempts"]), ([9, 8], 2))
        self.assertEqual(len(self.call("/orders/hasty", "peek")), 1)

    def wait_parked(self, run: str) -> None:
        wait_until("the run has parked", lambda: "parked" in str(self.get(f"/v1/runs/{run}")))

    def test_a_next_try_continues_the_failed_run_of_a_client(self) -> None:
        self.assertEqual(self.ask("nag", "nagged")["output"], 9)
        self.assertEqual(self.call("/stock/nagged", "take", count=0), 9)

    def test_the_output_that_a_client_reads_is_recorded_and_a_retry_continues_its_run(self) -> None:
        failed = self.ask("relay", "relayed", status="failed")["id"]
        self.call("/stock/relayed-spare", "take", count=-1)
        run = self.request("POST", f"/v1/runs/{failed}/retry", {}, status=202)["id"]
        self.wait_parked(run)
        for each in self.get("/v1/runs?agent=deliver")["runs"]:
            self.node.request("DELETE", f"/v1/runs/{each['id']}")
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.assertEqual(self.wait_run(run)["output"], 9)
        self.assertEqual(self.call("/stock/relayed", "take", count=0), 9)

    def test_a_stopped_run_keeps_its_session_until_its_code_has_returned(self) -> None:
        marker = self.mesh.folder / "lingers"
        first = self.start("linger", str(marker), session="s")
        wait_until("the step executes", marker.exists)
        second = self.start("linger", "", session="s", on_busy="interrupt")
        # Without `busy`, the next run would begin after 2 s.
        time.sleep(4)
        self.assertEqual(self.get(f"/v1/runs/{second}")["status"], "pending")
        marker.unlink()
        self.wait_run(first, "canceled")
        self.wait_run(second)

    def test_a_replay_that_would_take_another_order_stalls(self) -> None:
        marker = self.mesh.folder / "holds"
        run = self.start("fickle", str(marker))
        self.wait_parked(run)
        marker.touch()
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        stall = wait_until("the run stalls", lambda: self.get(f"/v1/runs/{run}").get("stalled"))
        self.assertRegex(stall["reason"], r"has not asked for step \S*early#0")

    def test_a_virtual_actor_loses_no_error(self) -> None:
        error = self.request("POST", "/v1/call/echoes/1", "fail", status=502)["error"]
        self.assertEqual(error["details"], {"code": "handler_error", "part": 7})
        self.request("POST", "/v1/call/echoes/1", "timer")
        letters = wait_until("the tick is kept", lambda: self.get("/v1/deadletters?prefix=/echoes")["dead_letters"])
        self.assertIn("timerFired", json.dumps(letters))

    def test_a_deep_body_fails_only_its_turn(self) -> None:
        self.assertEqual(self.request("POST", "/v1/call/echoes/2", 0), 1)
        response = self.node.request("POST", "/v1/call/echoes/2", "[" * 511 + "]" * 511)
        self.assertEqual(response.status, 502, response.body)
        self.assertIn(b"nested", response.body)
        self.assertEqual(self.request("POST", "/v1/call/echoes/2", 0), 2)
        self.assertNotIn("trying again", self.worker.text())


@unittest.skipUnless(SWIFT_WORKER, "the Swift worker has a step of its own: scripts/test conformance")
class SwiftTables(AgentCase):
    """The node starts this worker, so its lines are in the node's log."""

    serves_tcp = True

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        spec = {"command": [os.path.abspath(SWIFT_WORKER)], "env": {"DESK": "1"}}
        document = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": "swift"}, "spec": spec}
        applied = cls.node.command("apply", "-f", "-", input=json.dumps(document))
        assert applied.returncode == 0, applied.stderr
        wait_until("it is served", lambda: b'"desk"' in cls.node.request("GET", "/v1/actor-types").body)

    def call(self, customer: str, method: str, status: int = 200, **arguments: Any) -> Any:
        return self.request("POST", f"/v1/call/desks/acme/{customer}?method={method}", arguments, status=status)

    def test_a_turn_reads_committed_rows_and_its_own(self) -> None:
        for text in "a", "b", "spam", "c":
            self.call("rows", "post", 422 if text == "spam" else 200, text=text)
        self.assertEqual(self.call("rows", "page", limit=2), ["3:c", "2:b"])
        self.assertEqual(self.call("rows", "page", before=2), ["1:a"])
        self.assertEqual(self.call("rows", "rework"), ["b", "c", "new", "-5", "2", "3"])
        self.assertEqual(self.call("rows", "page"), ["3:c", "2:b", "-5:new"])

    def test_a_list_continues_past_one_frame(self) -> None:
        for _ in range(5):
            self.call("large", "post", text="x", copies=600_000)
        self.assertEqual([each[0] for each in self.call("large", "page")], list("54321"))
        self.assertEqual([each[0] for each in self.call("large", "page", limit=4)], list("5432"))

    def test_keys_of_two_parts(self) -> None:
        self.assertEqual(self.call("tags", "tag", names=["b", "ab", "a", "a"]), [[2, 3, 1], [2, 3], [1, 0]])
        self.assertEqual(self.call("tags", "tag", 422, names=["x" * 505])["error"]["code"], "invalid_input")

    def test_a_read_only_method_may_emit_only_what_is_not_kept(self) -> None:
        self.call("typist", "typing", keep=False)
        self.assertEqual(self.call("typist", "typing", 422, keep=True)["error"]["code"], "read_only")

    def test_timers_are_listed_with_the_turns_changes(self) -> None:
        self.assertEqual(self.call("timers", "remind", name="a"), ["a Asia/Tokyo false"])
        self.assertEqual(self.call("timers", "remind", name="b"), ["a Asia/Tokyo true", "b Asia/Tokyo false"])
        self.assertEqual(self.call("timers", "remind", name="b", cancel="a"), ["b Asia/Tokyo false"])

    def test_a_destroyed_actor_begins_anew(self) -> None:
        for text in "a", "b":
            self.call("ended", "post", text=text)
        self.assertEqual(self.call("ended", "close"), 2)
        self.assertNotIn("last_change", self.get("/v1/explain/desks/acme/ended"))
        self.assertEqual(self.call("ended", "post", text="c"), 1)
        self.assertEqual(self.call("ended", "page"), ["1:c"])

    def test_a_line_names_its_turn_and_a_large_field_is_reported_once(self) -> None:
        for size in 300_000, 300_001:
            self.call("logs", "draft", bytes=size)
        self.call("logs", "post", text="a")
        line = wait_until("it is logged", lambda: self.node.command("logs", "--actor", "/desks/acme/logs").stdout)
        self.assertRegex(line, r"message_id=\w{32} method=post .*a post has arrived")
        self.assertEqual(self.node.command("logs").stdout.count("the field 'draft'"), 1)

    def test_a_client_lists_listens_and_makes_a_token(self) -> None:
        *seen, token = self.ask("survey", "zeta")["output"]
        self.assertEqual(seen, ["false", "two", "gap", "reloaded", "* 11", "/desks/zeta/%2A", "ann 1", "true"])
        bearer = {"Authorization": f"Bearer {token}"}
        self.request("POST", "/v1/call/desks/zeta/%2A?method=post", {"text": "a"}, bearer)
        self.request("POST", "/v1/call/desks/zeta/%2A?method=close", {}, bearer, status=403)
        self.request("POST", "/v1/call/desks/zeta/ann?method=post", {"text": "a"}, bearer, status=403)
