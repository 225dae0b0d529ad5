"""What the recording of a release's sandbox files shares with the tests that open them."""

from typing import Any

from api_support import download, need
from released_support import Services
from sandbox_support import obey, shell
from scripted import Request, Status
from support import Node

ADDRESS = ("127.67.0.4", 17967)
RISKY, BROKEN = ["risky", {}], ["broken", {}]
# The names, and a digest of each file.
SURVEY = shell("find . -mindepth 1 | sort; find . -type f -print0 | sort -z | xargs -0 sha256sum")
NOTES = {"short.txt": "one\n", "deep/er/long.txt": "0123456789" * 1000, "empty.txt": ""}


class WorkspaceServices(Services):
    """The model of sandbox_support. In the phase "old" it fails instead of calling the tool `broken`."""

    def __init__(self, phase: str) -> None:
        super().__init__(phase, ADDRESS)

    def reply(self, request: Request) -> list[Any]:
        if request.path != "/v1/chat/completions":
            return [Status(200, self.phase)]
        reply = obey(request)
        if self.phase == "old" and getattr(reply[0], "name", None) == "broken":
            return [Status(400, {"error": {"message": "as planned"}})]
        return reply


def run_files(node: Node, run: str) -> list[list[str]]:
    """The name and the content of each of a run's `files`."""
    files = need(node, "GET", f"/v1/runs/{run}").get("files") or []
    contents = [download(node, f"/v1/runs/{run}/files/{index}") for index in range(len(files))]
    return [[file["name"], content.decode("latin-1")] for file, content in zip(files, contents, strict=True)]
