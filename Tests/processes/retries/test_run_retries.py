"""A retry repeats no effect and loses no signal, also together with children, races, undo, sessions and other code."""

import unittest

from engine_support import EngineCase
from support import wait_until

AGENTS = """
async def effect(ctx: Context, name: str) -> None:
    await note(f"{name}.{ctx.idempotency_key}")

async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

@mesh.agent
async def listening(text: str, ctx: Context) -> list[str]:
    await ctx.receive("go")
    return [await ctx.race([ctx.receive("a"), ctx.receive("b")]) for _ in range(2)]

@mesh.agent
async def buying(text: str, ctx: Context) -> None:
    async def pay() -> None:
        await effect(ctx, "pay")
        await until("bank")

    await ctx.with_options(undo=lambda _: None).step("reserve", effect, ctx, "reserve")
    await ctx.step("pay", pay)

@mesh.agent
async def slow(text: str, ctx: Context) -> None:
    await ctx.step("begin", note, "slow.begin")
    await ctx.sleep(600)

@mesh.agent
async def racing(text: str, ctx: Context) -> str:
    await ctx.race([("slow", text), ctx.receive("win")])
    await ctx.step("report", need, "reports")
    return "done"

@mesh.agent
async def counting(total: int, ctx: Context) -> int:
    if (amount := await ctx.receive("add", int)) == 0:
        return total
    await ctx.continue_as_new(total + amount)

@mesh.agent
async def failing(text: str, ctx: Context) -> None:
    await ctx.step("call", need, "never")

@mesh.agent
async def scoring(model: str, ctx: Context) -> int:
    await ctx.step("before", note, "scoring.before")
    return await ctx.chat(model, "How many?", returns=int)

@mesh.agent
async def forgiving(text: str, ctx: Context) -> str:
    try:
        await ctx.call("failing", text)
    except Exception:
        return "handled"
"""
CHANGING = """
@mesh.agent(version="1")
async def chat(text: str, ctx: Context) -> None:
    await ctx.step("prepare", lambda prompt: None, PROMPT)
    if text == "first":
        await ctx.receive("go")
    await ctx.step("reply", note, f"chat.{text}")
"""
NESTING = """
@mesh.agent
async def nesting(text: str, ctx: Context) -> None:
    async def outer() -> None:
        await ctx.step("inner", lambda prompt: None, PROMPT)
        await note("nesting.inside")
        await until("nesting")

    await ctx.step("outer", outer)
"""
# The first worker dies so soon that the journal seldom has the start of `outer`.
SUDDEN = """
@mesh.agent
async def sudden(text: str, ctx: Context) -> str:
    async def outer() -> str:
        await ctx.step("inner", note, f"sudden.{text}")
        if text == FATAL:
            os.kill(os.getpid(), signal.SIGKILL)
        return "done"

    return await ctx.step("outer", outer)
"""
# With the wrong `Price`, the run stalls between the requests of `early` and `late`, and `busy` outlasts their timeouts.
SIBLINGS = """
def price() -> Price:
    return "free"

@mesh.agent
async def siblings(text: str, ctx: Context) -> list[str]:
    is_wrong = Price is int
    has_begun, has_asked, has_taxed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def buy() -> str:
        if ctx.attempt == 1:
            await has_begun.wait()
        elif is_wrong:
            await has_asked.wait()
        amount = await ctx.step("price", price)
        await ctx.step("tax", int)
        has_taxed.set()
        return amount

    async def busy() -> str:
        await ctx.step("inner", int)
        has_begun.set()
        await (asyncio.sleep(3) if is_wrong else until("never"))
        return "busy"

    async def early() -> str:
        has_asked.set()
        if ctx.attempt == 1:
            await has_taxed.wait()
        return await inner("early", None)

    async def late() -> str:
        await (asyncio.sleep(1) if ctx.attempt > 1 else has_taxed.wait())
        return await inner("late", 0.1 if is_wrong else None)

    async def inner(name: str, timeout: float | None) -> str:
        await asyncio.wait_for(ctx.step("inner", note, f"inner.{name}"), timeout)
        await note(f"siblings.{name}")
        await until("siblings")
        return name

    limited = ctx.with_options(timeout=2 if is_wrong else 600)
    return await asyncio.gather(buy(), ctx.step("busy", busy), limited.step("early", early), ctx.step("late", late))
"""
# With another `ITEM`, the node stalls the run at `price`, and the recorded outcome of `tax` lies behind that.
BEHIND = """
@mesh.agent
async def behind(text: str, ctx: Context) -> list[str]:
    has_priced, has_asked = asyncio.Event(), asyncio.Event()

    async def buy() -> str:
        await has_asked.wait()
        item = await ctx.step("price", str, ITEM)
        has_priced.set()
        return item

    async def pay() -> str:
        await ctx.step("open", int)
        has_asked.set()
        if ctx.attempt == 1:
            await has_priced.wait()
        await ctx.step("tax", note, f"{NAME}.tax")
        await note(f"{NAME}.pay")
        await until(NAME)
        return "paid"

    async def busy() -> str:
        await (asyncio.sleep(3) if ITEM == "pen" else until(NAME))
        return "busy"

    return await asyncio.gather(buy(), ctx.with_options(timeout=LIMIT).step("pay", pay), ctx.step("busy", busy))
"""


class Retries(EngineCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def signal(self, run, name, value=None):
        self.request("POST", f"/v1/runs/{run}/signals/{name}", {"input": value}, status=202)

    def retry(self, run, **body):
        return self.request("POST", f"/v1/runs/{run}/retry", body, status=202)["id"]

    def test_a_signal_that_loses_a_race_stays_for_the_next_wait(self):
        run = self.start("listening")
        self.signal(run, "a", "A")
        self.signal(run, "b", "B")
        wait_until("it names them", lambda: "go (it has signals for a, b)" in self.view(run)["waiting_for"])
        self.signal(run, "go")
        self.assertEqual(sorted(self.wait_run(run)["output"]), ["A", "B"])

    def test_only_a_step_that_was_undone_gets_a_new_idempotency_key(self):
        run = self.start("buying")
        wait_until("it pays", lambda: self.notes("pay"))
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.open("bank")
        self.wait_run(self.retry(run))
        self.assertEqual([len(self.notes(name)) for name in ("reserve", "pay")], [2, 2])
        self.assertEqual([len(set(self.notes(name))) for name in ("reserve", "pay")], [2, 1])

    def test_a_model_whose_answer_has_failed_the_run_is_asked_again(self):
        plan = {"pattern": "plan_and_execute", "max_repairs": 1}
        for name, spec, wrong, right, code in [
            ("schema", {"output_schema": {"type": "integer"}}, "many", "7", "invalid_output"),
            ("plan", {"orchestration": plan}, "{", "7", "invalid_plan"),
            ("python", {}, "many", "7", "invalid_output"),
        ]:
            with self.subTest(name):
                answer = [wrong]
                model = self.model(lambda _, answer=answer: list(answer))
                agent = self.agent(model, **spec)
                run = self.ask("scoring", agent, "failed") if name == "python" else self.ask(agent, status="failed")
                self.assertEqual(run["error"]["code"], code)
                calls = len(model.requests)
                failed = self.wait_run(self.retry(run["id"]), "failed")
                self.assertEqual(len(model.requests), calls + 1)
                answer[0] = right
                self.assertEqual(str(self.wait_run(self.retry(failed["id"]))["output"]), right)
        self.assertEqual(self.notes("scoring"), ["scoring.before"])

    def test_a_race_that_was_decided_is_not_run_again(self):
        run = self.start("racing")
        wait_until("the child sleeps", lambda: "sleep" in str(self.get("/v1/runs?agent=slow")["runs"]))
        self.signal(run, "win")
        self.wait_run(run, "failed")
        self.open("reports")
        self.assertEqual(self.wait_run(self.retry(run))["output"], "done")
        self.assertEqual(len(self.get("/v1/runs?agent=slow")["runs"]), 1)

    def test_the_first_id_outlasts_a_cleanup_and_an_invalid_signal(self):
        run = self.start("counting", 0)
        self.signal(run, "add", 3)
        second = self.wait_run(run)["continued_as"]
        self.assertEqual(self.request("POST", "/v1/runs/delete?agent=counting")["count"], 0)
        self.signal(run, "add", "three")
        self.wait_run(second, "failed")
        retry = self.retry(run)
        self.signal(run, "add", 0)
        self.assertEqual(self.wait_run(retry)["output"], 3)

    def test_a_bulk_retry_leaves_a_child_whose_parent_has_handled_its_failure(self):
        self.assertEqual(self.ask("forgiving")["output"], "handled")
        self.assertEqual(self.request("POST", "/v1/runs/retry?agent=failing")["count"], 0)

    def test_a_stalled_run_keeps_its_place_in_its_session_and_finds_code_that_is_attached(self):
        old = self.worker(f"PROMPT = 'old'\n{CHANGING}")
        first, second = (self.start("chat", text, session="ann") for text in ("first", "second"))
        other = self.start("chat", "first")
        wait_until("they wait", lambda: all("signal" in self.view(run)["waiting_for"] for run in (first, other)))
        self.end(old)
        self.worker(f"PROMPT = 'new'\n{CHANGING}")
        self.signal(first, "go")
        wait_until("it has stalled", lambda: "runs retry" in self.view(first)["waiting_for"])
        self.assertEqual(self.request("POST", "/v1/runs/retry?agent=chat")["count"], 0)
        self.retry(first, accept_changes=True)
        self.wait_run(second)
        self.assertEqual(self.notes("chat"), ["chat.first", "chat.second"])

        # The version is the same, and the source is neither of the two.
        self.worker(f"PROMPT = 'old'  # restored\n{CHANGING}")
        self.signal(other, "go")
        self.wait_run(other)

    def test_a_change_inside_an_interrupted_step_stalls_the_run(self):
        old = self.worker(f"PROMPT = 'old'\n{NESTING}")
        run = self.start("nesting")
        self.wait_note("nesting.inside")
        self.end(old)
        self.worker(f"PROMPT = 'new'\n{NESTING}")
        stall = wait_until("it has stalled", lambda: self.view(run)["stalled"])
        self.assertEqual(stall["step"], "outer#0/inner#0")
        self.open("nesting")
        self.wait_run(self.retry(run))

    def test_changed_code_resumes_a_step_whose_start_was_not_recorded(self):
        old = self.worker(f"FATAL = 'last'\n{SUDDEN}")
        self.wait_run(self.start("sudden", "first"))  # A worker's first run is slow.
        run = self.start("sudden", "last")
        wait_until("the worker has died", lambda: old.process.poll() is not None)
        self.worker(f"FATAL = None\n{SUDDEN}")
        wait_until("it has ended or stalled", lambda: (view := self.view(run))["stalled"] or view["output"])
        self.assertIsNone(self.view(run)["stalled"])
        self.assertEqual(self.notes("sudden"), ["sudden.first", "sudden.last"])

    def test_steps_that_a_stall_holds_up_neither_time_out_nor_keep_the_run_from_stalling(self):
        old = self.worker(f"Price = str\n{SIBLINGS}")
        run = self.start("siblings")
        self.wait_note("siblings.early")
        self.wait_note("siblings.late")
        self.end(old)
        wrong = self.worker(f"Price = int\n{SIBLINGS}")
        stall = wait_until("it has stalled", lambda: self.view(run)["stalled"])
        self.assertEqual(stall["step"], "0/price#0")
        self.assertIn("the result of the step '0/price#0'", stall["reason"])
        ended = {step["key"] for step in self.view(run)["steps"] if step["ended"]}
        self.assertEqual(ended & {"busy#0", "early#0", "late#0"}, {"busy#0"})

        self.end(wrong)
        self.open("siblings")
        self.worker(f"Price = str\n{SIBLINGS}")
        self.assertEqual(self.wait_run(run)["output"], ["free", "busy", "early", "late"])
        self.assertEqual(sorted(self.notes("inner")), ["inner.early", "inner.late"])

    def stall_before_an_inner_step(self, name, timeout):
        right = f"NAME, ITEM, LIMIT = {name!r}, 'book', 600\n{BEHIND}"
        old = self.worker(right)
        run = self.start("behind")
        self.wait_note(f"{name}.pay")
        self.end(old)
        wrong = self.worker(f"NAME, ITEM, LIMIT = {name!r}, 'pen', {timeout}\n{BEHIND}")
        stall = wait_until("it has stalled", lambda: self.view(run)["stalled"])
        self.assertEqual(stall["step"], "0/price#0")
        self.assertNotIn("pay#0", {step["key"] for step in self.view(run)["steps"] if step["ended"]})

        self.end(wrong)
        self.open(name)
        fixed = self.worker(right)
        self.assertEqual(self.wait_run(run)["output"], ["book", "paid", "busy"])
        self.end(fixed)
        self.assertEqual(self.notes(name).count(f"{name}.tax"), 1)

    def test_the_node_does_not_wait_for_a_step_whose_inner_outcome_lies_behind_its_stall(self):
        self.stall_before_an_inner_step("waiting", 600)

    def test_such_a_step_records_no_timeout(self):
        self.stall_before_an_inner_step("limited", 1)


if __name__ == "__main__":
    unittest.main()
