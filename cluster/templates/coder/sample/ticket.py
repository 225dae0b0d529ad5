"""Opens an issue with the label `agent` on fake_github.py, or comments on one, and prints the address of its page."""

import argparse
import json
import sys
import urllib.error
import urllib.request
from typing import Any

from fake_github import API, NAME, PORT

ISSUE = {"title": "The cart ignores quantities", "body": "Two helmets at $60 each come to $60.00 instead of $120.00."}


def post(server: str, path: str, fields: dict[str, object]) -> Any:
    request = urllib.request.Request(server + API + path, json.dumps(fields).encode())
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


def open_issue(server: str) -> int:
    return int(post(server, "/issues", {**ISSUE, "labels": ["agent"]})["number"])


def comment(server: str, number: int, text: str) -> None:
    post(server, f"/issues/{number}/comments", {"body": text})


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--comment", metavar="TEXT", help="write this comment, and open no issue")
    parser.add_argument("--number", type=int, default=1, help="the issue or pull request that gets the comment")
    options, server = parser.parse_args(), f"http://127.0.0.1:{PORT}"
    try:
        if options.comment:
            comment(server, options.number, options.comment)
        print(f"{server}/{NAME}/issues/{options.number if options.comment else open_issue(server)}")
    except urllib.error.HTTPError:
        sys.exit(f"there is no issue {options.number}; open one without --comment")
    except OSError as error:
        sys.exit(f"cannot reach {server}: {error}; start sample/fake_github.py")
