"""What the recording of a release's typed actors shares with the tests that continue them."""

import shutil
from pathlib import Path
from typing import Any

from api_support import need
from fixture_workers import released_sdk, start_plans, start_typescript
from serving_support import FOLDER
from support import Mesh, Node, Spawned
from versioned_hub import VersionedHub

# Each is the name of an agent, and the first segment of its actors' paths.
LANGUAGES = "python", "typescript"
VISIT = {
    "guestName": " Zoë Müller ",
    "beginsAt": "2026-03-28T15:00:00.123456+01:00",
    "price": "99.90",
    "payment": {"kind": "card", "lastDigits": "0042"},
}
PINNED_WEIGHTS = b"the first weights"


def start_worker(
    language: str, mesh: Mesh, node: Node, phase: str, release: Path | None, program: str = "typed_agents"
) -> Spawned:
    """With a release's SDK, or else with that of the checkout."""
    if language == "typescript":
        return start_typescript(mesh, node, phase, release, f"{program}.ts")
    return start_plans(mesh, node, f"{program}.py", PHASE=phase, **(released_sdk(mesh, release) if release else {}))


def invoke(node: Node, path: str, method: str, arguments: Any = None, verb: str = "call", key: str = "") -> Any:
    headers = {"Idempotency-Key": key} if key else {}
    return need(node, "POST", f"/v1/{verb}/{path}?method={method}", arguments or {}, headers=headers)


def note(node: Node, path: str, label: str, verb: str = "call") -> Any:
    """The label is also the idempotency key."""
    return invoke(node, path, "note", {"label": label, "visit": VISIT}, verb, label)


def prepare_model(mesh: Mesh, hub: VersionedHub) -> dict[str, str]:
    """Provides the model's weights and its engine. Returns the variables that its node needs."""
    hub.push({"m.gguf": PINNED_WEIGHTS})
    shutil.copy(FOLDER / "fake_engine.py", mesh.folder)
    return {"HF_ENDPOINT": hub.url}
