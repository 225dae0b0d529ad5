"""The digests of an agent's source and of a step's arguments, and results under changed code."""

import os
import subprocess
import sys
import uuid
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, Field, SecretStr, TypeAdapter

from meshnode import AgentMesh, InvalidOutput
from meshnode._values import _results
from meshnode._values._arguments import digest

FILES = {
    "app.py": """
import meshnode, yaml
from shop import prices
mesh = meshnode.AgentMesh()
@mesh.agent
def order(item: str) -> int:
    import lazy
print(mesh._agents["order"].declaration["source"])
""",
    "shop/__init__.py": "",
    "shop/prices.py": "from . import tax\n",
    "shop/tax.py": "RATE = 7\n",
    "shop/unused.py": "",
    "lazy.py": "",
    "site-packages/yaml.py": "",
}


def source(directory: Path, changes: dict[str, str], *arguments: str, cwd: str = ".") -> str:
    for name, text in {**FILES, **changes}.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(text.encode())
    paths = [str(Path(__file__).parents[1]), str(directory / "site-packages")]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, cwd=directory / cwd, env=environment, text=True).strip()


def test_the_source_digest_covers_what_the_agent_imports_and_nothing_else(tmp_path: Path) -> None:
    first = source(tmp_path / "a", {}, "app.py")
    irrelevant = {"shop/unused.py": "x = 1", "site-packages/yaml.py": "x = 1", "shop/tax.py": "RATE = 7\r\n"}
    assert len(first) == 12
    assert (
        source(tmp_path / "b", irrelevant, "-c", "import sys; sys.path.append('..'); import app", cwd="shop") == first
    )
    assert source(tmp_path / "c", {"shop/tax.py": "RATE = 19\n"}, "app.py") != first
    assert source(tmp_path / "d", {"lazy.py": "x = 1"}, "app.py") != first


def test_code_without_a_file_has_a_digest() -> None:
    def declare(prompt: str, result: str) -> Any:
        mesh = AgentMesh()
        cell = f"@mesh.agent\ndef a(x: str) -> str: return b()\ndef b(): return {result}\nPROMPT = {prompt!r}"
        exec(cell, {"mesh": mesh, "__name__": "notebook"})
        return mesh._agents["a"].declaration["source"]

    assert declare("a", "PROMPT") == declare("a", "PROMPT")
    assert len({declare("a", "PROMPT"), declare("b", "PROMPT"), declare("a", "PROMPT * 2")}) == 3


class Cart(BaseModel):
    items: set[str]
    due: date | None = None
    token: SecretStr | None = None
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


@dataclass
class Basket:
    items: set[str]
    notes: list[str] = field(default_factory=list)
    is_gift: bool = False


def test_other_arguments_extend_the_digest_of_earlier_releases() -> None:
    def of(*arguments: Any) -> str:
        return digest(arguments, {"n": 1})

    released = "1909172f862bd1e34bcfaeff"
    assert of(object()) == of(Cart(items=set())).partition(".")[0] == released
    assert of(Cart(items={"a", "b"})) == of(Cart(items={"b", "a"})) == of(Basket({"a", "b"}))
    assert of(Cart(items=set(), token=SecretStr("a"))) == of(Cart(items=set(), token=SecretStr("b")))
    different = [Cart(items={"a"}), Cart(items={"a"}, due=date(2030, 1, 2)), Basket({"a"}, ["x"]), b"a", [b"a"]]
    assert len({of(each) for each in different}) == len(different)
    assert {of(each).partition(".")[0] for each in different} == {released}


def test_a_kept_type_is_checked_against_changed_code() -> None:
    record, _ = _results.record(Cart(items={"a"}), None, "it", keep_types=True)
    assert isinstance(record, dict)
    assert _results.restore(record, TypeAdapter(Cart), "it", has_changed=True).items == {"a"}
    with pytest.raises(InvalidOutput, match="does not match its annotation"):
        _results.restore(record, TypeAdapter(int), "it", has_changed=True)
    older = {"typed": record["typed"].replace('"items"', '"things"')}
    with pytest.raises(InvalidOutput, match="lacks the field 'items' of Cart"):
        _results.restore(older, None, "it", has_changed=True)
