"""Run these tests with pytest. They start a temporary node, and need no model."""

import csv
import json
from collections.abc import Iterator

import pytest
from fake_model import Message
from local_mesh import LocalMesh, local_mesh


@pytest.fixture(scope="module")
def mesh() -> Iterator[LocalMesh]:
    with local_mesh() as started:
        yield started


def label(messages: list[Message]) -> str:
    is_billing = "invoice" in messages[-1]["content"]
    return json.dumps({"label": "billing" if is_billing else "other", "urgent": False})


def test_each_row_gets_its_own_label(mesh: LocalMesh) -> None:
    mesh.model.script(label)
    mesh.command("run", "classify", "--each", "tickets.csv", "--output", "labels.csv")
    with open(mesh.directory / "labels.csv", encoding="utf-8-sig", newline="") as file:
        labels = [row["output.label"] for row in csv.DictReader(file)]
    assert labels == ["billing", "other", "other", "billing", "other", "other"]


def test_the_model_must_correct_an_unknown_label(mesh: LocalMesh) -> None:
    mesh.model.script('{"label": "crash", "urgent": true}', '{"label": "bug", "urgent": true}')
    assert mesh.client.call("classify", {"text": "It crashes."}) == {"label": "bug", "urgent": True}
