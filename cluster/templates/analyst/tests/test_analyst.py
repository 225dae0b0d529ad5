"""Run these tests with pytest. They start a temporary node, and need its sandbox but no model."""

from collections.abc import Iterator

import pytest
from fake_model import Call
from local_mesh import LocalMesh, local_mesh

REVENUE_BY_REGION = "python3 /skills/sales-report/revenue.py sales.csv region"


@pytest.fixture(scope="module")
def mesh() -> Iterator[LocalMesh]:
    with local_mesh() as started:
        yield started


def test_the_model_can_load_the_skill(mesh: LocalMesh) -> None:
    mesh.model.script(Call("skill", name="sales-report"), "I know what to do.")
    mesh.client.call("analyst", "Write a sales report.")
    assert "sales-report" in mesh.model.received("system")
    assert REVENUE_BY_REGION in mesh.model.received("tool")


def test_the_script_of_the_skill_makes_a_report_from_the_files_of_the_session(mesh: LocalMesh) -> None:
    session = ("--agent", "analyst", "--session", "q1")
    mesh.command("files", "put", "data", *session)
    mesh.model.script(Call("run_code", language="shell", code=f"{REVENUE_BY_REGION} | tee report.md"), "North leads.")
    assert mesh.client.call("analyst", "Write a sales report.", session="q1") == "North leads."
    assert "| North | 14,500.00 |" in mesh.model.received("tool")

    mesh.command("files", "get", "result", *session)
    rows = (mesh.directory / "result/report.md").read_text().splitlines()[2:]
    assert rows == ["| North | 14,500.00 |", "| South | 9,930.00 |", "| West | 8,100.00 |"]
