"""`keep_types`, and the attributes of exceptions. Each test replays on a second connection, as after a restart."""

import enum
import json
import math
import subprocess
import threading
import uuid
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Generic, NamedTuple, TypeVar
from zoneinfo import ZoneInfo

import httpx
import openai
import pytest
from aiohttp import test_utils, web
from pydantic import BaseModel, Field, RootModel, SecretStr

from meshnode import AgentMesh, Context, HandlerError, InvalidOutput
from meshnode._mesh._local import serving_through
from meshnode._values import _exceptions
from meshnode.testing import FakeNode

T = TypeVar("T")


class Color(enum.Enum):
    RED = (255, 0, 0)


class Point(NamedTuple):
    x: int
    y: float


@dataclass(frozen=True, slots=True)
class Image:
    data: bytes
    color: Color


class Animal(BaseModel):
    name: str = Field(alias="Name")


class Dog(Animal):
    tricks: int = Field(default=0, exclude=True)


class Box(BaseModel, Generic[T]):
    item: T


class Numbers(RootModel[list[int]]): ...


class Reply:
    def __init__(self, status: int) -> None:
        self._status, self.lock, self.password = status, threading.Lock(), "abc123"

    @property
    def status(self) -> int:
        return self._status


class Refused(Exception):
    def __init__(self, message: str, *, detail: Any) -> None:
        super().__init__(message)
        self.detail = detail


async def first_and_replayed(mesh: AgentMesh, action: Callable[[Context], Awaitable[Any]]) -> list[Any]:
    """The result or exception of `action` in a first execution, and in a replay."""
    seen = []

    @mesh.agent
    async def twice(ctx: Context) -> None:
        try:
            seen.append(await action(ctx))
        except Exception as error:
            seen.append(error)
        await ctx.ask_human("Go?")

    async with FakeNode() as node:
        async with serving_through(mesh, node.socket):
            run = await mesh.start(twice)
            await run.wait()
        async with serving_through(mesh, node.socket):
            await run.resume("yes")
            await run.result()
    assert len(seen) > 1
    return [seen[0], seen[-1]]


def throw(error: Exception) -> None:
    raise error


async def test_steps_and_children_return_their_own_types() -> None:
    mesh, dog = AgentMesh(keep_types=True), Dog(Name="Rex", tricks=2)
    values = [
        *(b"\xff", math.nan, -math.inf, 1j, Decimal("1.50"), uuid.UUID(int=1), Path("/a"), 1 << 70),
        *(date(2030, 1, 2), timedelta(days=1), datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))),
        *((1, [2]), {3}, {1: "a", "1": "b"}, {"$": "call"}, deque([1], 2), Counter("aab"), defaultdict(list, a=[1])),
        *(Point(1, 2.0), Image(b"\x89", Color.RED), SimpleNamespace(a=1), Box[Animal](item=dog), Numbers([1])),
    ]

    @mesh.agent
    async def adopt(name: str) -> Animal:
        return Animal(Name=name)

    async def action(ctx: Context) -> list[Any]:
        return [
            await ctx.step("values", lambda: values),
            await ctx.step("subclass", lambda: dog, returns=Animal),
            await ctx.step("converted", str, "2030-01-02", returns=date),
            await ctx.step("plain", lambda: (1, 2), returns=Any),
            await ctx.call(adopt, "Tom"),
            await ctx.call("adopt", "Tom"),
        ]

    expected = [values, dog, date(2030, 1, 2), [1, 2], Animal(Name="Tom"), {"Name": "Tom"}]
    assert list(map(repr, await first_and_replayed(mesh, action))) == [repr(expected)] * 2


async def test_a_result_without_a_typed_form_is_refused_with_the_fix() -> None:
    mesh = AgentMesh(keep_types=True)

    class Local(BaseModel): ...

    problems = {
        "/0/item: a SecretStr would be stored in clear text": [Box(item=SecretStr("abc123"))],
        "/reply: a Reply has no JSON form": {"reply": Reply(200)},
        "top level of a module": Local(),
    }

    @mesh.agent
    async def load(problem: str, ctx: Context) -> None:
        assert await ctx.step("annotated", Local, returns=Local) == Local()
        await ctx.step("load", lambda: problems[problem])

    async with FakeNode(mesh):
        for problem in problems:
            with pytest.raises(InvalidOutput, match=f"load#0.*{problem}"):
                await mesh.call(load, problem)


async def test_without_the_option_the_error_names_it(mesh: AgentMesh) -> None:
    @mesh.agent
    async def naive(ctx: Context) -> str:
        return (await ctx.step("load", lambda: Animal(Name="Rex"))).name

    async with FakeNode(mesh):
        with pytest.raises(HandlerError, match=r"no attribute 'name'.*AgentMesh\(keep_types=True\)"):
            await mesh.call(naive)


async def test_the_results_and_errors_of_an_openai_client_are_replayed() -> None:
    requests = []

    async def complete(request: web.Request) -> web.Response:
        requests.append(model := (await request.json())["model"])
        if model == "busy":
            return web.json_response({"error": {"code": "slow_down"}}, status=429, headers={"Retry-After": "7"})
        message = {"role": "assistant", "content": '{"Name": "Rex"}'}
        return web.json_response({"id": "1", "choices": [{"index": 0, "message": message}], "vendor": {"a": 1}})

    async def action(ctx: Context) -> list[Any]:
        chat = client.chat.completions
        created = await ctx.step("llm", chat.create, model="m", messages=[])
        parsed = await ctx.step("llm", lambda: chat.parse(model="m", messages=[], response_format=Animal))
        with pytest.raises(openai.RateLimitError) as raised:
            await ctx.step("llm", chat.create, model="busy", messages=[])
        error, response = raised.value, raised.value.response
        assert "abc123" not in json.dumps(_exceptions.record(error))
        results = [type(created), created.choices[0].message.content, created.to_dict()["vendor"]]
        results += [parsed.choices[0].message.parsed, error.code, error.request.method, response.url.path]
        return [*results, response.status_code, response.headers["retry-after"], response.json()]

    app = web.Application()
    app.router.add_post("/chat/completions", complete)
    async with (
        test_utils.TestServer(app, host="127.0.0.1") as server,
        openai.AsyncOpenAI(base_url=str(server.make_url("/")), api_key="abc123", max_retries=0) as client,
    ):
        seen = await first_and_replayed(AgentMesh(keep_types=True), action)
    results = [openai.types.chat.ChatCompletion, '{"Name": "Rex"}', {"a": 1}, Animal(Name="Rex")]
    errors = ["slow_down", "POST", "/chat/completions", 429, "7", {"error": {"code": "slow_down"}}]
    assert seen == [results + errors] * 2
    assert requests == ["m", "m", "busy"]


def caught(action: Callable[[], object]) -> Exception:
    with pytest.raises(Exception) as raised:
        action()
    return raised.value


def caused() -> None:
    raise RuntimeError("outer") from Refused("inner", detail=date(2030, 1, 2))


REQUEST = httpx.Request("POST", "http://127.0.0.1/a", headers={"X-Own": "abc123"}, content=b"abc123")


@pytest.mark.parametrize(
    ("error", "view"),
    [
        (Refused("no", detail=SimpleNamespace(status=429)), lambda error: error.detail.status),
        (Refused("no", detail=Reply(429)), lambda error: (type(error.detail), error.detail.status)),
        (Refused("no", detail={1: (Color.RED, Dog(Name="Rex"))}), lambda error: error.detail),
        (KeyError((1, 2)), lambda error: (error.args, str(error))),
        (subprocess.CalledProcessError(1, ["ls"], b"\xff"), lambda error: (error.stdout, str(error))),
        (caught(b"\xff".decode), lambda error: (error.object, error.start, str(error))),
        (caught(lambda: Numbers.model_validate(["x"])), lambda error: (error.errors(), str(error))),
        (ImportError("gone", name="numpy"), lambda error: error.name),
        (caught(caused), lambda error: (type(error.__cause__), error.__cause__.detail)),
        (
            caught(httpx.Response(503, text="later", request=REQUEST).raise_for_status),
            lambda error: (error.response.is_server_error, error.response.text, str(error.request.url)),
        ),
    ],
)
def test_an_exception_is_rebuilt_with_its_attributes(error: Exception, view: Any) -> None:
    recorded = json.dumps(_exceptions.record(error))
    rebuilt = _exceptions.rebuild(json.loads(recorded))
    assert (type(rebuilt), view(rebuilt)) == (type(error), view(error))
    assert "abc123" not in recorded


async def test_a_part_that_was_not_recorded_names_the_fix(mesh: AgentMesh) -> None:
    error = Refused("no", detail=Reply(429))
    error.detail.again = [error, error]
    first, replayed = await first_and_replayed(mesh, lambda ctx: ctx.step("fail", throw, error))
    assert (first, replayed.detail.status) == (error, 429)
    for use in (lambda: replayed.detail.lock.locked(), lambda: bool(replayed.detail.password)):
        with pytest.raises(InvalidOutput, match=r"was not recorded.*inside the step"):
            use()
