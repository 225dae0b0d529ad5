"""Asya's handlers: what they yield, how their messages travel, and what happens when they fail."""

import asyncio
import dataclasses
import itertools
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

from meshnode import AgentMesh, HandlerError, InvalidInput, InvalidOutput, MeshTimeout, NotFound
from meshnode.asya import serve
from meshnode.asya._envelope import Envelope, Metadata, Route
from meshnode.asya._resiliency import Policy, Resiliency
from meshnode.testing import FakeNode, crash_at_every_step

Payload = dict[str, Any]
Commands = Generator[Any, Any, None]


def routed(payload: Any, *actors: str, **headers: Any) -> Payload:
    return {"payload": payload, "route": {"next": list(actors)}, "headers": headers}


def serve_all(mesh: AgentMesh, *handlers: Callable[..., Any], **options: Any) -> None:
    for handler in handlers:
        serve(mesh, handler, **options)


def manifest(directory: Path, text: str) -> list[Path]:
    (directory / "actors.yaml").write_text(text)
    return [directory / "actors.yaml"]


def double(payload: Payload) -> Payload:
    return {**payload, "n": payload["n"] * 2}


def report(payload: Payload) -> Commands:
    yield {**payload, "route": (yield "GET", ".route"), "headers": (yield "GET", ".headers")}


@pytest.mark.parametrize(
    ("path", "value", "expected"),
    [
        (".route.next", ["x"], ["x"]),
        (".route.next[:0]", ["x", "y"], ["x", "y", "c", "d"]),
        (".route.next[999:]", ["x"], ["c", "d", "x"]),
        (".route.next[1:2]", [], ["c"]),
        (".route.next[-1]", "x", ["c", "x"]),
    ],
)
def test_set_changes_the_rest_of_the_route(path: str, value: Any, expected: list[str]) -> None:
    metadata = Metadata(Envelope(route=Route(prev=["a"], curr="b", next=["c", "d"])))
    metadata.set(path, value)
    assert metadata.frame({}).route == Route(prev=["a", "b"], curr=expected[0], next=expected[1:])


def test_get_and_set_copy_and_del_removes() -> None:
    metadata, value = Metadata(Envelope(id="m1")), {"k": [1]}
    metadata.set('.headers["a.b"]', value)
    metadata.set(".headers.x-trace.id", 7)
    value["k"].append(2)
    metadata.get('.headers["a.b"].k').append(3)
    assert metadata.get(".headers") == {"a.b": {"k": [1]}, "x-trace": {"id": 7}}
    metadata.delete(".headers.x-trace")
    assert (metadata.get(".headers.x-trace"), metadata.get(".route.next[3]"), metadata.get(".id")) == (None, None, "m1")


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        (("SET", ".route.prev", []), "SET .route.prev is not allowed"),
        (("SET", ".route", {}), "SET .route is not allowed"),
        (("SET", ".id", "x"), "SET .id is not allowed"),
        (("DEL", ".status"), "DEL .status is not allowed"),
        (("GET", ".payload"), "GET .payload is not allowed"),
        (("GET", ".route.next[:1]"), "a slice can only end the path of a SET"),
        (("GET", "route"), "'route' is not a path"),
        (("GET", ".headers[x]"), r"malformed at '\[x\]'"),
        (("SET", ".route.next[:0]", "x"), "takes a list, not str"),
        (("SET", ".route.next", [1]), "route.next.0"),
        (("JUMP", 1), r"a handler yields a dict.*not \('JUMP', 1\)"),
    ],
)
async def test_a_wrong_command_fails_the_run(mesh: AgentMesh, command: Any, problem: str) -> None:
    def wrong(payload: Payload) -> Iterator[Any]:
        yield command
        yield payload

    serve(mesh, wrong)
    async with FakeNode(mesh):
        with pytest.raises(HandlerError, match=problem):
            await mesh.call("wrong", {})


async def test_a_message_follows_a_route_that_its_handlers_change(mesh: AgentMesh) -> None:
    @dataclasses.dataclass
    class Count:
        n: int

    def tag() -> Commands:
        yield "SET", ".headers.seen", (yield "GET", ".route.curr")
        yield "DEL", ".headers.secret"

    def start(payload: Payload) -> Commands:
        yield from tag()
        yield
        yield "SET", ".route.next[:0]", ["double", "native"]
        yield Count(payload["n"] + 1)

    @mesh.agent
    async def native(count: dict[str, int]) -> dict[str, int]:
        return {"n": count["n"] + 100}

    serve_all(mesh, start, double, report)
    async with FakeNode(mesh):
        output = await mesh.call("start", routed({"n": 1}, "report", secret="s"))
    route = {"prev": ["start", "double", "native"], "curr": "report", "next": []}
    assert output == {"n": 104, "route": route, "headers": {"seen": "start"}}


async def test_a_route_may_be_longer_than_runs_nest(mesh: AgentMesh) -> None:
    serve(mesh, double)
    async with FakeNode(mesh) as node:
        assert await mesh.call("double", routed({"n": 1}, *["double"] * 19)) == {"n": 2**20}
        assert len({run.parent for run in node.runs.values()}) == 2


async def test_none_ends_the_route_and_a_list_is_one_message(mesh: AgentMesh) -> None:
    serve(mesh, double)
    serve(mesh, lambda payload: None, name="drop")
    serve(mesh, lambda payload: [payload, payload], name="pair")
    serve(mesh, len)
    async with FakeNode(mesh):
        assert await mesh.call("double", routed({"n": 1}, "drop", "double")) == {"n": 2}
        assert await mesh.call("pair", routed({}, "len", "x-sink")) == 2


async def test_a_header_overrides_an_actor(mesh: AgentMesh) -> None:
    serve_all(mesh, double, report)
    async with FakeNode(mesh):
        output = await mesh.call("double", routed({"n": 1}, "old", **{"x-asya-route-override": {"old": "report"}}))
    assert output["headers"]["x-asya-route-resolved"] == {"old": {"target": "report"}}


async def test_bad_messages_and_results_are_named(mesh: AgentMesh) -> None:
    serve(mesh, double)
    serve(mesh, lambda payload: {"loop": asyncio.Event()}, name="odd")
    async with FakeNode(mesh):
        with pytest.raises(InvalidInput, match="/route/next/0"):
            await mesh.call("double", {"payload": {}, "route": [1]})
        with pytest.raises(InvalidInput, match="/route/curr is 'other'"):
            await mesh.call("double", {"payload": {}, "route": {"curr": "other"}})
        with pytest.raises(NotFound, match="missing"):
            await mesh.call("double", routed({"n": 1}, "missing"))
        with pytest.raises(InvalidOutput, match="the result of 'odd' cannot be serialised"):
            await mesh.call("double", routed({"n": 1}, "odd"))


async def test_fly_reaches_the_readers_of_the_first_run(mesh: AgentMesh) -> None:
    def first(payload: Payload) -> Iterator[Any]:
        yield "FLY", {"text": "a"}
        yield payload

    async def second(payload: Payload) -> AsyncIterator[Any]:
        yield "FLY", {"text": (yield "GET", ".route.prev[0]")}
        yield payload

    serve_all(mesh, first, second)
    async with FakeNode(mesh):
        run = await mesh.start("first", routed({}, "second"))
        chunks = [(event.agent, event.data) async for event in run.events() if event.name == "chunk"]
    assert chunks == [("first", {"text": "a"}), ("second", {"text": "first"})]


async def test_each_emitted_payload_travels_on_its_own(mesh: AgentMesh) -> None:
    arrived = {}

    def split(payload: Payload) -> Iterator[Any]:
        for n in range(payload["count"]):
            payload["n"] = n
            yield payload

    def collect(payload: Payload) -> Commands:
        arrived[payload["n"]] = (yield "GET", ".id"), (yield "GET", ".parent_id")
        if payload["n"] == payload.get("bad"):
            raise KeyError("bad")
        yield payload

    serve_all(mesh, split, collect)
    async with FakeNode(mesh):
        run = await mesh.start("split", routed({"count": 3}, "collect"))
        assert await run.result() == {"count": 3, "n": 0}
        assert [arrived[0], arrived[1][1], arrived[2][1]] == [(run.id, None), run.id, run.id]
        assert len({id for id, _ in arrived.values()}) == 3
        with pytest.raises(HandlerError, match="KeyError") as failure:
            await mesh.call("split", routed({"count": 5, "bad": 1}, "collect"))
        assert (failure.value.details["actor"], sorted(arrived)) == ("collect", [0, 1, 2, 3, 4])


def scatter(payload: Payload) -> Commands:
    rest, count = (yield "GET", ".route.next"), payload.get("claimed", len(payload["items"]) + 1)
    header = {"actor": "join", "origin_id": (yield "GET", ".id"), "slice_count": count, "aggregation_key": "/out/all"}
    for index, part in enumerate([payload, *({"n": n} for n in payload["items"])]):
        yield "SET", ".route.next", ["double", "join"] if index else ["join", *rest]
        yield "SET", ".headers.x-asya-fan-in", {**header, "slice_index": index}
        yield part


async def test_a_fan_in_merges_its_slices_once_whatever_crashes(mesh: AgentMesh) -> None:
    def total(payload: Payload) -> Payload:
        return {"doubled": [part["n"] for part in payload["out"]["all"]]}

    serve_all(mesh, scatter, double, total)
    for trial in await crash_at_every_step(mesh, "scatter", routed({"items": [1, 2]}, "total")):
        assert trial.output == {"doubled": [2, 4]}, trial
        assert len(trial.repeated_steps) == bool(trial.crash and trial.crash.moment == "unrecorded"), trial


async def test_a_wide_fan_out_stays_within_the_limit_of_open_steps(mesh: AgentMesh) -> None:
    serve_all(mesh, scatter, double, concurrency=64)
    # A replay would send its calls again, and they would be counted twice.
    async with FakeNode(mesh, park_after=600) as node:
        output = await mesh.call("scatter", {"items": list(range(260))})
    assert output["out"]["all"] == [{"n": 2 * n} for n in range(260)]
    changes = [{"call": 1, "result": -1}.get(frame["type"], 0) for _, frame in node.frames]
    assert 100 < max(itertools.accumulate(changes)) <= 250


async def test_a_fan_in_that_cannot_complete_fails(mesh: AgentMesh) -> None:
    serve_all(mesh, scatter, double)
    async with FakeNode(mesh):
        with pytest.raises(InvalidOutput, match="the fan-in at 'join' did not get all of its 9 slices"):
            await mesh.call("scatter", {"items": [1], "claimed": 9})


@pytest.mark.parametrize(
    ("backoff", "expected"), [("constant", [2, 2, 2, 2]), ("linear", [2, 4, 6, 8]), ("exponential", [2, 4, 8, 10])]
)
def test_delays_grow_up_to_their_limit(backoff: str, expected: list[int]) -> None:
    policy = Policy.model_validate({"backoff": backoff, "initialDelay": "2000ms", "maxInterval": "10s", "jitter": True})
    assert [policy.delay(failures, chance=0) for failures in (1, 2, 3, 4)] == expected
    assert policy.delay(1, chance=1) == pytest.approx(2.2)


def test_the_first_matching_rule_chooses_the_policy() -> None:
    rules = [{"errors": ["api.Busy"], "policy": "a"}, {"errors": ["Busy", "OSError"], "policy": "b"}]
    policies = {"a": {"maxAttempts": 2}, "b": {"maxAttempts": 3, "maxDuration": "1m30s"}}
    resiliency = Resiliency.model_validate({"policies": policies, "rules": rules, "timeout": {"actor": 30}})
    a, b = resiliency.policies.values()
    errors: list[Payload] = [{"type": "api.Busy"}, {"type": "my.api.Busy"}, {"mro": ["OSError"]}, {"type": "Other"}]
    assert [resiliency.policy_for(error) for error in errors] == [a, b, b, None]
    assert [b.is_exhausted(2, 89), b.is_exhausted(2, 90), b.is_exhausted(3, 0)] == [False, True, True]
    assert resiliency.actor_timeout == 30


RESILIENCY = """
resiliency:
  actorTimeout: 5m
  policies:
    default: {maxAttempts: 3, initialDelay: 1h, maxInterval: 2h, jitter: true}
    divert: {maxAttempts: 2, thenRoute: [fallback]}
  rules:
    - {errors: [LookupError], policy: divert}
"""


def flaky(payload: Payload) -> Commands:
    attempt = yield "GET", ".status.attempt"
    yield {"n": -1}
    if attempt <= payload["failures"]:
        raise (KeyError if payload.get("divert") else ConnectionError)(f"attempt {attempt}")
    yield "SET", ".route.next", []


def fallback(payload: Payload) -> Commands:
    status = yield "GET", ".status"
    yield {**payload, "why": [status["reason"], status["error"]["type"], status["attempt"]]}


@pytest.mark.fake_only("it sleeps for minutes")
async def test_errors_are_retried_and_then_fail_or_take_the_fallback_route(mesh: AgentMesh, tmp_path: Path) -> None:
    serve_all(mesh, flaky, fallback, double, manifests=manifest(tmp_path, RESILIENCY))
    async with FakeNode(mesh):
        assert await mesh.call("flaky", routed({"failures": 2}, "double")) == {"n": -2}
        with pytest.raises(HandlerError, match="attempt 3") as failure:
            await mesh.call("double", routed({"n": 0, "failures": 3}, "flaky"))
    assert failure.value.type == "ConnectionError"
    assert "in flaky" in (failure.value.traceback or "")

    payload = {"failures": 9, "divert": True}
    for trial in await crash_at_every_step(mesh, "flaky", routed(payload, "double")):
        assert trial.output == {**payload, "why": ["PolicyRouted", "KeyError", 1]}, trial


async def test_a_handler_that_takes_too_long_is_not_retried(mesh: AgentMesh, tmp_path: Path) -> None:
    calls = []

    async def slow(payload: Payload) -> None:
        calls.append(payload)
        await asyncio.Event().wait()

    serve(mesh, slow, manifests=manifest(tmp_path, RESILIENCY.replace("5m", "50ms")))
    async with FakeNode(mesh):
        with pytest.raises(MeshTimeout, match=r"the handler of 'slow' took more than 0\.05 s"):
            await mesh.call("slow", {})
    assert len(calls) == 1


@pytest.mark.parametrize("concurrency", [1, 3])
async def test_a_handler_gets_only_so_many_messages_at_once(mesh: AgentMesh, concurrency: int) -> None:
    active, is_full = [0], asyncio.Event()

    async def count(payload: Payload) -> int:
        active[0] += 1
        seen = active[0]
        if seen == concurrency:
            is_full.set()
        await is_full.wait()
        await asyncio.sleep(0.01)
        active[0] -= 1
        return seen

    serve(mesh, count, concurrency=concurrency)
    async with FakeNode(mesh):
        assert max(await asyncio.gather(*(mesh.call("count", {}) for _ in range(6)))) == concurrency


async def test_a_pause_merges_each_field_at_its_key(mesh: AgentMesh) -> None:
    fields = [
        {"name": "ok", "type": "boolean", "prompt": "Send it?", "payload_key": "/review/ok"},
        {"name": "n", "type": "integer", "default": 4, "options": [4, 8]},
        {"name": "note", "type": "string", "required": False},
    ]

    def check(payload: Payload) -> Commands:
        yield "SET", ".route.next[:0]", ["x-pause", "x-resume"]
        yield {**payload, "_pause_metadata": {"prompt": "Please review.", "fields": fields}}

    def answer(question: Any) -> Payload:
        assert (question.prompt, question.model_dump(by_alias=True)["schema"]["required"]) == ("Please review.", ["ok"])
        return {"ok": True}

    serve_all(mesh, check, double)
    for trial in await crash_at_every_step(mesh, "check", routed({"id": 1}, "double"), answer=answer):
        assert trial.output == {"id": 1, "review": {"ok": True}, "n": 8}, trial


@pytest.mark.parametrize(("mode", "expected"), [("shallow", {"y": 2}), ("deep", {"x": 1, "y": 2})])
async def test_a_pause_without_fields_merges_at_the_root(
    mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch, mode: str, expected: Payload
) -> None:
    monkeypatch.setenv("ASYA_RESUME_MERGE_MODE", mode)
    serve(mesh, double)
    async with FakeNode(mesh):
        header = {"x-asya-pause": '{"prompt": "More?"}'}
        run = await mesh.start("double", routed({"n": 1, "a": {"x": 1}}, "x-pause", **header))
        assert [question.prompt for question in (await run.wait()).questions] == ["More?"]
        await run.resume({"a": {"y": 2}})
        assert await run.result() == {"n": 2, "a": expected}
