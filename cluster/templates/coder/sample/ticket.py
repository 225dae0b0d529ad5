"""Sends what GitHub sends when an issue gets a label, and prints the id of the run that this starts."""

import argparse
import hmac
import json
import sys
import urllib.error
import urllib.request
import uuid

SECRET = "sample-webhook-secret"
ISSUE = {"title": "The cart ignores quantities", "body": "Two helmets at $60 each come to $60.00 instead of $120.00."}


def send(node: str, number: int = 1, label: str = "agent") -> list[str]:
    """Returns the ids of the runs that have started."""
    body = json.dumps({"action": "labeled", "label": {"name": label}, "issue": {"number": number, **ISSUE}}).encode()
    headers = {
        "Content-Type": "application/json",
        "X-GitHub-Event": "issues",
        "X-GitHub-Delivery": str(uuid.uuid4()),
        "X-Hub-Signature-256": "sha256=" + hmac.new(SECRET.encode(), body, "sha256").hexdigest(),
    }
    request = urllib.request.Request(f"{node}/v1/agents/coder/channels/webhook/webhook", body, headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return list(json.load(response)["runs"])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", default="http://127.0.0.1:7950", help="the address that `meshnode dev` prints")
    parser.add_argument("--number", type=int, default=1, help="the issue's number; each issue has its own session")
    options = parser.parse_args()
    try:
        print(*send(options.node, options.number))
    except urllib.error.HTTPError as error:
        sys.exit(f"{options.node} has refused the ticket: {error.read().decode()}")
    except OSError as error:
        sys.exit(f"cannot reach {options.node}: {error}; start `meshnode dev`, or give its address with --node")
