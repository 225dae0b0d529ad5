"""What the recording of a release's runs shares with the tests that open them."""

import errno
import json
import struct
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from memory_support import embed
from scripted import Call, ModelHandler, Request, ScriptedServer, Status
from support import PATIENCE, ROOT, wait_until

# Open runs keep their definitions, and so these addresses of their model and tools.
SERVER_ADDRESS, FEATURE_SERVER_ADDRESS = ("127.67.0.1", 17967), ("127.67.0.2", 17967)
TOOL_ARGUMENTS = '{"zeta": 1.0, "alpha": [2.50, 1e3, {"y": 1, "x": 12345678901234567890}]}'


class Clock:
    """The wall clock of a node. Saved runs are opened at the date of their recording, so they never expire."""

    def __init__(self, folder: Path, now: float) -> None:
        library, self.file = folder / "clock.so", folder / "clock"
        source = ROOT / "Tests" / "faults" / "chaos_clock.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self.environment = {"LD_PRELOAD": str(library), "CHAOS_CLOCK": str(self.file)}
        self.set(now)

    def set(self, now: float) -> None:
        """Call it only while the node is stopped."""
        self.offset = now - time.time()
        self.file.write_bytes(struct.pack("q", int(self.offset * 1e9)))

    def now(self) -> float:
        return time.time() + self.offset


class Services:
    """A model, its tools and embeddings. The model calls the tools that the user's message names, one at a time.

    Tools answer with `phase`. The tool `slow` waits for `gate`.
    """

    def __init__(self, phase: str, address: tuple[str, int] = SERVER_ADDRESS) -> None:
        self.phase, self.address, self.gate = phase, address, threading.Event()
        self.server = wait_until(f"no other test listens on {address}", self.listen, 5 * PATIENCE)

    def listen(self) -> ScriptedServer | None:
        try:
            return ScriptedServer(ModelHandler, [self.reply], self.address)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return None

    def reply(self, request: Request) -> list[Any]:
        if request.path == "/v1/embeddings":
            return embed(request)
        if request.path != "/v1/chat/completions":
            return [*([self.gate] if request.path == "/slow" else []), Status(200, self.phase)]
        messages = request.body["messages"]
        last = max(index for index, message in enumerate(messages) if message["role"] == "user")
        results = [message["content"] for message in messages[last:] if message["role"] == "tool"]
        tools = [word for word in messages[last]["content"].split() if word in ("quick", "slow", "risky")]
        if len(results) < len(tools):
            return [Call(tools[len(results)], TOOL_ARGUMENTS)]
        return [" ".join([*results, f"said {self.phase}"])]

    def requests(self, path: str) -> list[Request]:
        return [request for request in self.server.requests if request.path == path]

    def close(self) -> None:
        self.gate.set()
        self.server.close()


def differences(released: Any, current: Any, place: str = "") -> list[str]:
    """Where `current` departs from `released`. It may have further fields, in any order."""
    if isinstance(released, dict) and isinstance(current, dict):
        missing = [f"{place}/{name} is missing" for name in released if name not in current]
        shared = [name for name in released if name in current]
        return missing + [
            each for name in shared for each in differences(released[name], current[name], f"{place}/{name}")
        ]
    if isinstance(released, list) and isinstance(current, list) and len(released) == len(current):
        pairs = enumerate(zip(released, current, strict=True))
        return [each for index, pair in pairs for each in differences(*pair, f"{place}/{index}")]
    if released == current and isinstance(released, bool) == isinstance(current, bool):
        return []
    return [f"{place} was {json.dumps(released)[:600]}, and is {json.dumps(current)[:600]}"]
