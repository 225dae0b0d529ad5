import io
import json
import sys

CART = [{"id": 1, "kind": "ask", "body": {"add": "jam"}, "state": ["tea"]}]
DIGEST = [{"id": 1, "kind": "ask", "body": "a b"}, {"id": 2, "kind": "reply", "body": 2}]
DIGEST.append({"id": 3, "kind": "timer", "state": 2})


def before(block):
    sys.stdin = io.StringIO("".join(json.dumps(each) + "\n" for each in (CART if "cart.py" in block else DIGEST)))


async def check():
    cart, asked, replied, fired = map(json.loads, printed().splitlines())
    assert cart == {"id": 1, "reply": ["tea", "jam"], "state": ["tea", "jam"]}
    assert (asked["send"][0]["body"], replied["state"], fired["send"][0]["body"]) == ("a b", 2, 2)
