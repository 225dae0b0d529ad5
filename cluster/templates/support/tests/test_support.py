"""Run these tests with pytest. They start a temporary node, and need no model."""

from collections.abc import Iterator

import pytest
from fake_model import Call
from local_mesh import LocalMesh, local_mesh


@pytest.fixture(scope="module")
def mesh() -> Iterator[LocalMesh]:
    with local_mesh() as started:
        yield started


def test_the_model_learns_where_an_order_is(mesh: LocalMesh) -> None:
    mesh.model.script(Call("order_status", order=1042), "It arrives on Friday.")
    assert mesh.client.call("support", "Where is order 1042?") == "It arrives on Friday."
    assert "red helmet" in mesh.model.received("tool")


def test_a_small_refund_needs_no_approval_and_is_paid_once(mesh: LocalMesh) -> None:
    mesh.model.script(Call("refund", order=1042, amount=60), "Done.")
    mesh.client.call("support", "Refund order 1042.")
    assert "Refunded 60.00." in mesh.model.received("tool")

    mesh.model.script(Call("refund", order=1042, amount=60), "You have had your refund.")
    mesh.client.call("support", "Refund order 1042 again.")
    assert "already been refunded" in mesh.model.received("tool")


def test_a_refund_cannot_exceed_the_price(mesh: LocalMesh) -> None:
    mesh.model.script(Call("refund", order=1042, amount=90), "I cannot do that.")
    mesh.client.call("support", "Pay me 90 for order 1042.")
    assert "the order cost only 60.00" in mesh.model.received("tool")


@pytest.mark.parametrize("is_approved", [False, True])
def test_a_large_refund_is_paid_only_after_an_approval(mesh: LocalMesh, is_approved: bool) -> None:
    mesh.model.script(Call("refund", order=1043, amount=450), "I have an answer for you.")
    run = mesh.client.start("support", "Refund order 1043.")
    assert "450" in run.wait().questions[0].prompt

    run.resume(is_approved, comment="checked by Ann")
    run.result()
    assert ("Refunded 450.00." if is_approved else "checked by Ann") in mesh.model.received("tool")
    # A function that is called as a tool is a child run.
    assert any(step["child"] for step in run.get().steps) == is_approved
