"""Listing actors, their events and callers, and the ends of their lives."""

import asyncio
import contextlib
import dataclasses
import json
import uuid
from collections.abc import Awaitable, Callable
from datetime import datetime
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from pydantic import BaseModel

from meshnode import Actor, ConnectionDenied, Context, HandlerError, Mesh, MeshError, SyncClient, Table, method
from meshnode._actors._cron import next_occurrence
from meshnode._notices import warn_once
from meshnode.testing import FakeNode, _actor_calls


class Summary(BaseModel):
    count: int = 0
    notes: str = ""


@pytest.fixture
def desk() -> Any:
    mesh = Mesh()

    @mesh.agent
    async def draft(ctx: Context) -> str | None:
        return ctx.user

    @mesh.actor("/chats/{tenant}/{customer}", user="{tenant}/{customer}", version="2")
    class Chat(Actor[Summary]):
        lines = Table(int, str)

        def migrate(self, state: dict[str, Any], from_version: str | None) -> dict[str, Any]:
            return {"count": state["posts"], "notes": self.ctx.params["customer"]}

        @method(browser=True)
        async def post(self, text: str = "", rows: int = 1) -> int:
            for _ in range(rows):
                self.state.count += 1
                self.lines.put(self.state.count, text)
            self.ctx.emit("line", self.ctx.caller.user)
            return self.state.count

        @method(readonly=True)
        async def typing(self) -> None:
            self.ctx.emit("typing", keep=False)

        @method
        async def annotate(self, size: int) -> None:
            self.state.notes += "x" * size

        @method
        async def help(self, user: str | None = None) -> str:
            return self.ctx.start(draft, user=user)

        @method
        async def expire(self) -> None:
            self.ctx.set_timer("expire", self.me.close(), cron="0 3 * * *", timezone="Europe/Berlin")

        async def close(self) -> None:
            self.ctx.send(Chat.at("acme", "log").post(rows=2000), on_error=self.me.post())
            self.ctx.destroy()

    return SimpleNamespace(mesh=mesh, Chat=Chat, ann=Chat.at("acme", "ann"))


async def test_actors_are_listed_in_pages_and_a_value_is_no_wildcard(desk: Any, monkeypatch: Any) -> None:
    async def listed(**params: str) -> list[tuple[str, int]]:
        return sorted([(str(actor), state.count) async for actor, state in desk.mesh.actors(desk.Chat, **params)])

    monkeypatch.setattr(_actor_calls, "_PAGE_SIZE", 2)
    async with FakeNode(desk.mesh):
        for tenant, customer in ("acme", "ann"), ("acme", "bob"), ("acme", "*"), ("other", "ann"):
            await desk.mesh.ask(desk.Chat.at(tenant, customer).post())
        assert len(await listed()) == 4
        assert await listed(customer="ann") == [("/chats/acme/ann", 1), ("/chats/other/ann", 1)]
        assert await listed(tenant="acme", customer="*") == [("/chats/acme/%2A", 1)]
        with pytest.raises(TypeError, match=r"no placeholder \{user\}"):
            await listed(user="ann")


async def test_an_earlier_state_is_migrated_for_its_reader_and_a_newer_one_is_refused(desk: Any) -> None:
    async with FakeNode(desk.mesh) as node:
        stored = node._existing(desk.ann).state = {"posts": 7, "$version": "1"}
        assert [state async for _, state in desk.mesh.actors(desk.Chat)] == [Summary(count=7, notes="ann")]
        assert await anext(desk.mesh.watch(desk.ann)) == Summary(count=7, notes="ann")
        assert stored == {"posts": 7, "$version": "1"}
        node._actor_versions["chat"]["3"], stored["$version"] = False, "3"
        with pytest.raises(MeshError, match="state of version 3, and Chat has version 2"):
            await anext(desk.mesh.actors(desk.Chat))
        node._existing(desk.ann).state = {"count": 7, "$version": "1"}
        with pytest.raises(MeshError, match="converting it has failed"):
            await anext(desk.mesh.watch(desk.ann))


async def test_a_class_without_a_version_shows_no_state_that_awaits_a_migration_or_a_default(desk: Any) -> None:
    @dataclasses.dataclass
    class Seen:
        count: int = 0
        id: uuid.UUID = dataclasses.field(default_factory=uuid.uuid4)

    class Remote(Actor[Seen], path="/chats/{tenant}/{customer}"): ...

    async def listed() -> Any:
        return (await anext(desk.mesh.actors(Remote)))[1]

    async def watched() -> Any:
        return await anext(desk.mesh.watch(Remote.at("acme", "ann")))

    stored = {"count": 7, "id": str(uuid.UUID(int=1))}
    async with FakeNode(desk.mesh) as node:
        actor = node._existing(Remote.at("acme", "ann"))
        for read in listed, watched:
            for actor.state in stored, stored | {"$version": "1"}:
                with pytest.raises(MeshError, match="the mesh has a later one"):
                    await read()
            actor.state = {"count": 7, "$version": "2"}
            with pytest.raises(MeshError, match="yet to store its default at /id"):
                await read()
            actor.state = stored | {"$version": "2"}
            assert await read() == Seen(7, uuid.UUID(int=1))
        # No later version migrates, or the one that does was rolled back.
        for node._actor_versions["chat"] in {"1": True, "2": False}, {"1": False, "2": False, "3": True}:
            for actor.state in stored | {"$version": "1"}, stored | {"$version": "2"}:
                assert await listed() == await watched() == Seen(7, uuid.UUID(int=1))


async def test_a_timer_ends_a_life_and_its_listener_is_told(desk: Any) -> None:
    mesh, ann, gaps = desk.mesh, desk.ann, []
    async with FakeNode(mesh) as node:
        _, position = await mesh.ask(ann.expire(), with_position=True)
        await mesh.ask(ann.post())
        async with contextlib.aclosing(mesh.events(ann, after=position, on_gap=lambda: gaps.append(1))) as events:
            line = await anext(events)
            await mesh.ask(ann.typing())
            typing = await anext(events)
            assert (line.name, typing.name, typing.position) == ("line", "typing", line.position)
            await node.elapse(25 * 3600)
            assert not await mesh.exists(ann)
            assert [(each.path, each.kind) for each in node.dead_letters][-1] == (str(ann), "failure")
            assert await mesh.ask(ann.post()) == 1
            assert ((await anext(events)).name, gaps) == ("line", [1])


async def test_a_token_reaches_only_its_actors_and_their_methods_for_browsers(desk: Any) -> None:
    mesh, star = desk.mesh, desk.Chat.at("acme", "*")
    async with FakeNode(mesh) as node:
        token = await mesh.create_token(actors=[star, "/chats/other/*"], user="eve", expires_in=60)
        async with node.client(token.token) as page:
            _, position = await page.ask(star.post(), with_position=True)
            assert await page.ask(desk.Chat.at("other", "ann").post()) == 1
            await page.ask(star.post())
            assert (await anext(page.events(star, after=position))).data == "eve"
            for call in desk.ann.post(), star.annotate(1):
                with pytest.raises(ConnectionDenied):
                    await page.ask(call)
            for stream in page.events(desk.ann), page.watch(star):
                with pytest.raises(ConnectionDenied):
                    await anext(stream)
            node.advance(61)
            with pytest.raises(ConnectionDenied, match="expired"):
                await page.ask(star.post())
        for options in (
            {"actors": [star]},
            {"actors": star, "user": "eve"},
            {"agent": "a", "session": "s", "claims": {}},
        ):
            with pytest.raises(TypeError):
                await mesh.create_token(**options)


async def test_a_run_has_the_named_user_or_else_the_actors(desk: Any) -> None:
    async with FakeNode(desk.mesh):
        runs = [await desk.mesh.ask(desk.ann.help(user)) for user in (None, "bob")]
        assert [await desk.mesh.get_run(run).result() for run in runs] == ["acme/ann", "bob"]


async def test_a_large_field_gets_one_warning_and_an_oversized_turn_names_its_cause(desk: Any, caplog: Any) -> None:
    warn_once.cache_clear()
    async with FakeNode(desk.mesh, skip_sleeps=False):  # A retry would exceed the test's time.
        for _ in range(3):
            await desk.mesh.ask(desk.ann.annotate(200_000))
        assert caplog.text.count("the field 'notes' of the state of Chat has grown past 256 KiB") == 1
        for call, cause in [
            (desk.ann.annotate(500_000), "notes"),
            (desk.ann.post("x" * 600_000, 2), "lines"),
            (desk.ann.post(rows=1024), "1024"),
        ]:
            with pytest.raises(HandlerError, match=cause):
                await desk.mesh.ask(call)
        assert await desk.mesh.ask(desk.ann.post(rows=1000)) == 1000


async def test_a_replay_gets_the_same_reply_and_position(desk: Any) -> None:
    mesh: Mesh = desk.mesh
    seen = []

    @mesh.agent
    async def poster(ctx: Context) -> None:
        seen.append(await mesh.ask(desk.ann.post(), with_position=True))
        await ctx.ask_human("Go on?", bool)

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(poster)).wait()
        node.runs[run.id].interrupt()
        await run.resume(True)
        await run.result()
        assert seen == [(1, "0.1")] * 2


async def test_the_blocking_client_lists_and_listens(desk: Any) -> None:
    def script(url: str) -> Any:
        with SyncClient(url) as mesh:
            _, position = mesh.ask(desk.ann.typing(), with_position=True)
            mesh.ask(desk.ann.post())
            first = next(mesh.events(desk.ann, after=position))
            second = next(mesh.events(desk.ann, after="7.0", on_gap=lambda: mesh.ask(desk.ann.post())))
            return first.position, second.position, mesh.exists(desk.ann), len(list(mesh.actors(desk.Chat)))

    async with FakeNode(desk.mesh) as node:
        assert await asyncio.to_thread(script, f"unix:{node.socket}") == ("0.1", "0.2", True, 1)


def streams(*responses: list[tuple[str, str | None, Any]] | int) -> tuple[Mesh, FakeNode, list[str | None]]:
    """A node that answers the requests for streams with these events or statuses. It notes where each resumes."""
    node, resumed = FakeNode(mesh := Mesh()), []

    @web.middleware
    async def respond(request: web.Request, handler: Callable[[web.Request], Awaitable[Any]]) -> Any:
        if request.headers.get("Accept") != "text/event-stream":
            return await handler(request)
        resumed.append(request.headers.get("Last-Event-ID"))
        if isinstance(response := responses[len(resumed) - 1], int):
            return web.json_response({"error": {"code": "overloaded", "message": "no room"}}, status=response)
        lines = [(name, f"id: {id}\n" if id else "", json.dumps(data)) for name, id, data in response]
        return web.Response(text="".join(f"event: {name}\n{id}data: {data}\n\n" for name, id, data in lines))

    node.app.middlewares.append(respond)
    return mesh, node, resumed


async def test_a_listener_resumes_at_its_position_until_it_is_refused() -> None:
    mesh, node, resumed = streams(
        [("ready", "p0", {}), ("error", None, {"code": "unavailable"})],
        429,
        [("ready", "p0", {}), ("event", "p1", {"name": "a", "data": 1}), ("event", None, {"name": "b"})],
        [("ready", "p1", {}), ("error", None, {"code": "forbidden"})],
    )
    async with node:
        events = mesh.events("/chats/a")
        assert [(await anext(events)).name for _ in range(2)] == ["a", "b"]
        with pytest.raises(ConnectionDenied):
            await anext(events)
    assert resumed == [None, "p0", "p0", "p1"]


@pytest.mark.parametrize("response", [429, [("error", None, {"code": "forbidden", "message": "no room"})]])
async def test_a_refused_watch_raises(response: Any) -> None:
    mesh, node, _ = streams(response)
    async with node:
        with pytest.raises(MeshError, match="no room"):
            await anext(mesh.watch("/chats/a"))


@pytest.mark.parametrize("is_told", [True, False])
async def test_a_subscriber_learns_of_each_gap(is_told: bool, caplog: Any) -> None:
    ready: Any = ("ready", None, {})
    message = ("message", None, {"subject": "a", "headers": {}, "text": "1"})
    slow = [("dropped", None, 3), ("gap", None, {"reason": "slow"})]
    mesh, node, _ = streams(
        [ready, message, *slow, message, ("gap", None, {"reason": "unreachable"}), message], [ready, message]
    )
    seen: list[Any] = []
    async with node:
        values = mesh.subscribe(subject="a", on_gap=(lambda: seen.append("gap")) if is_told else None)
        for _ in range(4):
            seen.append(await anext(values))
    assert seen == ([1, "gap", 1, "gap", 1, "gap", 1] if is_told else [1] * 4)
    assert caplog.text.count("a subscriber of a") == (0 if is_told else 3)


@pytest.mark.parametrize(
    ("cron", "after", "expected"),
    [
        ("0 9 * * *", "03-27T09:00+01:00", "03-28T09:00+02:00"),
        ("30 2 * * *", "03-28T00:00+01:00", "03-28T03:00+02:00"),
        ("30 2 * * *", "10-31T00:00+02:00", "10-31T02:30+02:00"),
        ("30 2 * * *", "10-31T02:10+01:00", "11-01T02:30+01:00"),
        ("30 * * * *", "10-31T02:30+02:00", "10-31T02:30+01:00"),
        ("0 0 1 12 *", "01-01T00:00+01:00", "12-01T00:00+01:00"),
    ],
)
def test_a_cron_timer_follows_the_clocks_of_its_zone(cron: str, after: str, expected: str) -> None:
    start, end = (datetime.fromisoformat(f"2027-{each}").timestamp() for each in (after, expected))
    assert next_occurrence(cron, start, "Europe/Berlin") == end
