"""Run these tests with pytest. They start a temporary node, and need its sandbox and git, but no model."""

import json
import os
import re
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest
import ticket
from fake_github import FakeGitHub
from fake_model import Call
from local_mesh import LocalMesh, local_mesh

PULL_REQUEST = {"head": "agent/issue-1", "base": "main", "title": "Count quantities", "body": "Fixes #1."}


def shell(code: str) -> Call:
    return Call("run_code", language="shell", code=code)


def address(mesh: LocalMesh) -> str:
    return str(json.loads(Path(mesh.environment["MESHNODE_DATA"], "addresses.json").read_text())["http"])


@pytest.fixture(scope="module")
def github(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FakeGitHub]:
    with FakeGitHub(tmp_path_factory.mktemp("github")) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def mesh(github: FakeGitHub) -> Iterator[LocalMesh]:
    def use_sample(definition: str) -> str:
        """Replaces every server and leaves out the stored secrets, so that the tests never reach your repository."""
        definition = definition.replace("${secret:tickets}", "${SAMPLE_TICKETS_SECRET}")
        definition = re.sub(r"(?m)^ *(headers|api_key): .*\$\{secret:.*\n", "", definition)
        definition = re.sub(r"https?://\S+\.git(?![\w.])", f"{github.url}/team/shop.git", definition)
        definition = re.sub(r"https?://\S+/pulls\b", f"{github.url}/repos/team/shop/pulls", definition)
        return re.sub(r"https?://[^/\s\"',}]+", github.url, definition)

    with mock.patch.dict(os.environ, SAMPLE_TICKETS_SECRET=ticket.SECRET), local_mesh(use_sample) as mesh:
        clone = str(github.directory / "clone")
        subprocess.run(["git", "-c", "http.proxy=", "clone", f"{github.url}/team/shop.git", clone], check=True)
        mesh.command("files", "put", clone, "--agent", "coder", "--base", "default")
        yield mesh


def test_a_ticket_becomes_a_pull_request_after_an_approval(mesh: LocalMesh, github: FakeGitHub) -> None:
    mesh.model.script(
        shell("git fetch && git switch --create agent/issue-1 origin/main"),
        shell(f"python3 -m venv .venv && .venv/bin/pip install --index-url {github.url}/simple -r requirements.txt"),
        Call("edit", path="cart.py", old_string="sum(price for", new_string="sum(price * quantity for"),
        shell(".venv/bin/python -m unittest && git commit --all --message 'Count quantities'"),
        shell("git push origin HEAD"),
        Call("open_pull_request", **PULL_REQUEST),
        "The pull request is open.",
    )
    run = mesh.client.get_run(ticket.send(address(mesh))[0])
    assert "agent/issue-1" in run.wait().questions[0].prompt
    assert "Your branch is agent/issue-1." in mesh.model.received("system")
    assert "The cart ignores quantities" in mesh.model.received("user")
    assert github.branches() == ["agent/issue-1", "main"], mesh.model.received("tool")
    assert "price * quantity" in github.git("diff", "main...agent/issue-1"), mesh.model.received("tool")
    assert github.pull_requests == []

    run.resume(True)
    run.result()
    assert github.pull_requests == [PULL_REQUEST]


def test_the_agent_cannot_push_to_main(mesh: LocalMesh, github: FakeGitHub) -> None:
    before = github.git("rev-parse", "main")
    mesh.model.script(shell("git commit --allow-empty --message Hurry && git push origin main"), "I may not.")
    mesh.client.call("coder", "Push to main.")
    assert "agent/*" in mesh.model.received("tool")
    assert github.git("rev-parse", "main") == before


def test_another_label_starts_no_run(mesh: LocalMesh) -> None:
    assert ticket.send(address(mesh), number=2, label="question") == []
