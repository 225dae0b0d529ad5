"""Programs that write to each other, ask, and set timers; messages that wait for their time; schedules."""
import json
import sys
import time
import unittest

from support import PATIENCE
from partition_support import PartitionCase

# Does as the body says, and keeps what comes back: {"send": [...], "timers": [...]} are passed on as they are, "read" answers
# with all that was heard since.
WRITER = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    heard, body = message.get("state", []), message.get("body")
    answer = {"id": message["id"], "reply": None}
    if message["kind"] in ("reply", "failure", "timer"):
        heard.append({name: message.get(name) for name in ("kind", "ref", "timer", "body", "sender")})
        answer["state"] = heard
    elif body == "read":
        answer["reply"] = heard
    elif body == "die":
        answer = {"id": message["id"], "error": {"code": "fatal", "message": "as told"}}
    else:
        answer.update(body)
    print(json.dumps(answer), flush=True)
"""

# Sends a message on as often as it says, and then to a counter.
HOP = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    left, number = message["body"]
    to = {"to": f"/hop/{(number + left) % 20}", "body": [left - 1, number]}
    last = {"to": "/meshnode/counter/sink", "body": {"add": 1}}
    print(json.dumps({"id": message["id"], "reply": None, "send": [to if left else last]}), flush=True)
"""

DEFINITIONS = """apiVersion: meshnode/v1
kind: Actor
metadata: {name: writer}
spec:
  path: /writer/{key}
  handler: {exec: {command: [%(python)s, %(folder)s/writer.py], timeout: 60s}}
  retry:
    - {errors: [fatal], backoff: never}
---
apiVersion: meshnode/v1
kind: Actor
metadata: {name: hop}
spec:
  path: /hop/{key}
  handler: {exec: {command: [%(python)s, %(folder)s/hop.py], timeout: 60s}}
"""


class Writing(PartitionCase):
    def setUp(self):
        super().setUp()
        folder = self.mesh.folder
        (folder / "writer.py").write_text(WRITER)
        (folder / "hop.py").write_text(HOP)
        (folder / "programs.yaml").write_text(DEFINITIONS % {"python": sys.executable, "folder": folder})
        self.nodes = self.three()
        self.succeed(self.nodes[0].command("apply", "-f", folder / "programs.yaml"))
        for node in self.nodes:
            both = lambda node=node: len(node.request("GET", "/v1/definitions").json["definitions"]) == 2
            node.wait_until(f"{node.name} has the definitions", both)

    def call(self, node, path, body):
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000)}
        reply = node.request("POST", f"/v1/call{path}", json.dumps(body), headers, timeout=PATIENCE + 10)
        self.assertEqual(reply.status, 200, reply.body)
        return reply.json

    def heard(self, node, path, count):
        """What came to a writer, as soon as it is so much."""
        def all():
            heard = self.call(node, path, "read")
            return [heard] if len(heard) >= count else None

        return node.wait_until(f"{path} heard {count} things", all)[0]

    def value(self, node, key):
        return self.call(node, f"/meshnode/counter/{key}", {"read": True})["value"]

    def test_questions_are_answered_and_what_dies_is_told(self):
        alpha, beta, gamma = self.nodes
        sends = [
            {"to": "/meshnode/counter/c", "body": {"add": 5}, "ask": True, "ref": "sum"},
            {"to": "/writer/b", "body": "die", "ask": True, "ref": "asked"},
            {"to": "/writer/b", "body": "die", "ref": "told"},
            {"to": "/writer/b", "body": "read", "ref": "in vain", "after_ms": 50, "expires_ms": 1},
        ]
        self.assertIsNone(self.call(alpha, "/writer/a", {"send": sends}))
        heard = {each["ref"]: each for each in self.heard(beta, "/writer/a", 4)}
        self.assertEqual((heard["sum"]["kind"], heard["sum"]["body"]), ("reply", {"value": 5}))
        for name in ("asked", "told"):
            self.assertEqual(heard[name]["kind"], "failure")
            self.assertIn("fatal: as told", heard[name]["body"])
        self.assertIn("deadline", heard["in vain"]["body"])
        self.assertEqual({each["sender"] for each in heard.values()}, {"/writer/b", "/meshnode/counter/c"})
        wrong = self.call_fails(gamma, "/writer/c", {"send": [{"to": "/x", "delay": 1}]})
        self.assertIn("send[0] of its answer has an unknown member 'delay'", wrong)

    def call_fails(self, node, path, body):
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000)}
        reply = node.request("POST", f"/v1/call{path}", json.dumps(body), headers, timeout=PATIENCE + 10)
        self.assertEqual(reply.status, 502, reply.body)
        return reply.json["error"]["message"]

    def test_what_programs_pass_on_arrives_once_while_a_leader_is_killed(self):
        count, hops = 60, 4
        victim = self.leader(self.nodes[0], "/hop/0")
        others = [node for node in self.nodes if node is not victim]
        for number in range(count):
            reply = others[number % 2].request(
                "POST", f"/v1/send/hop/{number % 20}", json.dumps([hops, number]), {"Idempotency-Key": f"n{number}"})
            self.assertEqual(reply.status, 202, reply.body)
            if number == count // 2:
                victim.kill()
        def arrived():
            letters = others[0].request("GET", "/v1/deadletters").json["dead_letters"]
            self.assertEqual(letters, [])
            return self.value(others[0], "sink") >= count

        others[0].wait_until(f"{count} messages have arrived", arrived)
        victim.start(wait=True)
        self.assertEqual(self.value(victim, "sink"), count)

    def test_timers_outlive_the_leader_that_they_were_set_at(self):
        leader = self.leader(self.nodes[0], "/writer/t")
        other = next(node for node in self.nodes if node is not leader)
        begin = time.monotonic()
        self.call(other, "/writer/t", {"timers": [
            {"name": "once", "after_ms": 200, "body": {"n": 1}}, {"name": "never", "after_ms": 3600000},
            {"name": "often", "every_ms": 1000}, {"name": "cron", "cron": "* * * * * *"}]})
        self.call(other, "/writer/t", {"timers": [{"name": "never", "cancel": True}]})
        leader.kill()
        heard = self.heard(other, "/writer/t", 6)
        by_name = lambda name: [each for each in heard if each["timer"] == name]
        self.assertEqual([each["body"] for each in by_name("once")], [{"n": 1}])
        self.assertFalse(by_name("never"))
        for name in ("often", "cron"):
            self.assertLessEqual(1, len(by_name(name)))
            self.assertLessEqual(len(by_name(name)), time.monotonic() - begin + 2, heard)
        self.call(other, "/writer/t", {"timers": [{"name": name, "cancel": True} for name in ("often", "cron")]})

    def test_messages_wait_for_their_time_and_not_beyond_it(self):
        node = self.nodes[0]
        # On a busy machine, a short delay can pass before the read.
        for seconds in 2, 6, 18:
            begin, name = time.monotonic(), f"late{seconds}"
            delay = ("--delay", f"{seconds}s")
            self.succeed(node.command("send", f"/meshnode/counter/{name}", "--data", '{"add":1}', *delay))
            early = self.value(node, name)
            if time.monotonic() - begin < seconds - 0.1:
                break
        self.assertEqual(early, 0)
        node.wait_until("its time has come", lambda: self.value(node, name) == 1)
        self.assertGreaterEqual(time.monotonic() - begin, seconds - 0.1)
        headers = {"Meshnode-Delay-Ms": "5", "Meshnode-Deadline-Ms": "5"}
        answer = node.request("POST", "/v1/send/meshnode/echo/a", "1", headers)
        self.assertEqual((answer.status, answer.json["error"]["code"]), (400, "invalid_argument"))

    def test_schedules_send_until_they_are_cancelled(self):
        alpha, beta, gamma = self.nodes
        run = lambda node, *arguments: self.succeed(node.command("schedule", *arguments)).stdout
        self.assertIn("/meshnode/counter/s", run(
            alpha, "set", "tick", "--to", "/meshnode/counter/s", "--every", "1s", "--data", '{"add":1}'))
        run(beta, "set", "soon", "--to", "/meshnode/counter/o", "--after", "10ms", "--data", '{"add":7}')
        run(beta, "set", "noon", "--to", "/writer/n", "--cron", "0 12 * * *", "--data", '"read"')
        gamma.wait_until("it ticked twice", lambda: self.value(gamma, "s") >= 2)
        gamma.wait_until("it came once", lambda: self.value(gamma, "o") == 7)
        # A listing lacks the partitions that are between two leaders, and a new mesh still moves its leaders.
        rows = lambda: [line.split()[0] for line in run(gamma, "list").splitlines()[1:]]
        gamma.wait_until("the table has noon and tick", lambda: rows() == ["noon", "tick"])
        shown = json.loads(run(beta, "show", "tick", "-o", "json"))
        self.assertEqual(shown["schedule"]["every_ms"], 1000)
        self.assertGreaterEqual(shown["sent"], 2)
        beta.wait_until("the JSON has them", lambda: set(json.loads(run(beta, "list", "-o", "json"))) == {"noon", "tick"})
        self.assertIn("tick is cancelled", run(alpha, "cancel", "tick"))
        self.refuse(alpha.command("schedule", "cancel", "tick"), 4, "no schedule is called 'tick'")
        before = self.value(gamma, "s")
        self.refuse(gamma.command("schedule", "show", "tick"), 4)
        mistyped = alpha.command("schedule", "set", "typo", "--to", "/meshnod/echo", "--cron", "0 12 * * *")
        self.assertIn("no definition matches /meshnod/echo", self.succeed(mistyped).stderr)
        run(alpha, "cancel", "typo")
        self.refuse(
            alpha.command("schedule", "set", "x", "--to", "/a", "--cron", "99 * * * *"), 2, "the minute '99' is not 0 to 59")
        self.refuse(alpha.command("schedule", "set", "x/y", "--to", "/a", "--every", "1s"), 2, "not a valid schedule name")
        self.refuse(alpha.command("schedule", "set", "x", "--to", "/a"), 2, "one of --cron, --every and --after")
        # What comes later than the next tick would have.
        self.succeed(gamma.command("send", "/meshnode/counter/later", "--data", '{"add":1}', "--delay", "1500ms"))
        gamma.wait_until("it is later", lambda: self.value(gamma, "later") == 1)
        self.assertEqual(self.value(gamma, "s"), before)


if __name__ == "__main__":
    unittest.main()
