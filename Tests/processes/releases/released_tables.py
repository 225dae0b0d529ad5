"""What the recording of a release's tables, events and lives shares with the tests that continue them."""

import json
from typing import Any

from api_support import need
from support import Node

PROGRAM = "table_agents"
# In the order of their keys.
SCORES = [-(2**40), -1, 0, 2, 10, 256, 2**40]


def slot_key(number: int) -> str:
    return f"~{'5' * 32}.3.{number}"


def post(node: Node, path: str, text: str, key: str) -> Any:
    """The whole response, which has the actor's position."""
    return node.request("POST", f"/v1/call/{path}?method=post", json.dumps({"text": text}), {"Idempotency-Key": key})


def write_diary(node: Node, line: str, key: str | None) -> list[str]:
    """The lines in the `/state` of that API key."""
    return need(node, "POST", "/v1/agents/diary/run", {"input": line}, key=key)["output"].split()
