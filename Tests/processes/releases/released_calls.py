"""What the recording of a release's tool calls shares with the tests that continue them."""

from pathlib import Path
from typing import Any, NamedTuple

from call_table import AGENTS, KINDS, Script, Scripts
from fixture_workers import released_sdk, start_plans, start_typescript
from released_support import Services
from scripted import Request
from support import Mesh, Node

ADDRESS = ("127.67.0.4", 17967)
# The kinds of call_table.py, by the state in which the release has left their conversations.
STATES = {
    "completed": ["write", "image"],
    "rewound": ["once"],
    "cut": ["plain"],
    "failed": ["once", "child", "approved"],
    "canceled": ["waiting"],
    "asking": ["own once"],
    "open": ["waiting", "child", "once", "plain", "own once"],
    "open, to be canceled": ["waiting", "child"],
}


class Saved(NamedTuple):
    agent: str
    state: str
    kind: str


# The numbers are in the saved data, so add cases only in a new recording.
CASES = dict(
    enumerate(
        Saved(agent, state, kind)
        for agent in AGENTS
        for state, kinds in STATES.items()
        for kind in kinds
        if agent in KINDS[kind].agents
    )
)


class CallServices(Services):
    def __init__(self) -> None:
        self.scripts = Scripts({case: Script(KINDS[saved.kind]) for case, saved in CASES.items()})
        super().__init__("", ADDRESS)

    def reply(self, request: Request) -> list[Any]:
        return self.scripts.reply(request)

    def start_worker(self, agent: str, mesh: Mesh, node: Node, release: Path | None) -> None:
        """With a release's SDK, or else with that of the checkout."""
        if agent == "python":
            sdk = released_sdk(mesh, release) if release else {}
            start_plans(mesh, node, "call_agents.py", SERVICES=self.server.url, **sdk)
        elif agent == "typescript":
            start_typescript(mesh, node, "", release, "call_agents.ts", SERVICES=self.server.url)
