"""The clients of the bank: they plan transfers, submit them, and read what has become of them."""

import contextlib
import http.client
import json
import random
import re
import time
from collections.abc import Set
from typing import Any, get_args
from urllib.parse import quote

from bank_audit import OPENING, Audit, Kind, Transfer
from support import PATIENCE, Failure, Node, wait_until

# isort: split
from meshlocal import Response

BURSTS, BURST = 5, 4
ENDINGS = ["-refuse", "-refuse", "-raise", "-raise", "-raise", "-overdraft", "-poison"]
# The node must not end a call before the client gives up.
DEADLINE = {"Meshnode-Deadline-Ms": str(3 * PATIENCE * 1000)}


class Bank:
    def __init__(self, nodes: list[Node], accounts: list[str]) -> None:
        self.nodes, self.accounts = nodes, accounts
        self.transfers: list[Transfer] = []
        self.migrations: list[str] = []

    def plan(self, chance: random.Random, agents: list[str], *endings: str) -> list[list[Transfer]]:
        """A burst for each of a few clients. A burst has one source and one target, so that its order can break."""
        deck = [*ENDINGS, *endings]
        deck += [""] * (BURSTS * BURST - len(deck))
        chance.shuffle(deck)
        bursts = []
        for _ in range(BURSTS):
            client, (source, target) = len(self.transfers), chance.sample(self.accounts, 2)
            for _ in range(BURST):
                ending, kind = deck.pop(), chance.choice(get_args(Kind))
                amount = 1000 * OPENING if ending == "-overdraft" else chance.randint(1, 9)
                transfer = Transfer(f"t{len(self.transfers)}{ending}", kind, source, target, amount, client)
                transfer.delay_ms, transfer.agent = chance.randrange(2000), chance.choice(agents)
                transfer.requests = chance.choice([1, 1, 1, 2])
                self.transfers.append(transfer)
            bursts.append(self.transfers[client:])
        return bursts

    def submit(self, burst: list[Transfer], chance: random.Random, longest_pause: float = 0) -> None:
        for transfer in burst:
            time.sleep(chance.uniform(0, longest_pause))
            body: Any = {"transfer": transfer.id, "to": transfer.target, "amount": transfer.amount}
            headers = {"Idempotency-Key": transfer.id}
            route = "send" if transfer.kind == "send" else "call"
            path = f"/v1/{route}{transfer.source}?method={'order' if transfer.kind == 'order' else 'pay'}"
            if transfer.kind == "run":
                path, body = f"/v1/agents/{transfer.agent}/run", {"input": body | {"source": transfer.source}}
                headers["Prefer"] = "respond-async"
            elif transfer.kind != "send":
                headers |= DEADLINE
            if transfer.kind == "timer":
                body["after_ms"] = transfer.delay_ms
            for _ in range(transfer.requests):
                response = self.request("POST", path, body, headers, chance)
                transfer.answers.append((response.status, essence(response)))

    def touch(self, name: str) -> None:
        """Gives each account a turn. The first stores its state, and one after a deploy migrates that."""
        for path in self.accounts:
            body, headers = {"transfer": name, "amount": 0}, {"Idempotency-Key": name, **DEADLINE}
            response = self.request("POST", f"/v1/call{path}?method=credit", body, headers)
            if response.status != 200:
                raise Failure(f"{path} answers {response.status} {response.body!r}")

    def request(
        self, method: str, path: str, body: Any = None, headers: Any = None, chance: random.Random | None = None
    ) -> Response:
        """Repeats the request until a node gives an answer that is final."""
        deadline, failure = time.monotonic() + 2 * PATIENCE, ""
        while time.monotonic() < deadline:
            node = chance.choice(self.nodes) if chance else self.nodes[0]
            try:
                response = node.request(method, path, body and json.dumps(body), headers, 5 if chance else PATIENCE)
                if response.status not in (429, 503, 504):
                    return response
                failure = f"{node.name} answers {response.status} {response.body!r}"
            except (OSError, http.client.HTTPException) as error:
                failure = f"{node.name}: {error!r}"
            time.sleep(0.1)
        raise Failure(f"no node answers {method} {path} {body}; {failure}")

    def pages(self, path: str, member: str) -> list[Any]:
        found, after = [], ""
        while True:
            page = self.request("GET", path + after).json
            if page.get("missing") or page.get("leaderless"):
                raise Failure(f"the answer to {path} is incomplete: {page}")
            found += page[member]
            if not page.get("next"):
                return found
            after = f"?after={quote(page['next'], safe='')}"

    def audit(self) -> Audit:
        records = {path: self.pages(f"/v1/state{path}", "records") for path in self.accounts}
        states = {path: {r["key"]: r["value"] for r in own if r["type"] == "state"} for path, own in records.items()}
        waiting = {path: [r for r in own if r["type"] != "state"] for path, own in records.items()}
        letters = [each for each in self.pages("/v1/deadletters", "dead_letters") if self.is_own(each["path"])]
        for letter in letters:
            body = self.request("GET", f"/v1/deadletters/{letter['id']}").json.get("body", "")
            found = re.search(r'"transfer": ?"(.*?)"', body)
            letter["transfer"] = found[1] if found else letter["id"]
        for each in self.transfers:
            if each.kind == "run" and not (each.run and each.run["ended"]):
                view = self.request("GET", f"/v1/runs/{each.answers[0][1]}").json
                each.run = {name: view.get(name) for name in ("status", "ended", "output", "error", "steps")}
        return Audit(self.transfers, states, waiting, letters, self.migrations)

    def is_own(self, path: str) -> bool:
        """Only the journals and the accounts of another bank on the same mesh are not."""
        return path in self.accounts or not re.search("-(accounts|journals)/", path)

    def settle(self, expected: Set[tuple[str, str]] = frozenset()) -> Audit:
        """Waits until the findings have these kinds and subjects, and returns the last audit even if they do not.

        No route shows what the partitions still have to send, so a loss is certain only at the deadline.
        """
        audits = []

        def is_settled() -> bool:
            with contextlib.suppress(Failure):
                audits.append(self.audit())
                findings = audits[-1].findings()
                is_wrong = any(each[:2] not in expected and not each.may_pass for each in findings)
                return is_wrong or {each[:2] for each in findings} == expected
            return False

        with contextlib.suppress(Failure):
            wait_until("the transfers have ended", is_settled, poll=0.2)
            return audits[-1]
        return self.audit()


def essence(response: Response) -> Any:
    """The part of an answer that a repeated request must get again."""
    if response.status == 202:
        return response.json["id"]
    return response.json["error"]["code"] if response.status == 422 else response.body.decode()
