"""A test case whose agents run in a Python worker, and note what they do."""

from typing import Any

from agent_support import NUMBERS, AgentCase
from sdk_support import start_worker
from support import Failure, Node, Spawned, wait_until

# isort: split
from agent_client import FINAL_EVENTS

PRELUDE = """
import asyncio, os, signal
from meshnode import AgentMesh, Context, RetryAfter

mesh = AgentMesh()

async def note(text: str) -> None:
    with open("notes", "a") as notes:
        print(text, file=notes)

async def until(gate: str) -> None:
    while not os.path.exists(gate):
        await asyncio.sleep(0.05)
"""


class EngineCase(AgentCase):
    @classmethod
    def worker(cls, source: str, node: Node | None = None, wait: bool = True) -> Spawned:
        file = cls.mesh.folder / f"worker{next(NUMBERS)}.py"
        file.write_text(PRELUDE + source)
        return start_worker(cls.mesh, [node or cls.node], file.name, wait=wait)

    def end(self, worker: Spawned) -> None:
        worker.process.kill()
        worker.process.wait()

    def notes(self, *names: str) -> list[str]:
        file = self.mesh.folder / "notes"
        return [note for note in (file.read_text().split() if file.exists() else []) if note.split(".")[0] in names]

    def wait_note(self, note: str) -> None:
        self.node.wait_until(f"the note {note}", lambda: note in self.notes(note.split(".")[0]))

    def open(self, gate: str) -> None:
        (self.mesh.folder / gate).touch()

    def view(self, run: str) -> Any:
        return self.get(f"/v1/runs/{run}")

    def wait_step(self, run: str, kind: str, has_ended: bool) -> None:
        def is_there() -> bool:
            return any(step["kind"] == kind and bool(step["ended"]) >= has_ended for step in self.view(run)["steps"])

        self.node.wait_until(f"run {run} has its {kind} step", is_there)

    def relays(self, routes: list[list[str]]) -> list[Any]:
        """Starts a run for each route of agents, and returns the runs when all have ended."""
        group = {"group": next(NUMBERS), "together": len(routes)}
        runs = [self.start(route[0], {**group, "names": route[1:]}) for route in routes]
        try:
            wait_until("the runs end", lambda: all(self.view(run)["status"] in FINAL_EVENTS for run in runs), poll=0.1)
        except Failure:
            self.fail(f"the runs wait for {[self.view(run)['waiting_for'] for run in runs]}")
        return [self.view(run) for run in runs]
