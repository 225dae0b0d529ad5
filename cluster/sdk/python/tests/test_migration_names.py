"""The names, options, hooks and error fields of OpenAgentMesh and everything-is-an-actor work, or are named."""

import asyncio
import enum
import inspect
import json
import operator
import pickle
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

import foreign_names
import meshnode
import meshnode.flow
from meshnode import (
    AgentContract,
    AgentMesh,
    ChunkSequenceError,
    HandlerError,
    InvalidInput,
    MeshError,
    MeshTimeout,
    Usage,
)
from meshnode._client._input_errors import with_input_errors
from meshnode._errors import from_wire
from meshnode._notices import warn_once
from meshnode._values._chunks import ChunkFilter
from meshnode._values._exceptions import describe, rebuild, record
from meshnode.testing import FakeNode


@pytest.fixture(autouse=True)
def fresh_warnings() -> None:
    warn_once.cache_clear()


def test_the_names_and_parameters_of_openagentmesh_exist(mesh: AgentMesh) -> None:
    assert set(foreign_names.OPENAGENTMESH.split()) <= set(meshnode.__all__)
    for method, parameters in foreign_names.OPENAGENTMESH_METHODS.items():
        assert set(parameters.split()) <= set(inspect.signature(operator.attrgetter(method)(mesh)).parameters), method
    contract = AgentContract(name="a.b", tags=["t"])
    assert [name for name in foreign_names.OPENAGENTMESH_CONTRACT.split() if not hasattr(contract, name)] == []
    own = {"subject": "mesh.agent.a.b", "tags": ["t"], "mcp": True}
    assert json.loads(contract.to_registry_json()) == {**contract.to_agent_card(), "x-agentmesh": own}


@pytest.mark.parametrize(("name", "code"), foreign_names.OPENAGENTMESH_CODES.items())
def test_an_error_has_its_code_and_fields(name: str, code: str) -> None:
    fields = {"message": "m", "agent": "a", "request_id": "r", "details": {"d": 1}}
    kind = getattr(meshnode, name)
    assert (kind.code, kind(**fields).to_dict()) == (code, {"code": code, **fields})
    assert kind(code="own").code == "own"


async def test_the_code_of_a_subclass_reaches_the_caller(mesh: AgentMesh) -> None:
    class SoldOut(MeshError):
        code = "sold_out"

    @mesh.agent
    async def buy(item: str) -> str:
        raise SoldOut(message=item)

    async with FakeNode(mesh):
        with pytest.raises(MeshError, match="tea") as failure:
            await mesh.call("buy", "tea")
    assert failure.value.code == "sold_out"


async def test_errors_have_the_fields_of_openagentmesh(mesh: AgentMesh) -> None:
    class Order(BaseModel):
        counts: list[int]

    @mesh.agent
    async def wait(order: Order) -> None:
        await release.wait()

    release = asyncio.Event()
    async with FakeNode(mesh):
        with pytest.raises(InvalidInput) as invalid:
            await mesh.call("wait", {"counts": [1, "many"]})
        with pytest.raises(MeshTimeout) as late:
            await mesh.call("wait", {"counts": []}, timeout=0.05)
        release.set()
    [problem] = invalid.value.details["errors"]
    assert (problem["loc"], problem["msg"]) == (["counts", 1], problem["message"])
    # A real node refuses the input before the worker sees it.
    assert (problem["type"], problem["input"]) == ("type" if "keyword" in problem else "int_parsing", None)
    assert (late.value.subject, late.value.timeout) == ("mesh.agent.wait", 0.05)
    for error in (MeshTimeout("a.b", 2), pickle.loads(pickle.dumps(MeshTimeout(subject="a.b", timeout=2)))):
        assert (error.subject, error.timeout, error.message) == ("a.b", 2, "no message on a.b within 2 s")
    assert meshnode.KVKeyExists(key="k").key == "k"

    chunks = ChunkFilter("a")
    for number in (1, 2, 3):
        chunks.accept(None, number)
    chunks.reset(None)
    chunks.accept(None, 1)
    with pytest.raises(ChunkSequenceError) as differs:
        chunks.accept(None, 9)
    assert differs.value.details == {"step": None, "expected_seq": 3, "got_seq": 1}


def test_a_subclass_of_a_coded_error_keeps_that_code(caplog: pytest.LogCaptureFixture) -> None:
    class Gone(meshnode.NotFound):
        code = "gone"

    assert isinstance(from_wire(describe(Gone("m"))), meshnode.NotFound)
    assert "write `class Gone(NotFound, code='gone')`" in caplog.text


def test_a_refused_input_has_its_errors_only_for_a_client(caplog: pytest.LogCaptureFixture) -> None:
    text = "the input breaks the contract of a: /n: is missing (required); /k/0: must be integer, not string (type)"
    refusal = {"code": "invalid_input", "message": text}
    assert from_wire(refusal).details == {}
    error = with_input_errors(from_wire(refusal))
    assert rebuild(json.loads(json.dumps(record(error)))).details == error.details  # type: ignore[attr-defined]
    missing, wrong = error.details["errors"]
    assert (missing["type"], missing["loc"], missing.get("ctx", 1), caplog.text) == ("missing", ["n"], 1, "")
    assert (wrong["type"], wrong["loc"], wrong.get("input")) == ("type", ["k", 0], None)
    assert ("the `type` of" in caplog.text, "the `input` of" in caplog.text) == (True, True)


def test_the_time_of_registration_is_named(caplog: pytest.LogCaptureFixture) -> None:
    contract = AgentContract.model_validate({"name": "a", "registered_at": "2026-01-01"})
    assert "registered_at= of AgentContract has no effect" in caplog.text
    assert contract.registered_at is None
    assert "does not record a contract's registered_at" in caplog.text


def test_usage_is_read_and_written_as_the_model_of_openagentmesh() -> None:
    class Reply(BaseModel):
        usage: Usage

    fields = {"input_tokens": 3, "output_tokens": 4, "total_tokens": 7, "estimated_cost_usd": 0.5}
    usage = Reply.model_validate({"usage": fields}).usage
    assert (usage, usage.model_dump(exclude_none=True)) == (Usage(3, 4, 0.5), fields)
    assert Usage.model_validate_json(usage.model_dump_json()) == usage
    assert Usage.model_validate({"total_tokens": "9"}) == Usage(9)
    stored = '{"usage":{"tokens_in":3,"tokens_out":4,"cost":0.5,"model":null}}'
    assert Reply.model_validate_json(stored, strict=True).model_dump_json() == stored


async def test_the_options_for_nats_are_refused_or_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for option in ("creds", "tls_cert", "tls_key", "tls_ca"):
        with pytest.raises(TypeError, match=f"{option}= is for NATS; "):
            AgentMesh(**dict[str, Any]({option: "file"}))
    (tmp_path / ".oam-url").touch()
    (tmp_path / "inner").mkdir()
    monkeypatch.chdir(tmp_path / "inner")
    monkeypatch.delenv("MESHNODE_NODE", raising=False)
    for name in ("OAM_URL", "OAM_CREDS"):
        monkeypatch.setenv(name, "set")
    mesh = AgentMesh()
    assert [name for name in ("OAM_URL", "OAM_CREDS", ".oam-url") if f"{name} has no effect" not in caplog.text] == []
    with pytest.raises(TypeError, match="no reply_to; use on_reply"):
        await mesh.send("a", reply_to="mesh.results.1")


@dataclass
class Gate:
    drain_timeout: float
    initial: bool = True
    values: asyncio.Queue[bool] = field(default_factory=asyncio.Queue)

    async def changes(self, mesh: AgentMesh) -> AsyncIterator[bool]:
        while True:
            yield await self.values.get()


@pytest.mark.fake_only("it reads the fake's peers")
@pytest.mark.parametrize(("seconds", "end"), [(600, "finished"), (0.01, "canceled"), (600, "closed")])
async def test_a_closing_gate_lets_a_handler_finish_its_event(
    mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch, seconds: float, end: str
) -> None:
    gate, release, log = Gate(seconds), asyncio.Event(), asyncio.Queue[str]()
    unsubscribed = asyncio.Event()

    async def messages(*_: Any, **__: Any) -> AsyncGenerator[meshnode.MeshMessage[bytes]]:
        try:
            while True:
                yield meshnode.MeshMessage("orders", payload=b"1")
        finally:
            unsubscribed.set()

    @mesh.agent(active_when=gate, sources=[mesh.subject_source("orders")])
    async def bill(order: int) -> None:
        log.put_nowait("began")
        try:
            await release.wait()
            log.put_nowait("finished")
        except asyncio.CancelledError:
            log.put_nowait("canceled")
            raise

    monkeypatch.setattr(mesh, "messages", messages)
    async with FakeNode(mesh) as node:
        assert await log.get() == "began"
        gate.values.put_nowait(False)
        while not node.peers[0].inactive:
            await asyncio.sleep(0.002)
        await unsubscribed.wait()
        if end == "finished":
            release.set()
        if end != "closed":
            assert await log.get() == end
    assert [log.get_nowait() for _ in range(log.qsize())] == (["canceled"] if end == "closed" else [])


def test_an_export_of_everything_is_an_actor_exists_or_has_advice(caplog: pytest.LogCaptureFixture) -> None:
    for package, names in ((meshnode, foreign_names.ACTORS), (meshnode.flow, foreign_names.ACTOR_FLOWS)):
        assert [name for name in names.split() if not hasattr(package, name) and f"'{name}'; " not in caplog.text] == []
    assert set(foreign_names.ACTOR_COMBINATORS.split()) <= set(dir(meshnode.flow.Flow))
    caplog.clear()
    assert (hasattr(meshnode, "Unheard"), caplog.text) == (False, "")


def test_the_hooks_that_nothing_calls_are_named(mesh: AgentMesh, caplog: pytest.LogCaptureFixture) -> None:
    def kind(name: str, *members: str) -> Any:
        def execute(self: object, input: str) -> str:
            return input

        return type(name, (), dict.fromkeys(members, execute))

    lifecycle, own = ("on_started", "on_stopped", "on_restart"), ("stop_policy", "supervisor_strategy", "__actor__")
    mesh.actor("/plain")(kind("Plain", "on_receive", *lifecycle))
    assert caplog.text == ""
    options: dict[str, Any] = {
        "stop": "ONE_TIME",
        "middleware": [kind("Timed", "__call__", *lifecycle)()],
        "restarts": kind("AllForOneStrategy")(),
    }
    mesh.actor("/carts", **options)(kind("Cart", "on_receive", *own))
    mesh.agent("search")(kind("Search", "execute", *lifecycle, *own)().execute)
    mesh.agent(kind("Whole", "execute"))
    hooks = {"Cart": own, "Timed": lifecycle, "Search": lifecycle + own, "Whole": ["execute"]}
    expected = [f"{name}.{hook} " for name in hooks for hook in hooks[name]] + ["stop='ONE_TIME'", "AllForOneStrategy"]
    assert [each for each in expected if each not in caplog.text] == []
    mesh.actor("/other", middleware=[kind("Logged", "on_receive")()])(kind("Other", "on_receive"))
    assert "each turn of Other fails, since its middleware Logged is not a function" in caplog.text


@pytest.mark.parametrize(
    ("directive", "count", "warning"),
    [("resume", 3, ""), ("restart", 1, ""), ("stop", 1, ""), ("escalate", 1, "as 'stop'"), ("retry", 3, "as 'resume'")],
)
async def test_a_directive_is_obeyed_or_named(
    mesh: AgentMesh, caplog: pytest.LogCaptureFixture, directive: str, count: int, warning: str
) -> None:
    member = getattr(enum.Enum("Directive", {directive: directive}), directive)

    @mesh.actor("/counter", restarts=meshnode.RestartBudget(decide=lambda _: member))
    class Counter:
        count = 0

        async def on_receive(self, fails: bool) -> int:
            self.count += 1
            if fails:
                raise ValueError("as asked")
            return self.count

    async with FakeNode(mesh):
        await mesh.ask("/counter", False)
        with pytest.raises(HandlerError):
            await mesh.ask("/counter", True)
        assert await mesh.ask("/counter", False) == count
    assert warning in caplog.text if warning else "`decide`" not in caplog.text
