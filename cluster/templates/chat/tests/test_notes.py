"""Run these tests with pytest. They start a temporary node, and need no model."""

import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

import pytest
from fake_model import Call
from local_mesh import LocalMesh, local_mesh


@pytest.fixture(scope="module")
def mesh() -> Iterator[LocalMesh]:
    with local_mesh() as started:
        yield started


@pytest.fixture(scope="module")
def backend(mesh: LocalMesh) -> Iterator[str]:
    """The URL of a running backend."""
    command, environment = [sys.executable, "backend.py"], mesh.environment | {"PORT": "0"}
    with subprocess.Popen(command, cwd=mesh.directory, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            yield process.stdout.readline().strip()
        finally:
            process.terminate()


class Page:
    """Does what the page does in a new browser, which is a new user."""

    def __init__(self, backend: str, conversation: str) -> None:
        self.browser = build_opener(HTTPCookieProcessor(), ProxyHandler({}))
        self.browser.open(backend).close()
        with self.browser.open(f"{backend}/api/conversations/{conversation}/token", data=b"") as response:
            access = json.load(response)
        self.node, self.session, self.token = access["url"][0], access["session"], access["token"]

    def request(self, path: str, **fields: Any) -> Any:
        """Sends a request to the node: a POST if there are fields."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        body = json.dumps(fields).encode() if fields else None
        with self.browser.open(Request(self.node + path, body, headers)) as response:
            return json.load(response)

    def say(self, text: str) -> Any:
        """Returns the run when it has ended, or waits for an answer."""
        return self.request("/v1/agents/notes/run", input=text, session=self.session)


def test_a_note_is_written_once_the_user_approves(mesh: LocalMesh, backend: str) -> None:
    mesh.model.script(Call("write", path="shopping.md", content="Buy milk"), "I have saved the note.")
    page = Page(backend, "first")
    run = page.say("Note that I must buy milk.")
    assert "shopping.md" in run["question"]["prompt"]

    page.request(f"/v1/runs/{run['id']}/resume", input=True)
    assert mesh.client.get_run(run["id"]).result() == "I have saved the note."
    assert mesh.client.get_run(run["id"]).workspace().read("shopping.md") == b"Buy milk"


def test_a_user_cannot_read_the_conversation_of_another(mesh: LocalMesh, backend: str) -> None:
    mesh.model.script("Hello.")
    ann, bob = Page(backend, "same"), Page(backend, "same")
    path = f"/v1/runs/{ann.say('I am Ann.')['id']}"
    assert ann.request(path)["input"] == "I am Ann."
    with pytest.raises(HTTPError, match="404"):
        bob.request(path)
