"""Calls that are repeated under their idempotency key after their deadline has passed."""
import concurrent.futures
import json
import re
import sys
import unittest

from support import MeshCase

# Counts its turns in its state. {"gate": FILE} holds a turn until that file exists, and with "crash" it ends then.
PROGRAM = """
import json, os, sys, time
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"]
    open(sys.argv[0] + ".seen", "w").write(json.dumps(body))
    while not os.path.exists(body.get("gate", "/")):
        time.sleep(0.01)
    if body.get("crash"):
        os._exit(3)
    turns = (message.get("state") or 0) + 1
    print(json.dumps({"id": message["id"], "reply": turns, "state": turns}), flush=True)
"""

DEFINITION = """apiVersion: meshnode/v1
kind: Actor
metadata: {name: gated}
spec:
  path: /gated/{key}
  handler:
    exec: {command: [%s, %s], timeout: 100s}
"""


class Deadlines(MeshCase):
    def setUp(self):
        super().setUp()
        self.gate, program, file = (self.mesh.folder / name for name in ("gate", "gated.py", "gated.yaml"))
        program.write_text(PROGRAM)
        file.write_text(DEFINITION % (sys.executable, program))
        self.node = self.mesh.create("alpha")
        self.succeed(self.node.command("apply", "-f", file))
        self.assertEqual(self.call({}, "warm").json, 1)

    def call(self, body, key, milliseconds=60000):
        headers = {"Idempotency-Key": key, "Meshnode-Deadline-Ms": str(milliseconds)}
        return self.node.request("POST", "/v1/call/gated/a", json.dumps(body), headers)

    def test_a_repetition_runs_in_the_place_of_a_call_that_expired_untried(self):
        # Behind the second one nothing is seen to have expired, so that the repetitions find the key taken.
        for body in ({"gate": str(self.gate)}, {}):
            self.assertEqual(self.node.request("POST", "/v1/send/gated/a", json.dumps(body)).status, 202)
        self.assertEqual(self.call({}, "k", 500).status, 504)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            patient = [pool.submit(self.call, {}, "k") for _ in range(3)]
            self.assertEqual(self.call({}, "k", 500).status, 504)
            self.gate.touch()
            self.assertEqual([call.result().json for call in patient], [4, 4, 4])
        self.assertEqual(self.call({}, "next").json, 5)

    def test_a_command_that_gives_up_names_the_key_under_which_it_takes_effect_once(self):
        call = ["call", "/gated/a", "--data", json.dumps({"gate": str(self.gate)})]
        given_up = self.node.command(*call, "--timeout", "3s")
        key = re.search(r"--idempotency-key (cli-\w+)", given_up.stderr)
        self.assertTrue(key, given_up.stderr)
        self.gate.touch()
        self.assertEqual(json.loads(self.succeed(self.node.command(*call, "--idempotency-key", key[1])).stdout), 2)

    def test_the_key_of_a_call_that_expired_after_a_try_is_spent(self):
        body = {"gate": str(self.gate), "crash": True}
        seen = self.mesh.folder / "gated.py.seen"
        self.node.wait_until(
            "a call expires in its turn", lambda: self.call(body, "k", 500).status == 504 and "crash" in seen.read_text())
        self.gate.touch()
        spent = self.call(body, "k")
        self.assertEqual((spent.status, spent.json["error"]["accepted"]), (409, "yes"), spent.body)
        self.assertIn("new idempotency key", spent.json["error"]["hint"])


if __name__ == "__main__":
    unittest.main()
