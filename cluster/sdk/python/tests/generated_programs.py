# Tests need no type annotations.
# mypy: ignore-errors
"""The programs of `replay_programs.py`, and the handler that executes them.

The handler and its tasks share this module, since the keys of another module's tasks have the form of a library's.
"""

import asyncio
import contextlib
import contextvars
import itertools
import random
import re
import sys
import time
from collections.abc import AsyncIterator

from meshnode import Context, Mesh, OutcomeUnknown
from meshnode._run._steps import current_step

LEAVES = ["step"] * 4 + ["fail", "thread", "stubborn", "child", "sleep", "stream", "signals", "yield", "poll", "random"]
GROUPS = ["gather", "wait", "as_completed", "pool", "race", "sequence", "cancel", "task_set"]
WRAPPERS = ["wait_for", "lock", "nested"]
if sys.version_info >= (3, 11):
    GROUPS.append("task_group")
    WRAPPERS.append("timeout")
UNREACHABLE = 10_000
"""The factor for a time limit that the clock never reaches."""
LOOSE = 4
"""The choice of a nested step that runs its block under `asyncio.wait`, and may fail before that after a crash."""


def generate(seed, libraries=False, cancels=False):
    """A block is a list of operations. Each has a kind, a number, a random choice, and its inner blocks."""
    chance, numbers = random.Random(seed), itertools.count()
    leaves = LEAVES + ["leak"] * libraries + (["book"] * 6 + ["once"] * 2) * cancels
    groups, wrappers = GROUPS + ["anyio_group"] * 2 * libraries, WRAPPERS + ["anyio_limit"] * 2 * libraries

    def operation(depth):
        kind = chance.choice(
            groups if depth == 0 else groups + wrappers * 2 if chance.random() < 0.5 / depth**2 else leaves
        )
        count = chance.randint(2, 3) if kind in groups else int(kind in wrappers)
        blocks = [[operation(depth + 1) for _ in range(chance.randint(1, 2))] for _ in range(count)]
        return kind, next(numbers), chance.randrange(6), blocks

    return [operation(0)]


def operations(block):
    for operation in block:
        yield operation
        for inner in operation[3]:
            yield from operations(inner)


class Trial:
    """What outlasts the executions of one run."""

    def __init__(self, seed, crashes_always, libraries=False, cancels=False):
        self.seed, self.program, self.crashes_always = seed, generate(seed, libraries, cancels), crashes_always
        self.chance = random.Random(seed)
        self.settled, self.passed, self.recorded, self.problems = {}, set(), set(), []
        self.booked, self.undone, self.charged, self.setup = set(), set(), set(), None
        self.cancel_at = self.chance.randint(2, len(list(operations(self.program)))) if cancels else None
        self.cancel, self.undo_crashes = lambda: None, 0
        self.is_last_replay = False
        self.nested = []
        """The executions of nested steps."""
        self.dropped = []
        """The steps that have failed before they created an unfinished task again. The run must stall."""

    def expects(self, stall):
        """Whether the text names a step that a task has outlived without finishing."""
        named = re.search(r"a task outlived step (\S+) and had not finished", stall)
        return named is not None and any(each.ended_step == named[1] and each.unfinished for each in self.nested)

    def delay(self):
        return self.chance.choice([0, 0, 0.001, 0.005, 0.02])


class Execution:
    def __init__(self, trial, ctx, name="handler"):
        self.trial, self.ctx, self.seen, self.lock = trial, ctx, [], asyncio.Lock()
        self.settled = trial.settled.setdefault(name, [])
        self.is_nested = name != "handler"
        self.unfinished, self.ended_step = set(), None
        """Its tasks, and the key of its step if that has ended. Both stay as they are at a crash."""
        self.name, self.key = name, current_step.get().key if self.is_nested else None
        self.waited, self.begun = set(), set()
        """The unfinished tasks of `asyncio.wait`, and those that have finished a step of their own."""

    def note_task(self):
        def discard():
            if not execution.is_stopped:
                self.unfinished.discard(task)

        execution, task = self.ctx._execution, asyncio.current_task()
        if self.is_nested and task not in self.unfinished:
            self.unfinished.add(task)
            # The SDK learns of the end in a callback too, which may come after this one.
            task.add_done_callback(lambda _: task.get_loop().call_soon(discard), context=contextvars.Context())

    def note_waited_end(self, task):
        if not self.ctx._execution.is_stopped:
            self.waited.discard(task)

    def see(self, number, *what):
        trial, index = self.trial, len(self.seen)
        if self.ctx._execution.is_stopped:
            raise asyncio.CancelledError
        if (undo := self.ctx._execution.undo) and not undo.missing_below(""):
            return  # The task that has passed the last step to undo stands still.
        self.seen.append(entry := (number, *what))
        if index < len(self.settled) and self.settled[index] != entry:
            trial.problems.append(f"attempt {self.ctx.attempt} saw {self.seen}, and an earlier one {self.settled}")
        if (place := (number, sum(each[0] == number for each in self.seen[-4:]))) not in trial.passed:
            trial.passed.add(place)
            if len(trial.passed) == trial.cancel_at:
                trial.cancel()
            if undo:  # An undo records nothing while it replays, and a node gives up after five such executions.
                trial.undo_crashes += 1
                if trial.undo_crashes <= 2:
                    self.crash_after(0)
            elif trial.crashes_always or number == "end":
                self.crash_after(0)
            elif trial.chance.random() < 0.1:
                self.crash_after(trial.delay())
        elif number == "end" and not undo and not trial.is_last_replay:
            trial.is_last_replay = True
            self.crash_after(0)

    def crash_after(self, seconds):
        def crash():
            self.ctx._execution.send_note([])  # A node gives up after five executions that record nothing.
            self.ctx._execution.stop()

        contextvars.Context().run(asyncio.get_running_loop().call_later, seconds, crash)

    async def step(self, number, work, name="work", undo=None, **options):
        known, trial = len(self.seen), self.trial
        self.note_task()

        async def body(_):
            if number in trial.recorded:
                trial.problems.append(f"step {number} was executed after its result had been seen")
            self.settled += self.seen[len(self.settled) : known]
            return await work()

        steps = self.ctx.with_options(undo=undo) if undo else self.ctx
        value = await steps.step(name, body, repr(self.seen), **options)
        trial.recorded.add(number)
        self.begun.add(asyncio.current_task())
        return value

    async def work(self):
        await asyncio.sleep(self.trial.delay())
        return self.trial.chance.randrange(1000)

    async def block(self, block):
        self.note_task()
        for kind, number, choice, blocks in block:
            try:
                self.see(number, await getattr(self, f"do_{kind}")(number, choice, *blocks))
            except asyncio.CancelledError:
                self.see(number, "canceled")
                raise
            except Exception as error:
                if self.ctx._execution.undo and getattr(error, "code", None) == "child_canceled":
                    await asyncio.Future()  # The run's cancel has reached the child.
                if not isinstance(error, ValueError | asyncio.TimeoutError) and not hasattr(error, "exceptions"):
                    self.trial.problems.append(f"{number} raised {error!r}")
                self.see(number, repr(error))
                if choice % 2:
                    raise ValueError(number) from None
        return block[0][1]

    def limit(self, number, seconds, factors=(1, 1, 0.01, UNREACHABLE)):
        if self.trial.is_last_replay:
            return seconds * UNREACHABLE
        return seconds * random.Random(f"{self.trial.seed} {self.ctx.attempt} {number}").choice(factors)

    def tasks(self, blocks):
        return [asyncio.create_task(self.block(each)) for each in blocks]

    async def do_step(self, number, _):
        return await self.step(number, self.work)

    async def do_fail(self, number, _):
        async def fail():
            raise ValueError(await self.work())

        return await self.step(number, fail)

    async def do_leak(self, number, _):
        async def leak():
            await self.work()
            (reply := asyncio.Future()).cancel()
            await reply

        with contextlib.suppress(RuntimeError):
            await self.step(number, leak)

    async def do_book(self, number, _):
        async def book():
            self.trial.booked.add(number)
            await self.work()
            return number

        if not self.is_nested:
            return await self.step(number, book, f"book{number}", undo=self.trial.undone.add)

    async def do_once(self, number, _):
        async def charge():
            if number in self.trial.charged:
                self.trial.problems.append(f"the once step {number} was executed again")
            self.trial.charged.add(number)
            return await self.work()

        with contextlib.suppress(OutcomeUnknown):
            return await self.step(number, charge, "charge", once=True)

    async def do_thread(self, number, _):
        return await self.step(number, lambda: asyncio.to_thread(time.sleep, self.trial.delay()))

    async def do_stubborn(self, number, choice):
        async def work():
            try:
                return await asyncio.sleep(0.03)
            except asyncio.CancelledError:
                await self.work()
                if choice < 3:
                    raise
                return "ignored the cancel"

        return await self.step(number, work)

    async def do_child(self, *_):
        return await self.ctx.call("words", 1)

    async def do_sleep(self, _, choice):
        return await self.ctx.sleep(choice * 0.004)

    async def do_random(self, *_):
        return await self.ctx.random()

    async def do_stream(self, number, choice):
        text = ""
        async for chunk in self.ctx.stream("words", 3):
            self.see(number, chunk)
            text += chunk
            if len(text) > choice * 2:
                return text
        assert text == "0 1 2 ", text

    async def do_signals(self, number, _):
        async def loser():
            while True:
                self.see(number, await self.ctx.receive(f"s{number}"))

        await self.ctx.race([loser, lambda: self.step(number, self.work)])
        values = [await self.ctx.receive(f"s{number}") for _ in range(2)]
        assert values == [0, 1], values

    async def do_yield(self, _, choice):
        for _ in range(choice):
            await asyncio.sleep(0)

    async def do_poll(self, number, choice):
        task = asyncio.create_task(self.step(number, self.work))
        for count in range(3):
            if (await self.passed_on(asyncio.wait([task], timeout=self.limit(number, 0.003)), choice))[0]:
                break
            self.see(number, count)
        return await task

    async def do_gather(self, _, choice, *blocks):
        return repr(await asyncio.gather(*map(self.block, blocks), return_exceptions=choice < 2))

    async def do_wait(self, number, choice, *blocks):
        self.waited.update(pending := self.tasks(blocks))
        for task in pending if self.is_nested else ():
            task.add_done_callback(self.note_waited_end, context=contextvars.Context())
        when = (asyncio.FIRST_COMPLETED, asyncio.FIRST_EXCEPTION, asyncio.ALL_COMPLETED)[choice % 3]
        while pending:
            done, pending = await asyncio.wait(pending, return_when=when)
            self.see(number, [repr(task.exception() or task.result()) for task in done])

    async def do_task_set(self, number, _, *blocks):
        return [await task for task in set(self.tasks(blocks))]

    async def do_as_completed(self, number, choice, *blocks):
        timeout = None if choice else self.limit(number, 0.01)
        for each in asyncio.as_completed([self.block(each) for each in blocks], timeout=timeout):
            self.see(number, await each)

    async def do_pool(self, number, _, *blocks):
        queue = asyncio.Queue()
        for operation in itertools.chain(*blocks):
            queue.put_nowait(operation)

        async def clerk(name):
            while not queue.empty():
                self.see(number, name, await self.block([queue.get_nowait()]))

        await asyncio.gather(clerk("a"), clerk("b"))

    async def do_race(self, _, __, *blocks):
        return await self.ctx.race(map(self.block, blocks))

    async def do_sequence(self, _, __, *blocks):
        return await self.ctx.sequence(map(self.block, blocks))

    async def do_cancel(self, _, choice, first, *blocks):
        tasks = self.tasks(blocks)
        await self.block(first)
        canceled = [task.cancel() for task in tasks]
        return repr(await asyncio.gather(*tasks, return_exceptions=True)) if choice < 3 else canceled

    async def do_task_group(self, _, __, *blocks):
        async with asyncio.TaskGroup() as group:
            for each in blocks:
                group.create_task(self.block(each))

    async def do_anyio_group(self, number, choice, *blocks):
        import anyio

        async with anyio.create_task_group() as group:
            for each in blocks:
                group.start_soon(self.block, each)
            if choice < 3:
                for each in range(3):  # These have no step whose cancel would get a position.
                    group.start_soon(self.block, [("idle", f"{number}.{each}", 0, [])])
                await self.step(number, self.work)
                group.cancel_scope.cancel()

    async def do_idle(self, *_):
        await asyncio.Future()

    async def do_anyio_limit(self, number, choice, block):
        import anyio

        limit = (anyio.fail_after, anyio.move_on_after)[choice % 2]
        with contextlib.suppress(TimeoutError):
            is_late = True
            while is_late:  # A busy machine may use up the time before the block begins. anyio then sets no timer.
                with limit(self.limit(number, 0.05 + choice / 50, (1, 1, 0.1, UNREACHABLE))) as scope:
                    if not (is_late := scope.cancel_called):
                        return await self.block(block), choice < 4 and await self.ctx.sleep(0.1)
        return "timed out"

    async def passed_on(self, coroutine, choice):
        """Awaits it here, as a task of its own, or in the SDK."""
        if choice % 3 == 2:
            return (await self.ctx.sequence([coroutine]))[0]
        return await (asyncio.create_task(coroutine) if choice % 3 else coroutine)

    async def do_wait_for(self, number, choice, block):
        return await self.passed_on(asyncio.wait_for(self.block(block), self.limit(number, 0.002 * 2**choice)), number)

    async def do_timeout(self, number, choice, block):
        if sys.version_info < (3, 11, 3) and asyncio.current_task().cancelling():
            # After a failed TaskGroup, these versions raise CancelledError for a timeout (CPython's issue 102780).
            return await asyncio.create_task(self.do_timeout(number, choice, block))
        async with asyncio.timeout(self.limit(number, 0.02 * (1 + choice))):
            return await self.block(block)

    async def do_lock(self, _, __, block):
        is_nested = any(kind == "lock" for kind, *_ in operations(block))
        async with contextlib.nullcontext() if is_nested else self.lock:
            return await self.block(block)

    async def do_nested(self, number, choice, block):
        async def work():
            earlier = [each for each in self.trial.nested if each.name == number]
            self.trial.nested.append(inner := Execution(self.trial, self.ctx, number))
            try:
                if choice != LOOSE:
                    return await inner.block(block)
                if earlier and earlier[-1].begun and self.trial.chance.random() < 0.5:
                    self.fail_early(earlier)
                return await inner.do_wait(number, 0, [*block, ("step", f"{number}.last", 0, [])])
            finally:
                inner.unfinished.discard(asyncio.current_task())
                if not self.ctx._execution.is_stopped:
                    inner.ended_step = current_step.get().key

        return await self.step(number, work)

    def fail_early(self, earlier):
        """A step that a crash has interrupted fails before it has created its tasks again."""
        key = current_step.get().key
        for each in self.trial.nested:
            if each.key and f"{each.key}/".startswith(f"{key}/"):
                each.ended_step = key
        if all(each.waited for each in earlier) and earlier[-1].waited & earlier[-1].begun:
            self.trial.dropped.append(key)
        raise ValueError(key)


def mesh_of(trials, on_execution):
    mesh = Mesh()

    @mesh.agent
    async def words(count: int) -> AsyncIterator[str]:
        for number in range(count):
            yield f"{number} "
            await asyncio.sleep(0.004)

    @mesh.agent
    async def program(name: str, ctx: Context) -> None:
        on_execution(trials[name])
        execution = Execution(trials[name], ctx)
        with contextlib.suppress(ValueError):
            await execution.block(execution.trial.program)
        execution.see("end", await execution.step("end", execution.work))
        await ctx.now()

    return mesh
