"""What the installer of deployed projects decides before it runs pip."""

import os
import re
import shutil
import site
import sys
import venv
from pathlib import Path

import pytest

from meshnode._install import _tools
from meshnode._install._environments import INVENTORY, MARK, find_lock, keep, replace
from meshnode._install._interpreters import Python, choose, release, satisfies
from meshnode._install._lists import with_extras
from meshnode._install._locked import LockedDependencies
from meshnode._install._locks import Pin, PoetryLock, UvLock
from meshnode._install._support import SDK, excerpt, notes, read_toml, site_packages
from meshnode._install._unlocked import Dependencies

PROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["billing"]\n'
URL = "http://127.0.0.1:1/team"
TEAM = 'name = "team"\nurl = "http://127.0.0.1:1/team"\n'


@pytest.fixture(autouse=True)
def node_without_uv(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "environ", {"PIP_NO_INDEX": "1"})
    monkeypatch.setattr(shutil, "which", lambda _: None)
    monkeypatch.setattr(_tools, "obtain", lambda *_: None)
    notes.clear()


@pytest.mark.parametrize(
    ("settings", "files", "message"),
    [
        ("[[tool.uv.index]]\n" + TEAM, {}, "127.0.0.1:1/team .* install uv"),
        ("", {"uv.toml": "[[index]]\n" + TEAM}, "127.0.0.1:1/team .* install uv"),
        ("[[tool.poetry.source]]\n" + TEAM, {}, "127.0.0.1:1/team .* --index-url"),
        ("[[tool.pdm.source]]\n" + TEAM, {"requirements.txt": "billing==1"}, "127.0.0.1:1/team .* --index-url"),
        (
            "[[tool.pdm.source]]\n" + TEAM,
            {"requirements.txt": f"-i {URL}\n-i {URL}2\nbilling"},
            "1/team .* --index-url",
        ),
        ("[[tool.uv.index]]\n" + TEAM, {"requirements.txt": f"--extra-index-url {URL}\nbilling"}, "install uv"),
        ("[[tool.uv.index]]\n" + TEAM, {"uv.toml": "offline = false"}, "1/team .* --index-url"),
        ("", {"uv.toml": f'index-url = "{URL}"', "requirements.txt": f"-i {URL}2\nbilling"}, "1/team .* --index-url"),
        ("", {"pdm.toml": f'[pypi]\nurl = "{URL}"'}, "1/team .* --index-url"),
        ('[tool.poetry.dependencies]\nBilling = {path = "../billing"}', {}, "takes billing from no index"),
    ],
)
def test_a_source_that_pip_would_not_read_is_refused(settings: str, files: dict[str, str], message: str) -> None:
    for name, text in {"pyproject.toml": PROJECT + settings, **files}.items():
        Path(name).write_text(text)
    with pytest.raises(SystemExit, match=message):
        Dependencies([]).install(Path("venv"), Path("tools"))


@pytest.mark.parametrize(
    ("priority", "lines"),
    [
        ("primary", f"--pre --index-url '{URL}/'\nbilling"),
        ("primary", f"--extra-index-url {URL}\nbilling==1 --hash=sha256:07"),
        ("supplemental", f"--extra-index-url {URL}\nbilling"),
    ],
)
def test_an_export_that_keeps_the_order_of_the_indexes_needs_only_pip(priority: str, lines: str) -> None:
    Path("pyproject.toml").write_text(f'{PROJECT}[[tool.poetry.source]]\n{TEAM}priority = "{priority}"')
    Path("requirements.txt").write_text(lines)
    indexes = Dependencies([]).indexes
    assert indexes
    assert indexes.only_for_uv() == []
    indexes.configure_pip()


def test_an_extra_index_shares_no_installation_with_the_same_default_index() -> None:
    Path("pyproject.toml").write_text(PROJECT)
    os.environ.update(PIP_INDEX_URL=URL, PIP_EXTRA_INDEX_URL=URL)
    assert Dependencies(["PIP_INDEX_URL"]).digest() != Dependencies(["PIP_EXTRA_INDEX_URL"]).digest()


def test_an_index_that_is_named_changes_the_digest() -> None:
    Path("pyproject.toml").write_text(PROJECT)
    plain = Dependencies([]).digest()
    Path("pyproject.toml").write_text(PROJECT + "[[tool.uv.index]]\n" + TEAM)
    assert Dependencies([]).digest() != plain


@pytest.mark.parametrize(
    ("tags", "file"),
    [(["cp3-abi3-arm", "py3-none-any"], "b-1-cp3-abi3-x86.arm.whl"), (["cp3-abi3-mips"], "b-1.tar.gz")],
)
def test_a_lock_gives_the_file_that_suits_the_node(tags: list[str], file: str) -> None:
    names = "b-1.tar.gz", "b-1-py2.py3-none-any.whl", "b-1-cp3-abi3-x86.arm.whl"
    source, *wheels = ({"url": f"http://team/{name}", "hash": "sha256:07"} for name in names)
    package = {"name": "b", "source": {"registry": "http://team"}, "sdist": source, "wheels": wheels}
    assert UvLock(Path(), {}).pin(package, tags) == Pin(f"b @ http://team/{file}", ["sha256:07"])


def test_a_lock_of_poetry_1_has_its_markers_and_extras_on_the_edges() -> None:
    lock = """
        [[package]]
        name = "Billing"
        extras = {pdf = ["reader (>=1)"], xml = ["parser"]}
        [package.dependencies]
        reader = {version = ">=1", optional = true, markers = "extra == 'pdf'"}
        parser = {version = "*", optional = true}
        windows = {version = "*", markers = "os_name == 'nt'"}
        tax = "*"
    """
    others = "reader", "parser", "windows", "tax", "checker"
    Path("poetry.lock").write_text(lock + "".join(f'\n[[package]]\nname = "{name}"' for name in others))
    selected = PoetryLock({}, ["billing[pdf]>=1"]).selected(lambda marker: marker == "os_name != ''")
    assert [each["name"] for each in selected] == ["billing", "reader", "tax"]


@pytest.mark.parametrize(
    ("specifier", "expected"),
    [
        (">=3.10, <3.12", "3.10.0 3.11.7"),
        ("~=3.11", "3.11.7 3.12.1"),
        ("~=3.11.2", "3.11.7"),
        ("==3.12.*", "3.12.1"),
        ("!=3.11.*,<4", "3.10.0 3.12.1"),
        ("^3.11", "3.11.7 3.12.1"),
        ("~3.10 || >=4", "3.10.0 4.0"),
        ("*", "3.10.0 3.11.7 3.12.1 4.0"),
    ],
)
def test_specifiers_of_pep_440_and_poetry(specifier: str, expected: str) -> None:
    versions = "3.10.0", "3.11.7", "3.12.1", "4.0"
    assert [each for each in versions if satisfies(release(each), specifier)] == expected.split()


def test_no_index_is_asked_for_the_project_itself() -> None:
    extras = {"all": ["My_Shop[pdf, all]"], "pdf": ["reader"]}
    assert with_extras({"name": "my-shop", "optional-dependencies": extras}, ["all"]) == ["reader"]


@pytest.mark.parametrize(
    ("line", "entry", "locked", "expected"),
    [
        ("tax", '{index = "team"}', '{registry = "http://127.0.0.1:1/team/"}', True),
        ("tax", '{index = "team"}', '{registry = "http://127.0.0.1:1/team2"}', False),
        ("tax", '{index = "team", extra = "gpu"}', '{registry = "http://other"}', True),
        ("tax", '{git = "git@host:a/tax.git", branch = "a/b"}', '{git = "ssh://git@host/a/tax?branch=a%2Fb#07"}', True),
        ("tax", '{git = "https://host/tax", tag = "v2"}', '{git = "https://host/tax?tag=v1#07"}', False),
        ("tax", '{path = "../libs/tax/"}', '{directory = "libs/tax"}', True),
        ("tax", '{path = "tax-2.whl"}', '{path = "tax-1.whl"}', False),
        ("tax", "{workspace = true}", '{registry = "http://other"}', False),
        ("tax @ git+https://ann:pw@host/tax.git@v1#egg=tax", "[]", '{git = "https://host/tax.git?rev=v1#07"}', True),
        ("tax @ http://team/tax-1+a.whl ; os_name != ''", "[]", '{url = "http://team/tax-1%2Ba.whl"}', True),
        ("tax @ http://team/tax-1.whl", "[]", '{registry = "http://other"}', False),
    ],
)
def test_a_lock_must_have_the_source_that_is_named(line: str, entry: str, locked: str, expected: bool) -> None:
    Path("pyproject.toml").write_text(f"{PROJECT}[[tool.uv.index]]\n{TEAM}[tool.uv.sources]\ntax = {entry}")
    own = 'name = "shop"\nsource = {virtual = "."}\ndependencies = [{name = "tax"}]'
    Path("uv.lock").write_text(f'[[package]]\n{own}\n[[package]]\nname = "tax"\nsource = {locked}')
    assert UvLock(Path(), read_toml(Path("pyproject.toml"))).has_source_of(line) == expected


@pytest.mark.parametrize(
    ("needs", "differing"), [(["Tax>=1", "meshnode"], ""), (["tax", "pdf"], "pdf"), (["tax>=2"], "tax")]
)
def test_a_lock_that_is_stale_for_a_sibling_is_a_mismatch(needs: list[str], differing: str) -> None:
    Path("lib").mkdir()
    Path("lib/pyproject.toml").write_text(f'[project]\nname = "billing"\ndependencies = {needs}')
    Path("pyproject.toml").write_text(PROJECT + "[tool.uv.sources]\nbilling = {workspace = true}")
    Path("uv.lock").write_text(
        """package = [
            {name = "shop", source = {virtual = "."}, dependencies = [{name = "billing"}]},
            {name = "billing", source = {editable = "lib"}, dependencies = [{name = "tax"}]},
            {name = "tax", version = "1.0", source = {registry = "http://team"}},
        ]"""
    )
    settings = read_toml(Path("pyproject.toml"))
    assert LockedDependencies(UvLock(Path(), settings), settings, [], Python(sys.executable, (3, 11))).missing == []
    assert (
        re.findall(r"mismatch: uv.lock does not match lib/pyproject.toml in (\w+),", "\n".join(notes))
        == differing.split()
    )


@pytest.mark.parametrize(
    ("lock", "requirements", "is_mismatch"),
    [
        ("poetry.lock", 'Tax[eu]==1.0 ; python_version >= "3.10" \\\n    --hash=sha256:00\nlib @ file:///lib', False),
        ("poetry.lock", "tax==1.1", True),
        ("poetry.lock", "tax", True),
        ("poetry.lock", "", True),
        ("pdm.lock", "# exported\ntax==1.0\nmeshnode", False),
        ("pdm.lock", "tax==1.*", True),
        ("Pipfile.lock", "", True),
        ("uv.lock", "tax>=1", False),
        ("uv.lock", "tax\npdf", True),
    ],
)
def test_requirements_that_are_no_export_of_the_lock_are_a_mismatch(
    lock: str, requirements: str, is_mismatch: bool
) -> None:
    Path("pyproject.toml").write_text(PROJECT)
    Path("requirements.txt").write_text(requirements)
    Path(lock).write_text(
        """package = [
            {name = "shop", version = "1", source = {virtual = "."}},
            {name = "tax", version = "1.0", source = {registry = "http://team"}},
        ]"""
    )
    assert (find_lock(read_toml(Path("pyproject.toml"))) is not None) == (lock == "uv.lock")
    assert [note.partition(":")[0] for note in notes] == ["mismatch"] * is_mismatch


@pytest.mark.parametrize(("asked", "kind"), [("pypy3.10", "mismatch"), ("3.13t", "mismatch"), ("system", "warning")])
def test_another_build_of_python_is_a_mismatch(asked: str, kind: str) -> None:
    Path(".python-version").write_text(asked)
    choose({}, Path(), None, Path("tools"))
    assert [note.partition(":")[0] for note in notes] == [kind]


def test_a_further_index_of_the_node_gets_a_warning() -> None:
    os.environ["PIP_EXTRA_INDEX_URL"] = "http://ann:pw@127.0.0.1:1/public"
    Path("requirements.txt").write_text("--index-url http://127.0.0.1:1/team\ntax")
    indexes = Dependencies([]).indexes
    assert indexes
    indexes.configure_pip()
    assert "its index 127.0.0.1:1/public" in notes[0]


def test_a_failed_repair_keeps_the_environment(tmp_path: Path) -> None:
    (environment := tmp_path / "venv").mkdir()
    (environment / "0").touch()
    for number in 0, 1:
        with pytest.raises(SystemExit):
            replace(environment, lambda _: sys.exit("the index is down"))
        assert os.listdir(environment) == [str(number)]
        replace(environment, lambda place: (place / str(int(os.listdir(environment)[0]) + 1)).touch())
        assert (os.listdir(environment), len(os.listdir(tmp_path))) == ([str(number + 1)], 2)


def test_a_note_has_no_value_of_a_variable() -> None:
    os.environ["DB_PWD"] = "swordfish"
    assert excerpt("swordfish at http://ann:pw@team") == "$DB_PWD at http://team"


@pytest.fixture
def environment() -> Path:
    """The project's `.venv`, with a package of its own, another SDK and no inventory."""
    place = Path("env/python-1/venv").absolute()
    venv.create(place, symlinks=True)
    (site_packages(place) / "node.pth").write_text("\n".join(site.getsitepackages()))
    (site_packages(place) / "billing.py").write_text("VERSION = 1")
    (place.parent / MARK).write_text("another SDK")
    Path(".venv").symlink_to(place)
    return place


def test_a_kept_environment_gets_this_sdk_and_keeps_its_packages(environment: Path) -> None:
    assert keep()
    assert (site_packages(environment) / "meshnode/__init__.py").read_text() == (SDK / "__init__.py").read_text()
    assert "billing.py" in (environment / INVENTORY).read_text()
    (site_packages(environment) / "billing.py").write_text("")
    assert not keep()


@pytest.mark.parametrize("lost", [".venv", f"env/python-1/{MARK}", ".venv/bin/python", ".venv/lib/*/*/node.pth"])
def test_an_environment_that_does_not_work_is_not_kept(environment: Path, lost: str) -> None:
    next(Path().glob(lost)).unlink()
    assert not keep()
