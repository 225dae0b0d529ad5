"""An operator repairs an actor's state, cuts off its turn or skips its message, within the limits of a role."""

import json
import sys
from typing import Any

from access_support import AccessCase
from event_support import next_event
from repair_support import listed, post, serve_actors, wait_turns

COUNTER = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    count = message.get("state", 0) + 1
    print(json.dumps({"id": message["id"], "state": count, "reply": count}), flush=True)
"""


class Repairs(AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        serve_actors(cls.mesh, cls.nodes)

    def cli(self, *arguments: str) -> str:
        return self.succeed(self.node.command(*arguments)).stdout

    def patch(self, path: str, version: int, body: Any, status: int = 200) -> Any:
        return self.request("PATCH", "/v1/state" + path, body, {"If-Match": f'"{version}"'}, status=status)

    def balance(self, path: str) -> int:
        return post(self.node, "call", path, "credit", amount=0)

    def audited(self, action: str) -> list[str]:
        return [entry["subject"] for entry in self.get(f"/v1/audit?action={action}")["entries"]]

    def test_a_patch_cuts_off_a_turn_which_then_runs_on_the_new_state(self) -> None:
        path = "/accounts/patched"
        post(self.node, "call", path, "credit", amount=5)
        post(self.node, "send", path, "hang", name="patched", times=1)
        wait_turns(self.mesh, "patched", 1)
        self.assertEqual(self.node.request("GET", "/v1/state" + path).headers["ETag"], '"1"')
        self.patch(path, 0, {"set": {"balance": 1}}, status=412)
        self.assertEqual(self.patch(path, 1, {"set": {"balance": 40}}), {"path": path, "version": 2})
        self.assertEqual(self.balance(path), 41)
        self.cli("state", "set", path, "balance", "12345678901234567890123")
        self.assertEqual(self.balance(path), 12345678901234567890123)
        self.patch(path, self.get("/v1/state" + path)["version"], {"delete": ["balance"]})
        self.assertEqual(self.balance(path), 0)
        self.assertIn(path, self.audited("actor.patched"))

    def test_a_wrong_patch_is_refused_and_changes_nothing(self) -> None:
        path = "/accounts/new"
        for body, words in [
            ({"set": {"balance": "much"}}, "/balance"),
            ({"set": {"balanse": 1}}, "no key 'balanse'"),
            ({"set": {"balance": 1}, "delete": ["balance"]}, "each once"),
            ({"sett": {}}, "unknown field"),
            ({}, "1 to 1024 keys"),
        ]:
            self.assertIn(words, self.patch(path, 0, body, status=400)["error"]["message"])
        self.request("PATCH", "/v1/state" + path, {"set": {"balance": 1}}, status=428)
        self.patch("/nowhere/a", 0, {"set": {"a": 1}}, status=404)
        self.patch("/meshnode/counter/a", 0, {"set": {"a": 1}}, status=400)
        self.refuse(self.node.command("state", "set", path, "note", "hello"), 2, "not JSON")
        self.assertEqual(self.patch(path, 0, {"set": {"balance": 3}})["version"], 1)
        self.assertEqual(self.balance(path), 3)

    def test_a_programs_state_is_repaired_under_its_one_key(self) -> None:
        self.apply(self.node, "count", "/count/{key}", [sys.executable, "-c", COUNTER])
        self.assertEqual(self.cli("call", "/count/a"), "1\n")
        self.refuse(self.node.command("state", "set", "/count/a", "count", "7"), 1, "the key 'state'")
        self.cli("state", "set", "/count/a", "state", "7")
        self.assertEqual(self.cli("call", "/count/a"), "8\n")

    def test_retries_of_a_hung_turn_use_up_no_attempt(self) -> None:
        path = "/accounts/a:b"
        sent = post(self.node, "send", path, "hang", name="hung", times=4)
        for count in range(1, 5):
            wait_turns(self.mesh, "hung", count)
            actor = listed(self.node, path)
            self.assertEqual(
                (actor["attempt"], actor["worker"]), (1, self.get("/v1/workers")["workers"][0]["instance"])
            )
            self.assertLess(actor["turn_age_ms"], 60_000)
            self.assertEqual(self.request("POST", f"/v1/actors{path}:retry")["message_id"], sent["id"])
        self.assertEqual(self.balance(path), 1)
        self.node.wait_until("its mailbox is empty", lambda: listed(self.node, path)["depth"] == 0)
        self.refuse(self.node.command("actors", "retry", path), 1, "no message waits")
        self.assertIn(path, self.audited("actor.retried"))

    def test_a_pause_is_shown_with_its_error_and_can_be_ended(self) -> None:
        path = "/accounts/paused"
        post(self.node, "send", path, "fail", name="paused", times=1)
        actor = self.node.wait_until("it is stuck", lambda: self.get(f"/v1/actors?stuck=true&prefix={path}")["actors"])[
            0
        ]
        self.assertEqual((actor["attempt"], actor["stuck"]), (2, "its next message has failed 1 time"))
        self.assertIn("the database is down", actor["last_error"])
        self.assertIn("the database is down", self.cli("actors", "--stuck", path))
        self.assertIn("runs again", self.cli("actors", "retry", path))
        self.assertEqual(self.balance(path), 1)

    def test_a_skip_takes_the_message_in_its_turn_and_not_a_more_urgent_one(self) -> None:
        path = "/accounts/skipped"
        sent = post(self.node, "send", path, "hang", name="skipped", times=1)
        wait_turns(self.mesh, "skipped", 1)
        self.cli("send", path, "--method", "credit", "--data", '{"amount": 10}', "--priority", "high")
        self.refuse(self.node.command("actors", "skip", path), 1, "not known to be stuck", f"--message {sent['id']}")
        self.refuse(self.node.command("actors", "skip", path, "--message", "other"), 1, "nothing was skipped")
        self.assertIn(sent["id"], self.cli("actors", "skip", path, "--message", sent["id"]))
        self.assertEqual(self.balance(path), 10)
        [letter] = self.get(f"/v1/deadletters?prefix={path}")["dead_letters"]
        self.assertEqual((letter["kind"], letter["method"], letter["replayable"]), ("tell", "hang", True))
        self.cli("deadletters", "replay", letter["id"])
        self.assertEqual(self.balance(path), 11)
        self.assertIn(path, self.audited("actor.skipped"))

    def test_a_skipped_message_whose_sender_was_told_is_not_replayed(self) -> None:
        post(self.node, "call", "/accounts/payer", "pay", to="payee", name="payee")
        self.node.wait_until("it has failed", lambda: listed(self.node, "/accounts/payee").get("stuck"))
        self.request("POST", "/v1/actors/accounts/payee:skip")
        self.node.wait_until("the payer has its refund", lambda: self.balance("/accounts/payer") == 7)
        [letter] = self.get("/v1/deadletters?prefix=/accounts/payee")["dead_letters"]
        self.assertRegex(self.cli("deadletters", "show", letter["id"]), "method +fail\nreplay +not possible")
        for selection in [letter["id"]], ["--prefix", "/accounts/payee"]:
            self.refuse(self.node.command("deadletters", "replay", *selection), 1, "its sender was told")
        self.assertEqual(self.balance("/accounts/payee"), 0)

    def test_a_message_for_a_method_that_no_worker_has_is_stuck_until_it_is_skipped(self) -> None:
        newer = serve_actors(self.mesh, self.nodes, NEWER_VAULT="1")
        newer.process.terminate()
        self.node.wait_until("it has gone", lambda: len(self.get("/v1/workers")["workers"]) == 1)
        self.request("POST", "/v1/send/vaults/old", {"$method": "seal", "args": {}}, status=202)
        self.node.wait_until(
            "status warns", lambda: "has the method 'seal'" in str(self.node.status()["node"]["warnings"])
        )
        self.cli("actors", "skip", "/vaults/old")
        self.assertIsNone(post(self.node, "call", "/vaults/old", "credit", amount=1))
        self.assertEqual(self.get("/v1/actors?stuck=true&prefix=/vaults/")["actors"], [])

    def test_call_prints_a_refusal_as_final_whatever_its_code(self) -> None:
        refused = self.node.command("call", "/accounts/refusing", "--method", "refuse")
        self.refuse(refused, 1, "refused with overloaded: the balance is too low", "pay in first", '{"missing":5}')
        self.assertNotIn("--idempotency-key", refused.stderr)

    def test_a_watch_needs_an_admin_or_a_watchable_actor_and_the_right_to_call(self) -> None:
        worker = self.key("worker")
        for key, path in (worker, "/accounts/w"), (self.key("admin"), "/vaults/w"):
            with self.opened(key, "GET", "/v1/watch" + path) as stream:
                self.assertEqual(
                    next_event(stream, "state"), {"path": path, "version": 0, "state": {}, "code_version": None}
                )
        for key, path in (worker, "/vaults/w"), (worker, "/meshnode/counter/w"), (self.key("invoker"), "/accounts/w"):
            self.fetch(key, "GET", "/v1/watch" + path, status=403)
        self.fetch(self.key("worker", agents=["a"]), "GET", "/v1/watch/accounts/w", status=403)
        self.fetch(worker, "GET", "/v1/watch/nowhere/w", status=404)

    def test_a_watch_hides_secrets_from_all_but_admins(self) -> None:
        secret = "a-secret-of-some-length-0123"
        (file := self.mesh.folder / "model.key").write_text(secret)
        self.agent(self.model(), primary={"api_key_file": str(file)})
        self.patch("/accounts/secret", 0, {"set": {"note": secret}})
        for role, is_shown in ("worker", False), ("admin", True):
            with self.opened(self.key(role), "GET", "/v1/watch/accounts/secret") as stream:
                self.assertEqual(next_event(stream, "state")["state"]["note"] == secret, is_shown)

    def test_a_teams_admin_reaches_only_the_actors_of_its_namespace(self) -> None:
        post(self.node, "call", "/accounts/outside", "credit", amount=1)
        key, own = self.key("admin", namespace="shop"), "/shop/accounts/a"
        worker = serve_actors(self.mesh, [], MESHNODE_NODE=self.url, MESHNODE_API_KEY=key, ACTOR_ROOT="/shop")
        self.addCleanup(self.node.wait_until, "it has gone", lambda: len(self.get("/v1/workers")["workers"]) == 1)
        self.addCleanup(worker.process.terminate)
        patch = {"set": {"balance": 2}}
        self.fetch(key, "PATCH", "/v1/state" + own, patch, headers={"If-Match": "0"})
        self.assertEqual(self.fetch(key, "GET", "/v1/actors" + own).json["version"], 1)
        page = self.fetch(key, "GET", "/v1/actor-list?limit=1").json
        self.assertEqual(([actor["path"] for actor in page["actors"]], page.get("next")), ([own], None))
        types = self.fetch(key, "GET", "/v1/actor-types").json["types"]
        self.assertEqual(sorted(each["path"] for each in types), ["/shop/accounts/{user}", "/shop/vaults/{user}"])
        self.fetch(key, "POST", f"/v1/actors{own}:skip", status=409)
        for method, route in ("GET", "actors"), ("PATCH", "state"), ("GET", "watch"):
            self.fetch(key, method, f"/v1/{route}/accounts/outside", status=404)
        self.fetch(key, "POST", "/v1/actors/accounts/outside:skip", status=404)
        self.fetch(key, "POST", "/v1/actor-types/account/pin", {"version": "1"}, status=404)

    def test_types_show_the_contract_and_the_pin(self) -> None:
        def account() -> dict[str, Any]:
            return next(each for each in self.get("/v1/actor-types")["types"] if each["name"] == "account")

        shown = account()
        expected = {"handler": "worker", "versions": ["1"], "watchable": True, "timeout_ms": 600_000, "workers": 1}
        self.assertEqual({key: shown[key] for key in expected}, expected)
        credit = next(each for each in shown["methods"] if each["name"] == "credit")
        self.assertEqual(credit["input_schema"]["required"], ["amount"])
        self.refuse(self.node.command("actors", "pin", "account", "9"), 1, "attached are: 1")
        self.cli("actors", "pin", "account", "1")
        self.assertRegex(self.cli("actors", "types"), r"account +/accounts/\{user\} +1 \(pinned\) +1 .*credit")
        self.assertEqual(json.loads(self.cli("actors", "unpin", "account", "-o", "json"))["pinned"], None)
        self.assertNotIn("pinned", account())
        self.assertIn("actor/account", self.audited("actor.pinned"))
