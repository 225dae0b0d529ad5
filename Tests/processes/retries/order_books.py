"""The model of `test_retry_books.py`: what has happened in the world outside the mesh, and what may happen there."""

from collections import Counter
from pathlib import Path

from order_programs import Operation, guards, walk


class Ledger:
    """A file to which the worker and the people add one line for each event."""

    def __init__(self, file: Path) -> None:
        self.file = file

    def add(self, event: str, item: str, *values: str) -> None:
        with self.file.open("a") as lines:
            lines.write(" ".join([event, item, *values]) + "\n")

    def read(self) -> list[list[str]]:
        return [line.split() for line in self.file.read_text().splitlines()] if self.file.exists() else []

    def has(self, event: str, item: str) -> bool:
        return [event, item] in self.read()


class Books:
    """The state after a ledger's events. An event that must not happen raises `AssertionError`."""

    def __init__(self, orders: list[list[Operation]], ledger: Ledger) -> None:
        self.orders = orders
        self.operations = {operation["item"]: operation for order in orders for operation in walk(order)}
        self.guards = {item: asked for order in orders for item, asked in guards(order)}
        # The items whose effect stands, each with its receipt if it is a payment.
        self.standing: dict[str, str | None] = {}
        self.receipts: dict[str, str] = {}
        self.debits: Counter[str] = Counter()
        self.answers: dict[str, bool] = {}
        self.down: set[str] = set()
        self.has_timeouts = False
        for event, item, *values in ledger.read():
            self.enter(event, item, values)

    def enter(self, event: str, item: str, values: list[str]) -> None:
        match event:
            case "pay" if values[0] in self.receipts:
                # The bank ignores a request whose idempotency key it knows.
                assert self.receipts[values[0]] == item, f"{item} has the key of {self.receipts[values[0]]}"
                assert not self.operations[item]["once"], f"the once step {item} was sent twice with one key"
            case "pay":
                self.take_effect(item, values[0])
                self.receipts[values[0]] = item
            case "mail":
                self.take_effect(item, None)
            case "debit":
                # All but the last of its equal requests only count.
                self.debits[item] += 1
                if self.debits[item] >= self.operations[item]["times"]:
                    self.take_effect(item, None)
            case "ship":
                self.take_effect(item, None)
                self.check_is_paid(next(order for order in self.orders if order[-1]["item"] == item), values)
            case "refund":
                assert self.standing.pop(item, None) == values[0], f"{item} was refunded without standing"
            case "void":
                self.debits.pop(item, None)
                self.standing.pop(item, None)
            case "approved" | "rejected":
                self.answers[item] = event == "approved"
            case "withdrawn":
                self.answers.pop(item, None)
            case "timeout":
                self.has_timeouts = True
            case "down":
                self.down.add(item)
            case "up":
                self.down.discard(item)

    def take_effect(self, item: str, receipt: str | None) -> None:
        lacking = sorted(question for question in self.guards[item] if not self.answers.get(question))
        assert not lacking, f"{item} happened without the approval of {lacking}"
        assert item not in self.standing, f"{item} happened twice"
        self.standing[item] = receipt

    def check_is_paid(self, order: list[Operation], receipts: list[str]) -> None:
        for operation in walk(order, enters_catch=False):
            if operation["kind"] in ("pay", "mail", "debit"):
                assert operation["item"] in self.standing, f"the order was shipped without {operation['item']}"
        for receipt in receipts:
            item = self.receipts[receipt]
            assert self.standing.get(item) == receipt, f"the order was shipped with a void receipt for {item}"

    def check_is_refunded(self, order: list[Operation]) -> None:
        """For an order that has undone its steps. That leaves its own earlier runs, and a payment without an answer."""
        start = max((index for index, each in enumerate(order) if each["kind"] == "continue"), default=0)
        for operation in walk(order[start:]):
            if operation["kind"] == "pay" and operation["loss"] != "answer" and operation.get("undo_loss") != "request":
                assert operation["item"] not in self.standing, f"{operation['item']} was not refunded"

    def is_shipped(self, order: list[Operation]) -> bool:
        return order[-1]["item"] in self.standing

    def is_rejected(self, order: list[Operation]) -> bool:
        return any(self.answers.get(question) is False for question in self.guards[order[-1]["item"]])
