"""What the installer of deployed projects decides before it runs pip."""

import os
import shutil
from pathlib import Path

import pytest

from meshnode._install.__main__ import Dependencies, locked_file, with_extras

PROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["billing"]\n'
TEAM = 'name = "team"\nurl = "http://127.0.0.1:1/team"\n'
LOCKED = '[[package]]\nname = "{}"\nversion = "1"\nsource = {{ {} }}\n'


@pytest.fixture(autouse=True)
def node_without_uv(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "environ", {"PIP_NO_INDEX": "1"})
    monkeypatch.setattr(shutil, "which", lambda _: None)


@pytest.mark.parametrize(
    ("settings", "files", "message"),
    [
        ("[[tool.uv.index]]\n" + TEAM, {}, "127.0.0.1:1/team .* install uv"),
        ("", {"uv.toml": "[[index]]\n" + TEAM}, "127.0.0.1:1/team .* install uv"),
        ("[[tool.uv.index]]\n" + TEAM, {"uv.lock": LOCKED.format("other", 'registry = "a"')}, "up to date"),
        ("[[tool.poetry.source]]\n" + TEAM, {}, "127.0.0.1:1/team .* --index-url"),
        ("[[tool.pdm.source]]\n" + TEAM, {"requirements.txt": "billing==1"}, "127.0.0.1:1/team .* --index-url"),
        ('[tool.poetry.dependencies]\nBilling = {path = "../billing"}', {}, "takes billing from no index"),
        ("", {"uv.lock": LOCKED.format("billing", 'editable = "billing"')}, "takes billing from no index"),
    ],
)
def test_a_source_that_pip_would_not_read_is_refused(settings: str, files: dict[str, str], message: str) -> None:
    for name, text in {"pyproject.toml": PROJECT + settings, **files}.items():
        Path(name).write_text(text)
    with pytest.raises(SystemExit, match=message):
        Dependencies([]).install(Path("venv"))


def test_only_an_index_that_is_named_and_obeyed_changes_the_digest() -> None:
    Path("pyproject.toml").write_text(PROJECT)
    plain = Dependencies(None).digest()
    assert Dependencies([]).digest() == plain
    Path("pyproject.toml").write_text(PROJECT + "[[tool.uv.index]]\n" + TEAM)
    assert Dependencies(None).digest() == plain
    assert Dependencies([]).digest() != plain


@pytest.mark.parametrize(
    ("tags", "file"),
    [(["cp3-abi3-arm", "py3-none-any"], "b-1-cp3-abi3-x86.arm.whl"), (["cp3-abi3-mips"], "b-1.tar.gz")],
)
def test_a_lock_gives_the_file_that_suits_the_node(tags: list[str], file: str) -> None:
    names = "b-1.tar.gz", "b-1-py2.py3-none-any.whl", "b-1-cp3-abi3-x86.arm.whl"
    source, *wheels = ({"url": f"http://team/{name}", "hash": "sha256:07"} for name in names)
    package = {"name": "b", "sdist": source, "wheels": wheels, "resolution-markers": ["os_name == 'posix'"]}
    assert locked_file(package, tags) == f"b @ http://team/{file}#sha256=07 ; (os_name == 'posix')"


def test_no_index_is_asked_for_the_project_itself() -> None:
    extras = {"all": ["My_Shop[pdf, all]"], "pdf": ["reader"]}
    assert with_extras({"name": "my-shop", "optional-dependencies": extras}, ["all"]) == ["reader"]
