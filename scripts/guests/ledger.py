"""What the guests reach outside themselves: a directory of files, and a ledger of the effects of their runs."""

import contextlib
import json
import threading
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from guest import PATIENCE
from guest_image import HOST_ADDRESS

STEPS = ("reserve", "charge", "ship")


@dataclass(frozen=True)
class Effect:
    """One execution of a step. Its `number` is the step's result, and `after` is the result of the step before it."""

    number: int
    sender: str
    order: str
    step: str
    key: str
    after: int | None


class Ledger(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, files: Path) -> None:
        super().__init__((HOST_ADDRESS, 0), partial(Handler, directory=str(files)))
        self.url = f"http://{HOST_ADDRESS}:{self.server_port}"
        self.effects: list[Effect] = []
        self.lock = threading.Lock()
        # These orders get no answer to that step before `released` is set, so a power cut finds them inside it.
        self.held: dict[str, str] = {}
        self.released = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def book(self, sender: str, fields: dict[str, Any]) -> int:
        with self.lock:
            effect = Effect(len(self.effects), sender, **fields)
            self.effects.append(effect)
        if self.held.get(effect.order) == effect.step:
            self.released.wait(PATIENCE)
        return effect.number

    def executions(self, order: str, step: str) -> list[Effect]:
        return [each for each in self.effects if (each.order, each.step) == (order, step)]

    def problems(self, order: str, output: dict[str, Any]) -> list[str]:
        """Where the ledger contradicts the output of a completed run."""
        found, previous = [], None
        for step in STEPS:
            executions = self.executions(order, step)
            is_unknown = step == "charge" and output[step] is None
            if not is_unknown and output[step] not in [each.number for each in executions]:
                found.append(f"the effect of {step} is lost")
            # Only the charge is a `once` step. The others count as one effect if they repeat their idempotency key.
            if len({each.number if step == "charge" else each.key for each in executions}) > 1:
                found.append(f"the effect of {step} is repeated")
            if any(each.after != previous for each in executions):
                found.append(f"the result of the step before {step} has changed since {step} used it")
            previous = output[step]
        return [f"{order}: {text}" for text in found]


class Handler(SimpleHTTPRequestHandler):
    server: Ledger

    def do_POST(self) -> None:
        fields = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        number = self.server.book(self.client_address[0], fields)
        with contextlib.suppress(ConnectionError):  # The sender has lost its power.
            self.send_response(200)
            self.end_headers()
            self.wfile.write(str(number).encode())

    def log_message(self, format: str, *args: Any) -> None:
        pass
