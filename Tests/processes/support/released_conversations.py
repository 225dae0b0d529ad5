"""What the recording of a release's conversations shares with the tests that continue them."""

import json
import os
import shutil
import subprocess
import tarfile
import threading
from pathlib import Path
from typing import Any

from released_support import FIXTURES, Services
from scripted import Call, Request, Status
from sdk_support import sockets
from support import MARK, ROOT, Failure, Mesh, Node, Spawned, wait_until
from typescript_support import NODE

ADDRESS = ("127.67.0.3", 17967)
TOOLS = ("quick", "slow", "bulky", "risky")
# Of the model `small`, at four bytes a token.
WINDOW_TOKENS = 4500
NOTE, PICTURE = b"the code is 4711", b"\x89PNG\r\n\x1a\n a picture"


def text_of(message: dict[str, Any]) -> str:
    content = message.get("content") or ""
    return content if isinstance(content, str) else "\n".join(part.get("text", "") for part in content)


def is_summary(request: Request) -> bool:
    return text_of(request.body["messages"][0]).startswith("Summarize")


class ConversationServices(Services):
    """The model calls the tools that the user's last message names, one at a time, and answers with their results.

    It answers only while `gate` is set. In the phase "old" it fails instead, if that message has the word `broken`.
    The tool `slow` never answers.
    """

    def __init__(self, phase: str) -> None:
        self.accepted: list[Request] = []
        """The requests to the model that have fitted into its window."""
        super().__init__(phase, ADDRESS)
        self.gate.set()

    def reply(self, request: Request) -> list[Any]:
        if (tool := request.path[1:]) in TOOLS:
            result = f"{tool}-{self.phase}" + " data" * (2400 if tool == "bulky" else 0)
            return [*([threading.Event()] if tool == "slow" else []), Status(200, result)]
        messages = request.body["messages"]
        tokens = sum(len(text_of(message)) for message in messages) // 4
        if request.body["model"] == "small" and tokens > WINDOW_TOKENS:
            text = f"This model's maximum context length is {WINDOW_TOKENS} tokens. However, you requested {tokens}."
            return [Status(400, {"error": {"code": "context_length_exceeded", "message": text}})]
        self.accepted.append(request)
        if is_summary(request):
            return [f"summary-{self.phase}"]
        last = max(index for index, message in enumerate(messages) if message["role"] == "user")
        words = text_of(messages[last]).split()
        results = [text_of(message).split()[0] for message in messages[last:] if message["role"] == "tool"]
        if left := [word for word in words if word in TOOLS][len(results) :]:
            return [self.gate, Call(left[0], {"order": 7})]
        if "broken" in words and self.phase == "old":
            return [Status(400, {"error": {"message": "as planned"}})]
        return [self.gate, " ".join([*results, f"said-{self.phase}"])]

    def last_messages(self) -> list[dict[str, Any]]:
        """The latest request for a turn."""
        return next(request for request in reversed(self.accepted) if not is_summary(request)).body["messages"]


def start_typescript(
    mesh: Mesh, node: Node, phase: str, release: Path | None, source: str = "conversation_agents.ts", **variables: str
) -> Spawned:
    """Starts a worker of Tests/fixtures with a release's SDK, or else with that of the checkout."""
    sdk, project = ROOT / "cluster/sdk/typescript", mesh.folder / "project"
    if release:
        with tarfile.open(release / "typescript.tar.xz") as archive:
            archive.extractall(sdk := mesh.folder / "typescript")
    # Node strips no types below node_modules, but follows a link out of it.
    (project / "node_modules").mkdir(parents=True, exist_ok=True)
    (project / "node_modules/meshnode").unlink(missing_ok=True)
    (project / "node_modules/meshnode").symlink_to(sdk)
    (project / "package.json").write_text(json.dumps({"type": "module"}))
    command = [NODE, shutil.copy(FIXTURES / source, project)]
    environment = {**os.environ, MARK: str(mesh.folder), "MESHNODE_NODE": sockets([node]), "PHASE": phase, **variables}
    with (output := project / "output").open("wb") as file:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=mesh.folder, env=environment
        )
    mesh.spawned.append(worker := Spawned(process, output))
    wait_until("the worker is attached", lambda: "serving" in worker.text() or process.poll() is not None)
    if process.poll() is not None:
        raise Failure(f"the worker exited with {process.returncode}:\n{worker.text()}")
    return worker
