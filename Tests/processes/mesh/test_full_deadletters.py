"""An actor without methods pauses when the dead letters are full, and loses no message."""

import json

from support import NodeCase, actor_yaml, wait_until

# Notes each try in a file, and fails until another file exists.
PROGRAM = """
import json, os, sys
for line in sys.stdin:
    message = json.loads(line)
    seen = message.get("state", [])
    if message["body"] is None:
        answer = {"reply": seen}
    elif os.path.exists(sys.argv[1] + ".repaired"):
        answer = {"state": [*seen, message["body"][0]]}
    else:
        with open(sys.argv[1], "a") as tries:
            print(message["body"][0], file=tries)
        answer = {"error": {"code": "down", "message": "the database is down"}}
    print(json.dumps({"id": message["id"], **answer}), flush=True)
"""
# With messages of a million bytes, this many fill the 16 MiB.
ROOM = 17


class FullDeadLetters(NodeCase):
    def test_the_actor_pauses_and_every_message_is_processed_after_the_repair(self) -> None:
        tries = self.save("tries", "")
        self.save("program.py", PROGRAM)
        definition = self.save("ledger.yaml", actor_yaml("ledger", ["python3", "program.py", str(tries)]))
        self.cli("apply", "-f", definition)
        for number in range(ROOM + 3):
            response = self.node.request("POST", "/v1/send/ledger/a", json.dumps([number, "x" * 1_000_000]))
            self.assertEqual(response.status, 202, response.body)
        wait_until("status names the cause", lambda: "are full; replay or purge" in self.node.command("status").stdout)
        self.assertEqual(tries.read_text().split(), [str(number) for number in range(ROOM + 1)])

        # Neither a new leader nor new code runs the failed message again, since it may have had an effect.
        self.node.stop()
        self.node.start()
        wait_until("the actor pauses again", lambda: "are full; replay or purge" in self.node.command("status").stdout)
        self.assertEqual(tries.read_text().split(), [str(number) for number in range(ROOM + 1)])
        tries.with_name("tries.repaired").touch()
        self.cli("restart", "ledger")
        self.cli("deadletters", "replay", "--prefix", "/ledger")
        self.assertEqual(self.call("/ledger/a"), [ROOM + 1, ROOM + 2, *range(ROOM)])
        self.cli("deadletters", "replay", "--prefix", "/ledger")
        self.assertCountEqual(self.call("/ledger/a"), range(ROOM + 3))
