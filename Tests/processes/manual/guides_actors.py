import io
import json
import sys

MESSAGES = [{"id": 1, "kind": "ask", "body": "a b", "state": 4}, {"id": 2, "kind": "reply", "body": 2}]
MESSAGES.append({"id": 3, "kind": "timer", "state": 2})


def before(block):
    sys.stdin = io.StringIO("".join(json.dumps(each) + "\n" for each in MESSAGES))


async def check():
    counted, _, _, asked, replied, fired = map(json.loads, printed().splitlines())
    assert counted == {"id": 1, "reply": 5, "state": 5}
    assert (asked["send"][0]["body"], replied["state"], fired["send"][0]["body"]) == ("a b", 2, 2)
