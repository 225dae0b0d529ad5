"""Idempotency keys that name a slot, and watches that share their reads. The tests share one node."""

import contextlib
import json
import secrets
from typing import Any

from access_support import AccessCase
from event_support import next_event
from repair_support import listed, post, serve_actors, wait_turns
from support import Node


class SlotsAndWatches(AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        serve_actors(cls.mesh, cls.nodes)

    def setUp(self) -> None:
        self.client = "~" + secrets.token_hex(16)

    def keyed(self, verb: str, path: str, key: str, method: str = "credit", **arguments: Any) -> Any:
        headers = {"Idempotency-Key": self.client + key}
        return self.node.request("POST", f"/v1/{verb}{path}?method={method}", json.dumps(arguments), headers)

    def test_a_slot_answers_its_highest_number_and_refuses_a_lower_one(self) -> None:
        path = "/accounts/slot"
        replies = [self.keyed("call", path, key, amount=1) for key in (".0.1", ".0.7", ".0.7", ".1.1")]
        self.assertEqual([reply.json for reply in replies], [1, 2, 2, 3])
        ids = [reply.headers["Meshnode-Message-Id"] for reply in replies]
        self.assertEqual([ids.index(each) for each in ids], [0, 1, 1, 3])
        late = self.keyed("call", path, ".0.1", amount=1)
        self.assertEqual((late.status, late.json["error"]["accepted"]), (409, "unknown"))
        self.assertIn("another body", self.keyed("call", path, ".0.7", amount=2).json["error"]["message"])
        command = "call", path, "--method", "credit", "--data", '{"amount": 1}', "--idempotency-key"
        self.assertEqual(self.succeed(self.node.command(*command, self.client + ".0.7")).stdout, "2\n")
        refused = self.node.command(*command, self.client + ".0.1")
        self.assertIn("has been used for another message", refused.stderr)
        self.assertNotIn("retry with", refused.stderr)
        # With a leading zero, these are ordinary keys.
        self.assertEqual([self.keyed("call", path, key, amount=1).json for key in (".00.7", ".00.1")], [4, 5])

    def test_sends_are_handled_once_although_their_slot_has_moved_on(self) -> None:
        path = "/accounts/sends"
        self.keyed("send", path, ".0.1", "hang", name="sends", times=1)
        wait_turns(self.mesh, "sends", 1)
        statuses = [self.keyed("send", path, key, amount=10).status for key in (".0.2", ".0.3", ".0.2", ".0.3")]
        self.assertEqual(statuses, [202, 202, 409, 202])
        self.request("POST", f"/v1/actors{path}:retry")
        self.assertEqual(post(self.node, "call", path, "credit", amount=0), 21)
        self.assertEqual(self.keyed("call", path, ".0.3", amount=10).json, 21)

    def test_deleting_an_actor_ends_the_message_of_a_slot_for_good(self) -> None:
        path = "/accounts/deleted"
        self.keyed("send", path, ".0.1", "hang", name="deleted", times=1)
        wait_turns(self.mesh, "deleted", 1)
        self.keyed("send", path, ".0.2", amount=10)
        self.assertEqual(self.node.request("DELETE", "/v1/state" + path).status // 100, 2)
        self.assertIn("was deleted", self.keyed("call", path, ".0.2", amount=10).json["error"]["message"])
        self.assertEqual(listed(self.node, path).get("depth", 0), 0)
        self.assertEqual(self.keyed("call", path, ".0.3", amount=1).json, 1)

    def test_a_backup_has_the_slots(self) -> None:
        def add(node: Node, number: int) -> Any:
            headers = {"Idempotency-Key": f"{self.client}.0.{number}"}
            return node.request("POST", "/v1/call/meshnode/counter/saved", '{"add":1}', headers)

        self.assertEqual([add(self.node, number).json["value"] for number in (1, 2)], [1, 2])
        backup, restored = self.mesh.folder / "backup", self.mesh.node("restored")
        self.succeed(self.node.command("backup", backup))
        self.succeed(self.mesh.command("restore", backup, "--no-paused", "--data", restored.data))
        self.addCleanup(restored.start().stop)
        self.assertEqual(add(restored, 1).status, 409)
        self.assertEqual([add(restored, number).json["value"] for number in (2, 3)], [2, 3])

    def test_a_watch_that_joins_others_begins_with_the_latest_state_and_outlives_them(self) -> None:
        path, key = "/accounts/watched", self.key("worker")

        def follow(stream: Any, until: int) -> None:
            seen = [next_event(stream, "state")["state"]["balance"]]
            while seen[-1] != until:
                seen.append(next_event(stream, "state")["state"]["balance"])
            self.assertEqual(seen, sorted(set(seen)))

        with contextlib.ExitStack() as others:
            streams = []
            for balance in range(1, 21):
                post(self.node, "call", path, "credit", amount=1)
                streams.append(others.enter_context(self.opened(key, "GET", "/v1/watch" + path)))
                self.assertEqual(next_event(streams[-1], "state")["state"]["balance"], balance)
            post(self.node, "call", path, "credit", amount=1)
            for stream in streams:
                follow(stream, until=21)
            with self.opened(key, "GET", "/v1/watch" + path) as last:
                follow(last, until=21)
                others.close()
                post(self.node, "call", path, "credit", amount=1)
                follow(last, until=22)
