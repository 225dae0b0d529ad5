"""What the two parts of scripts/check-gpus share."""

import contextlib
import json
from typing import Any

from meshlocal import Failure, wait_until


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(what)
    print(f"ok       {what}", flush=True)


class Cluster:
    """A node without GPUs that takes the requests, and two nodes that both see this machine's GPUs."""

    def __init__(self, mesh: Any, *flags: str, environment: dict[str, str] | None = None) -> None:
        self.mesh = mesh
        self.front = mesh.create("front", "--nvml", "none")
        self.nodes = {name: mesh.join(name, *flags, environment=environment) for name in ("left", "right")}
        mesh.wait_replicas()

    def command(self, *arguments: str, text: str | None = None) -> None:
        result = self.front.command(*arguments, input=text)
        if result.returncode != 0:
            raise Failure(f"meshnode {arguments[0]} exited with {result.returncode}: {result.stderr.strip()}")

    def apply(self, name: str, spec: dict[str, Any]) -> None:
        definition = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": name}, "spec": spec}
        self.command("apply", "-f", "-", text=json.dumps(definition))

    def view(self, name: str) -> Any:
        """Empty while the ledger's partition has no leader."""
        response = self.front.request("GET", f"/v1/serving/{name}")
        return response.json if response.status == 200 else {}

    def wait_state(self, name: str, state: str) -> Any:
        view: dict[str, Any] = {}

        def has_state() -> bool:
            view.update(self.view(name))
            return view.get("state") in (state, "failed")

        with contextlib.suppress(Failure):
            wait_until(f"the model {name} is {state}", has_state, poll=0.2)
        if view.get("state") != state:
            raise Failure(f"the model {name} is {view.get('state')}, and not {state}: {view.get('obstacle')}")
        return view

    def ask(self, name: str, question: str) -> str:
        body = json.dumps({"model": name, "messages": [{"role": "user", "content": question}], "max_tokens": 16})
        response = self.front.request("POST", "/v1/chat/completions", body, {"Content-Type": "application/json"})
        if response.status != 200:
            raise Failure(f"the model {name} answered {response.status}: {response.body.decode()}")
        return str(response.json["choices"][0]["message"]["content"])
