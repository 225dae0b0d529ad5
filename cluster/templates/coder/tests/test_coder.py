"""Run these tests with pytest. They start a temporary node, and need its sandbox and git, but no model."""

import json
import os
import re
import threading
import time
from collections.abc import Iterator
from unittest import mock

import pytest
import ticket
from fake_github import NAME, FakeGitHub
from fake_model import Call, Message
from local_mesh import TIMEOUT_SECONDS, LocalMesh, local_mesh

# The field spec.channels of a definition, with the lines that belong to it.
CHANNELS = re.compile(r"^  channels:.*(?:\n(?:   .*|  - .*| *#.*|$))*", re.MULTILINE)


def shell(code: str) -> Call:
    return Call("run_code", language="shell", code=code)


def first_step(messages: list[Message]) -> Call:
    """The command with which the prompt tells the model to begin."""
    return shell(messages[0]["content"].split("```sh")[1].split("```")[0])


def wait_for_comment(github: FakeGitHub, number: int, text: str) -> str:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while text not in (page := github.page(str(number))):
        assert time.monotonic() < deadline, page
        time.sleep(0.1)
    return page


@pytest.fixture(scope="module")
def github(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FakeGitHub]:
    with FakeGitHub(tmp_path_factory.mktemp("github")) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def mesh(github: FakeGitHub) -> Iterator[LocalMesh]:
    def use_sample(definition: str) -> str:
        """Replaces the channel and every server, so that the tests never reach your repositories."""
        config = {"url": github.url, "repositories": [NAME], "users": ["ann"], "token": "${SAMPLE_TOKEN}"}
        channels = json.dumps([{"type": "github", "config": {**config, "poll": "200ms"}}])
        return re.sub(r"https?://[^/\s\"',}]+", github.url, CHANNELS.sub(f"  channels: {channels}\n", definition))

    with mock.patch.dict(os.environ, SAMPLE_TOKEN="sample-token"), local_mesh(use_sample) as mesh:
        yield mesh


def test_a_ticket_becomes_a_pull_request(mesh: LocalMesh, github: FakeGitHub) -> None:
    mesh.model.script(first_step, "Should a quantity of zero be free?")
    number = ticket.open_issue(github.url)
    wait_for_comment(github, number, "Should a quantity of zero be free?")
    assert "The cart ignores quantities" in mesh.model.received("user")
    assert github.pull_requests() == []

    mesh.model.script(
        first_step,
        Call("edit", path="cart.py", old_string="sum(price for", new_string="sum(price * quantity for"),
        shell("python3 -m unittest && git commit --all --message 'Count quantities'"),
        shell("git push origin HEAD"),
        "The total now counts quantities.",
    )
    ticket.comment(github.url, number, "Yes, it should.")
    assert "The pull request is" in wait_for_comment(github, number, "The total now"), mesh.model.received("tool")
    assert "Yes, it should." in mesh.model.received("user")
    (pull_request,) = github.pull_requests()
    assert "price * quantity" in github.page(str(pull_request["number"])), mesh.model.received("tool")


def test_the_agent_cannot_push_to_main(mesh: LocalMesh, github: FakeGitHub) -> None:
    before = github.branches()
    mesh.model.script(first_step, shell("git commit --allow-empty -m Hurry && git push origin HEAD:main"), "I may not.")
    wait_for_comment(github, ticket.open_issue(github.url), "I may not.")
    assert "a push may update only agent/issue-" in mesh.model.received("tool")
    assert github.branches() == before
