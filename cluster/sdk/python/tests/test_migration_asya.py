"""Each part of an Asya project is obeyed, or named in a warning."""

import itertools
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import foreign_names
from meshnode import AgentMesh, asya
from meshnode.__main__ import _combine
from meshnode._notices import warn_once
from meshnode._worker._loading import UsageError
from meshnode.asya import _markers, serve
from meshnode.testing import FakeNode

NUMBERS = itertools.count()
MAIL = """
import os
AT_IMPORT = os.environ.get("DRY_RUN")
def mail(p): return {**p, "seen": [AT_IMPORT, os.environ.get("DRY_RUN")]}
def post(p): return p
def both(p):  # asya: flow
    p = mail(p)
    p = post(p)
    p = remote(p)
    return p
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    warn_once.cache_clear()
    with mock.patch.dict(os.environ):
        yield


def module(text: str) -> str:
    name = f"migrated_{next(NUMBERS)}"
    Path(f"{name}.py").write_text(text)
    return name


def actor(name: str, variables: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    env = [{"name": key, "value": value} for key, value in (variables or {}).items()]
    head = {"apiVersion": "asya.sh/v1alpha1", "kind": "AsyncActor", "metadata": {"name": name}}
    return {**head, "spec": {"actor": name, "handler": f"anywhere.{name}", "env": env, **spec}}


def worker(target: str, *documents: Any) -> AgentMesh:
    Path("actors.yaml").write_text("\n---\n".join(map(json.dumps, documents)))
    return _combine([target], name=None, manifests=["actors.yaml"], concurrency=1, flow_only=False)


def test_a_manifest_that_is_obeyed_gives_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    worker(f"{module(MAIL)}:mail", actor("mail", {"DRY_RUN": "yes"}, resiliency=foreign_names.ASYA_RESILIENCY))
    assert caplog.text == ""


def test_every_other_field_is_named(caplog: pytest.LogCaptureFixture) -> None:
    manifest = actor("mail", resiliency={"timeout": {"actor": 3, "total": 9}}, later=1, **foreign_names.ASYA_SPEC)
    manifest["metadata"] |= {"namespace": "shop", "labels": {}, "annotations": {}}
    worker(f"{module(MAIL)}:mail", {**manifest, "status": {}, "resiliency": {}}, {"kind": "ConfigMap"}, actor("other"))
    expected = [f"spec.{name}" for name in (*foreign_names.ASYA_SPEC, "later")]
    expected += ["metadata.namespace", "metadata.labels", "metadata.annotations", "  status", "  resiliency:"]
    expected += ["maxReplicaCount", "SHOP_KEY", "timeout.total", "kind ConfigMap", "(other): not used"]
    assert [each for each in expected if each not in caplog.text] == []


@pytest.mark.parametrize("form", ["{}:mail", "{}.mail", "{}.py:mail", "{}:both", "{}", "{}.py"])
async def test_a_handler_has_its_variables_from_its_import_on(form: str) -> None:
    others = actor("other", {"DRY_RUN": "no"}), actor("remote", {"DRY_RUN": "no"})
    mesh = worker(form.format(module(MAIL)), *others, actor("mail", {"DRY_RUN": "yes"}))
    async with FakeNode(mesh):
        assert await mesh.call("mail", {}) == {"seen": ["yes", "yes"]}


def test_the_variables_of_an_earlier_manifest_and_references_to_them_are_set() -> None:
    containers = [
        {"name": "asya-runtime", "env": [{"name": "SHOP", "value": "tea"}]},
        {"name": "other", "env": [{"name": "DRY_RUN", "value": "no"}]},
    ]
    variables = {"SHOP_URL": "$(SHOP)/$$(SHOP)/$(NO_SUCH)", "SHOP_PORT": 80}
    worker(
        f"{module(MAIL)}:mail", actor("mail", variables, workload={"template": {"spec": {"containers": containers}}})
    )
    assert [os.environ.get(name) for name in (*variables, "DRY_RUN")] == ["tea/$(SHOP)/$(NO_SUCH)", "80", None]


@pytest.mark.parametrize(
    ("env", "warning"),
    [
        ([{"name": "DRY_RUN", "valueFrom": {"secretKeyRef": {}}}], "DRY_RUN is not set, since its valueFrom"),
        ([{"name": "DRY_RUN", "value": True}], "DRY_RUN is not set, since its value is not a string"),
        ([{"name": "PYTHONOPTIMIZE", "value": "hidden"}], "PYTHONOPTIMIZE is not set"),
        ([{"name": "TZ", "value": "hidden"}], "env TZ "),
        ([{"name": "ASYA_HANDLER", "value": "hidden"}], "the worker's target names the handler"),
        ([{"name": "A=B", "value": "hidden"}, 5], "entry 2 of env has no effect"),
        ({"DRY_RUN": "hidden"}, "env has no effect"),
        ([{"name": "OWN", "value": "hidden"}], "OWN of mail keeps the value"),
    ],
)
def test_a_variable_that_is_not_set_is_named(env: Any, warning: str, caplog: pytest.LogCaptureFixture) -> None:
    os.environ["OWN"] = "mine"
    before = dict(os.environ)
    worker(f"{module(MAIL)}:mail", actor("mail", env=env))
    assert warning in caplog.text
    assert "hidden" not in caplog.text
    assert dict(os.environ) == before


def test_a_syntax_error_does_not_quote_the_manifest() -> None:
    Path("actors.yaml").write_text('kind: AsyncActor\nspec:\n  env: [{name: KEY, value: "hidden}]\n')
    with pytest.raises(UsageError, match="line 3") as refusal:
        serve(AgentMesh(), f"{module(MAIL)}:mail", manifests=["actors.yaml"])
    assert "hidden" not in str(refusal.value)


@pytest.mark.parametrize(("path", "warns"), [(".status.error.message", 1), (".status", 1), (".status.error.type", 0)])
async def test_reading_the_message_of_an_error_warns_of_its_form(
    path: str, warns: int, caplog: pytest.LogCaptureFixture
) -> None:
    text = f"""
def fail(p): raise ValueError("bad")
def report(p): yield {{"read": (yield "GET", "{path}")}}
def guarded(p):  # asya: flow
    try:
        p = fail(p)
    except ValueError:
        p = report(p)
    return p
"""
    serve(mesh := AgentMesh(), module(text))
    async with FakeNode(mesh):
        assert str(await mesh.call("guarded", {})).count("'ValueError: bad'") == warns
    assert caplog.text.count("begins with the exception's class") == warns


def test_handlers_that_share_a_worker_are_told_of_each_other(caplog: pytest.LogCaptureFixture) -> None:
    mail, post = actor("mail", {"DRY_RUN": "yes", "SHOP": "tea"}), actor("post", {"DRY_RUN": "no"})
    post["spec"]["actor"] = "the-post"
    worker(module(MAIL), mail, post)
    assert (os.environ.get("DRY_RUN"), os.environ["SHOP"]) == (None, "tea")
    assert "DRY_RUN is not applied, since its value differs between" in caplog.text
    assert "SHOP of mail also reaches post" in caplog.text
    assert "(the-post): the actor's name has no effect" in caplog.text


def test_a_manifest_that_is_found_only_by_importing_says_so(caplog: pytest.LogCaptureFixture) -> None:
    text = f"from {module(MAIL)} import *\ndef one(p):  # asya: flow\n    p = mail(p)\n    return p\n"
    worker(f"{module(text)}:one", actor("mail", {"DRY_RUN": "yes"}))
    assert os.environ["DRY_RUN"] == "yes"
    assert "env is set only after" in caplog.text


def test_variables_rules_and_tool_decorators_of_asya_are_named(caplog: pytest.LogCaptureFixture) -> None:
    variables, tools = foreign_names.ASYA_VARIABLES.split(), foreign_names.ASYA_TOOLS.split()
    os.environ.update(dict.fromkeys(variables, "1"))
    Path(".asya").mkdir()
    Path(".asya/config.compiler.rules.yaml").write_text("[]")
    Path(".asya/config.yaml").write_text("compiler:\n  rules: []\n")
    text = "".join(f"from {each} import tool as t{n}\n@t{n}\ndef f{n}(p): ...\n" for n, each in enumerate(tools))
    with mock.patch.dict(sys.modules, dict.fromkeys(tools, mock.Mock())):
        serve(AgentMesh(), module(text + MAIL))
    expected = [*variables, *(f"@{each}.tool" for each in tools), "config.compiler.rules.yaml", "config.yaml"]
    assert [each for each in expected if each not in caplog.text] == []


async def test_the_parts_of_a_message_without_effect_are_named_once(caplog: pytest.LogCaptureFixture) -> None:
    names = ["first-attempt", "gateway-url", "mesh-status", "resume-task", "resume-timeout", "pause"]
    headers = {f"x-asya-{name}": "{}" for name in names}
    serve(mesh := AgentMesh(), f"{module(MAIL)}:post")
    async with FakeNode(mesh):
        for _ in range(2):
            await mesh.call("post", {"payload": {}, "headers": headers, "status": {"deadline_at": "2030-01-01"}})
            await mesh.call("post", {"payload": {}, "headers": {}, "timeout": 30})
    expected = [*headers, "deadline_at", "no field timeout"]
    assert {each: caplog.text.count(each) for each in expected} == dict.fromkeys(expected, 1)


@pytest.mark.parametrize("name", foreign_names.ASYA_LAB.split())
def test_an_export_of_asya_lab_exists_or_has_advice(name: str, caplog: pytest.LogCaptureFixture) -> None:
    for package in (asya, _markers):
        assert hasattr(package, name) or f"'{name}'; " in caplog.text
        caplog.clear()


@pytest.mark.parametrize(
    ("imports", "statement", "marker", "agents"),
    [
        ("from STAGES import tidy", "p['text'] = await tidy(p['text'])", "# asya: actor", ["tidy"]),
        ("from STAGES import tidy as trim", "p['text'] = await trim(p['text'])", "# asya: actor", ["tidy"]),
        ("import STAGES.tidy", "p['text'] = await STAGES.tidy(p['text'])", "# asya: actor", ["tidy"]),
        ("from STAGES import tidy", "p['text'] = await tidy.tidy(p['text'])", "# asya: actor", ["tidy"]),
        ("from STAGES import tidy", "p = await tidy(p)", "", ["tidy"]),
        ("from STAGES import tidy", "p = await tidy(p)", "# asya: inline", []),
        ("from STAGES import tidy", "p['text'] = await tidy(p['text'])", "", []),
        ("from STAGES import tidy", "p = await inline(tidy)(p)", "", []),
    ],
)
@pytest.mark.parametrize("package_file", [None, "", "from . import tidy"])
async def test_a_module_stands_for_its_function_of_the_same_name(
    imports: str, statement: str, marker: str, agents: list[str], package_file: str | None
) -> None:
    (stages := Path(f"stages_{next(NUMBERS)}")).mkdir()
    if package_file is not None:
        (stages / "__init__.py").write_text(package_file)
    body = "return x.strip() if isinstance(x, str) else {'text': x['text'].strip()}"
    (stages / "tidy.py").write_text(f"async def tidy(x):  {marker}\n    {body}\n")
    text = f"{imports}\nasync def edit(p):  # asya: flow\n    {statement}\n    return p\n"
    serve(mesh := AgentMesh(), module(text.replace("STAGES", stages.name)))
    assert list(mesh._agents) == ["edit", *agents]
    async with FakeNode(mesh):
        assert await mesh.call("edit", {"text": " a "}) == {"text": "a"}


def test_a_called_module_without_such_a_function_is_named(caplog: pytest.LogCaptureFixture) -> None:
    stage = module("def run(p): ...")
    serve(AgentMesh(), module(f"import {stage}\ndef edit(p):  # asya: flow\n    p = {stage}(p)\n    return p\n"))
    assert f":3: {stage} is the module {stage}, which has no function" in caplog.text
