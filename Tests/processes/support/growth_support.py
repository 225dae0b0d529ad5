"""A test case for the lists, limits, retention and exports of a mesh that has been in use for long."""

import json
from collections.abc import Callable
from typing import Any

from access_support import AccessCase
from agent_support import NUMBERS
from engine_support import EngineCase

ECHO = {"map": "input"}
WAIT = {"receive": "go"}


class GrowthCase(AccessCase, EngineCase):
    def flow(self, flow: Any, name: str | None = None, **spec: Any) -> str:
        name = name or f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": flow, **spec})
        return name

    def signal(self, run: str) -> None:
        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": "gone"}, status=202)

    def cli(self, *arguments: object) -> str:
        return str(self.succeed(self.node.command(*arguments)).stdout)

    def cli_json(self, *arguments: object) -> Any:
        return json.loads(self.cli(*arguments, "--format", "json"))

    def eventually(self, what: str, condition: Callable[[], Any]) -> Any:
        return self.node.wait_until(what, condition, poll=0.2)

    def wait_reason(self, run: str, text: str) -> None:
        self.eventually(f"run {run} waits for {text}", lambda: text in (self.view(run)["waiting_for"] or ""))

    def exists(self, path: str) -> bool:
        status = self.node.request("GET", path).status
        self.assertIn(status, (200, 404))
        return bool(status == 200)

    def restart(self, *flags: str) -> None:
        """Kills the node and starts it again, with these flags in place of those of the last restart."""
        address = self.node.address
        self.node.kill()
        self.node.start("--bind", address, *flags)
        type(self).url = self.node.addresses["http"]
