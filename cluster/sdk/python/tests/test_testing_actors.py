"""FakeNode treats typed actors as a node does. With `--real-node`, the tests that need no clock show that."""

import asyncio
import contextlib
import linecache
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import BaseModel

from meshnode import Actor, ActorContext, Context, HandlerError, Mesh, MeshError, MeshTimeout, method
from meshnode.testing import FakeNode, crash_at_every_step

mesh = Mesh()
tries: Counter[str] = Counter()
"""How often the code for each note has run."""


@pytest.fixture(autouse=True)
def no_tries() -> Iterator[None]:
    yield
    tries.clear()


class Notes(BaseModel):
    notes: list[Any] = []


@mesh.actor("/books/{id}", retry=3)
class Book(Actor[Notes]):
    @method
    async def write(self, note: str, faults: int = 0) -> int:
        tries[note] += 1
        self.state.notes.append(note)
        if note == "bad":
            raise MeshError("bad_note", "not that one", details={"note": note}, hint="write another")
        if note == "hang" and tries[note] == 1:
            await asyncio.Event().wait()
        if tries[note] <= faults:
            raise OSError("no ink")
        return len(self.state.notes)

    @method
    async def read(self) -> list[Any]:
        return self.state.notes

    @method
    async def forward(self, note: str, faults: int = 0) -> None:
        self.ctx.send(Book.at("b").write(note, faults), on_reply=self.me.heard(note), on_error=self.me.failed(note))

    @method
    async def order(self, text: str) -> str:
        return self.ctx.start(shout, text, on_reply=self.me.heard(text), on_error=self.me.failed(text))

    @method
    async def remind(self, note: str, after: float, replace: bool = True) -> None:
        self.ctx.set_timer("reminder", self.me.write(note), after=after, replace=replace)

    @method
    async def cancel_late(self) -> None:
        tries["cancel"] += 1
        if tries["cancel"] == 1:
            raise OSError("not yet")
        self.ctx.cancel_timer("reminder")

    async def heard(self, about: str) -> None:
        self.state.notes.append([about, self.ctx.reply])

    async def failed(self, about: str) -> None:
        self.state.notes.append([about, self.ctx.error.code])


@mesh.actor("/pens/{id}")
class Pen(Actor[Notes]):
    @method
    async def leak(self) -> None:
        tries["leak"] += 1
        raise OSError("it leaks")

    @method
    async def look(self) -> None: ...


@mesh.actor("/plain/{id}")
class Plain:
    async def on_receive(self, message: str, ctx: ActorContext) -> None:
        tries[message] += 1
        raise MeshError("bad_note", "not that one")


@mesh.agent
async def shout(text: str) -> str:
    if not text:
        raise MeshError("silent", "there is no text")
    return text.upper()


@mesh.agent
async def author(notes: list[str], ctx: Context) -> list[Any]:
    for note in notes:
        try:
            await ctx.call(A.write(note, 9 if note == "blot" else 0))
        except MeshError as error:
            await ctx.tell(A.write(error.code))
    return await ctx.call(A.read())


@mesh.agent
async def hasty(verb: str) -> None:
    await getattr(mesh, verb)(A.write("outside"))


@mesh.agent
async def forgetful(where: str, ctx: Context) -> int:
    prepared = A.write("prepared")
    if where == "first":
        A.write("lost")
    count = await ctx.step("write", lambda: mesh.ask(prepared))
    if where == "step":
        await ctx.step("forget", lambda: [A.write("lost")].clear())
    later = A.write("later")
    await ctx.sleep(0.01)
    await ctx.tell(later)
    if where == "last":
        A.write("lost")
    return count


A, B = Book.at("a"), Book.at("b")


async def notes_of(book: Any, count: int) -> list[Any]:
    async with contextlib.aclosing(mesh.watch(book)) as states:
        async for state in states:
            if len(state.notes) >= count:
                return list(state.notes)
    raise AssertionError("the watch has ended")


async def test_a_refusal_reaches_its_caller_commits_nothing_and_is_kept_under_the_key() -> None:
    async with FakeNode(mesh):
        for _ in range(2):
            with pytest.raises(MeshError) as raised:
                await mesh.ask(A.write("bad"), idempotency_key="k")
            error = raised.value
            assert (error.code, error.message, error.hint) == ("bad_note", "not that one", "write another")
            assert error.details == {"note": "bad"}
        assert (await mesh.ask(A.read()), tries["bad"]) == ([], 1)


@pytest.mark.parametrize(
    ("query", "body", "code", "named"),
    [
        ("heard", b'{"about": "x"}', "unknown_method", "write"),
        ("write", b"{}", "invalid_input", "note"),
        ("write", b'{"note": 1}', "invalid_input", "note"),
        ("write", b'{"note": "x", "colour": 1}', "invalid_input", "colour"),
    ],
)
async def test_a_wrong_send_is_refused_before_it_is_accepted(query: str, body: bytes, code: str, named: str) -> None:
    async with FakeNode(mesh):
        assert await mesh.ask(A.read()) == []
        with pytest.raises(MeshError, match=named) as raised:
            await mesh._transport.request("POST", f"/v1/send/books/a?method={query}", body)
        assert raised.value.code == code


async def test_a_fault_is_retried_and_the_last_one_frees_the_key() -> None:
    async with FakeNode(mesh):
        assert await mesh.ask(A.write("twice", 2)) == 1
        with pytest.raises(HandlerError, match="no ink") as raised:
            await mesh.ask(A.write("often", 3), idempotency_key="k")
        assert (raised.value.type, tries["often"]) == ("OSError", 3)
        assert await mesh.ask(A.write("often", 3), idempotency_key="k") == 2


async def test_a_call_ends_when_its_next_attempt_would_be_too_late() -> None:
    async with FakeNode(mesh) as node:
        with pytest.raises(HandlerError, match="it leaks"):
            await mesh.ask(Pen.at("a").leak(), timeout=30)
        assert (tries["leak"], node.dead_letters) == (6, [])  # The sixth is at 12 s, and the seventh would be at 36 s.


async def test_a_faulty_send_blocks_its_mailbox_for_ten_attempts_and_becomes_a_dead_letter() -> None:
    async with FakeNode(mesh) as node:
        await mesh.tell(Pen.at("a").leak())
        with pytest.raises(MeshTimeout):
            await mesh.ask(Pen.at("a").look(), timeout=20)
        await node.elapse(400)
        assert (tries["leak"], node.dead_letters) == (9, [])
        await node.elapse(300)
        (letter,) = node.dead_letters
        assert (tries["leak"], letter.path, letter.kind, letter.method) == (10, "/pens/a", "tell", "leak")
        assert "it leaks" in letter.error.message
        await mesh.ask(Pen.at("a").look())


async def test_callbacks_get_the_reply_the_refusal_and_the_last_fault() -> None:
    async with FakeNode(mesh):
        for note, faults in [("good", 0), ("bad", 0), ("blot", 3)]:
            await mesh.ask(A.forward(note, faults))
        with contextlib.suppress(MeshError):
            await notes_of(A, 2)
            await mesh.ask(B.read())  # FakeNode skips the pauses only for a caller.
        assert await notes_of(A, 3) == [["good", 1], ["bad", "bad_note"], ["blot", "handler_error"]]


async def test_only_errors_that_nobody_hears_and_exhausted_faults_become_dead_letters() -> None:
    async with FakeNode(mesh) as node:
        await mesh.ask(A.forward("bad"))
        await mesh.ask(A.forward("blot", 3))
        await node.elapse(1)
        await mesh.tell(A.write("bad"))
        await node.settle()
        await mesh.tell("/plain/a", "untyped")
        await node.elapse(3600)
        found = [(letter.path, letter.error.code) for letter in node.dead_letters]
        assert found == [("/books/b", "handler_error"), ("/books/a", "bad_note"), ("/plain/a", "handler_error")]
        assert tries["untyped"] == 1


async def test_timers_and_delayed_sends_fire_in_order_and_replace_false_keeps_a_timer() -> None:
    async with FakeNode(mesh) as node:
        await node.settle()
        await mesh.tell(A.write("delayed"), delay=300)
        await mesh.ask(A.remind("replaced", 100))
        await mesh.ask(A.remind("kept", 200))
        await mesh.ask(A.remind("ignored", 100, replace=False))
        await node.elapse(150)
        assert await mesh.ask(A.read()) == []
        await node.elapse(150)
        assert await mesh.ask(A.read()) == ["kept", "delayed"]


async def test_a_canceled_timer_takes_its_waiting_tick_along() -> None:
    async with FakeNode(mesh, skip_sleeps=False) as node:
        await mesh.ask(A.remind("stale", 20))
        await mesh.tell(A.write("hang"))
        await mesh.tell(A.cancel_late())
        node.advance(20)
        assert [message.kind for message in node.actors[str(A)].mailbox.messages] == ["tell", "tell", "timer"]
        while not tries["hang"]:
            await asyncio.sleep(0.001)
        node.advance(10)  # The hung turn ends, and is retried.
        await node.elapse(60)
        assert (await mesh.ask(A.read()), tries["hang"], node.dead_letters) == (["hang"], 2, [])


async def test_a_turn_starts_a_run_and_hears_its_outcome() -> None:
    async with FakeNode(mesh):
        id = await mesh.ask(A.order("hi"))
        assert await notes_of(A, 1) == [["hi", "HI"]]
        assert await mesh.get_run(id).result() == "HI"
        await mesh.ask(A.order(""))
        assert (await notes_of(A, 2))[1] == ["", "silent"]


async def test_a_crashed_turn_runs_again_and_has_its_effects_once() -> None:
    async with FakeNode(mesh) as node:
        node.crash_next_turn(A, "order")
        node.crash_next_turn(A, "write")
        assert await mesh.ask(A.write("x")) == 1
        await mesh.ask(A.order("hi"))
        await node.settle()
        assert (tries["x"], len(node.runs), node.state(A).notes) == (2, 1, ["x", ["hi", "HI"]])
        assert node.actors[str(A)].crashes == []
        with pytest.raises(ValueError, match="no actor has the path"):
            node.crash_next_turn("/nothing")


async def test_a_run_gets_replies_refusals_and_faults() -> None:
    async with FakeNode(mesh):
        assert await mesh.call("author", ["x", "bad", "blot"]) == ["x", "bad_note", "handler_error"]


async def test_a_run_reaches_an_actor_once_wherever_it_crashes() -> None:
    trials = await crash_at_every_step(mesh, "author", ["x", "bad"])
    assert len(trials) > 6
    assert [trial.output for trial in trials] == [["x", "bad_note"]] * len(trials)


@pytest.mark.parametrize("verb", ["ask", "tell"])
async def test_the_call_of_a_client_in_a_run_outside_its_steps_is_a_step(verb: str) -> None:
    async with FakeNode(mesh):
        await (run := await mesh.start("hasty", verb)).result()
        assert [step["name"] for step in (await run.get()).steps] == [f"mesh.{verb}"]
        await mesh.call("hasty", verb, delivery="ephemeral")  # It is never replayed, and has no ctx.call for actors.
        assert await mesh.ask(A.read()) == ["outside", "outside"]


@pytest.mark.parametrize("where", ["first", "step", "last"])
async def test_a_call_that_a_run_never_sends_is_a_warning_of_the_run(where: str) -> None:
    async with FakeNode(mesh):
        run = await mesh.start("forgetful", where)
        assert await run.result() == 1
        [warning] = (await run.get()).warnings
        assert (found := re.fullmatch(r"the call of write at .*:(\d+) was never sent; .*ctx.call.*", warning.message))
        assert 'A.write("lost")' in linecache.getline(__file__, int(found[1]))


async def test_a_call_for_a_step_that_a_replay_skips_is_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    trials = await crash_at_every_step(mesh, "forgetful", "nowhere")
    assert len(trials) > 2
    assert [trial.output for trial in trials] == [1] * len(trials)
    assert "never sent" not in caplog.text


async def test_a_run_that_an_actor_starts_has_no_owner_without_a_caller() -> None:
    own = Mesh()

    @own.agent
    async def whose(ctx: Context) -> str | None:
        return ctx.owner

    @own.actor("/inboxes/{user}")
    class Inbox(Actor[Notes]):
        @method
        async def write(self) -> None:
            self.ctx.start(whose, on_reply=self.me.heard())

        async def heard(self) -> None:
            self.state.notes.append(self.ctx.reply)

        @method
        async def read(self) -> list[Any]:
            return self.state.notes

    async with FakeNode(own) as node:
        await own.ask(Inbox.at("ann").write())
        await node.settle()
        assert await own.ask(Inbox.at("ann").read()) == [None]
