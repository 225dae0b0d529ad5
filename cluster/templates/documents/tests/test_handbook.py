"""Run these tests with pytest. They start a temporary node, and need no model."""

from collections.abc import Iterator

import pytest
from local_mesh import LocalMesh, local_mesh

QUESTION = "Can I return a bicycle?"


@pytest.fixture(scope="module")
def mesh() -> Iterator[LocalMesh]:
    with local_mesh() as started:
        started.command("rag", "sync", "docs", "handbook")
        yield started


def test_the_model_gets_the_passage_that_has_the_answer(mesh: LocalMesh) -> None:
    mesh.model.script("Yes, within 30 days.")
    assert mesh.client.call("handbook", QUESTION) == "Yes, within 30 days."
    assert "within 30 days of its delivery" in mesh.model.received("user")
    assert mesh.client.search("docs", QUESTION)[0].source == "handbook/returns.md"


def test_a_sync_replaces_a_changed_document(mesh: LocalMesh) -> None:
    (mesh.directory / "handbook/warranty.md").write_text("Frames have a warranty of ten years.")
    mesh.command("rag", "sync", "docs", "handbook")
    mesh.client.call("handbook", "How long is the warranty on frames?")
    assert "ten years" in mesh.model.received("user")
    assert "five years" not in mesh.model.received("user")
