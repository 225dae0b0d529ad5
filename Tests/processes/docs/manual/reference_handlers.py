import io
import json
import sys


def before(block):
    sys.stdin = io.StringIO(json.dumps({"id": 1, "kind": "ask", "body": {"add": "jam"}, "state": ["tea"]}) + "\n")


async def check():
    assert json.loads(printed()) == {"id": 1, "reply": ["tea", "jam"], "state": ["tea", "jam"]}
