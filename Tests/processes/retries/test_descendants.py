"""An undo and an approval count wherever they happened: inside a step, in a descendant or before a continuation."""

import json
import unittest

from api_support import send
from fixture_workers import start_typescript
from retry_support import EXECUTE, RetryCase
from scripted import Call
from support import ROOT
from typescript_support import needs_typescript

# isort: split
import agent_client

# A tag names a run's notes, and the gate without which it cannot ship.
AGENTS = """
async def effect(ctx: Context, tag: str, name: str) -> str:
    await note(f"{tag}.{name}.{ctx.idempotency_key}")
    return ctx.idempotency_key

async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

async def pay(ctx: Context, tag: str, number: object = "") -> str:
    undoable = ctx.with_options(undo=lambda _: effect(ctx, tag, f"refund{number}"))
    return await undoable.step("pay", effect, ctx, tag, f"pay{number}", once=True)

@mesh.agent
async def payment(job: dict, ctx: Context) -> str:
    receipt = await pay(ctx, job["tag"])
    await ctx.step("thank", str, "you")
    return receipt

@mesh.agent(max_concurrency=1)
async def instalments(job: dict, ctx: Context) -> None:
    tag, number = job["tag"], job.get("number", 1)
    if number in job.get("pays", [1, 2, 3]):
        await pay(ctx, tag, number)
    if number == job.get("mails"):
        await ctx.step("mail", effect, ctx, tag, "mail", once=True)
    if number < 3:
        await ctx.continue_as_new({**job, "number": number + 1})
    if job.get("ends") == "failing":
        await ctx.step("close", need, tag)
    if job.get("ends") == "waiting":
        await ctx.ask("Close?")

async def inside(job: dict, ctx: Context, steps: list[str]) -> object:
    "Calls the next agent inside one step for each word."
    if not steps:
        agent, *rest = job["agents"]
        return await ctx.call(agent, {**job, "agents": rest}, session=job.get("session"))

    async def checkout(tag: str) -> object:
        if steps[0] == "mailing":
            await ctx.step("mail", effect, ctx, tag, "mail", once=True)
        receipt = await inside(job, ctx, steps[1:])
        if steps[0] == "failing":
            raise ValueError("no receipt")
        return receipt

    try:
        return await ctx.step("checkout", checkout, job["tag"], once=steps[0] == "once")
    except ValueError:
        return await ctx.step("shrug", str, "none")

@mesh.agent
async def shop(job: dict, ctx: Context) -> object:
    return await inside(job, ctx, job.get("shop", []))

@mesh.agent
async def till(tag: str, ctx: Context) -> object:
    return await inside({"tag": tag, "agents": ["instalments"]}, ctx, ["plain"])

@mesh.agent(undo_on_failure=True)
async def order(job: dict, ctx: Context) -> None:
    await inside(job, ctx, job.get("order", []))
    await ctx.step("check", need, job["tag"])
    await ctx.step("ship", effect, ctx, job["tag"], "ship")

@mesh.agent
async def signoff(job: dict, ctx: Context) -> None:
    if job.get("continues"):
        await ctx.continue_as_new({**job, "continues": False})
    if not await ctx.ask_human("Pay?", bool, approvers=["cfo"]):
        raise RuntimeError("rejected")

@mesh.agent
async def review(job: dict, ctx: Context) -> None:
    if "answer" not in job:
        answer = await ctx.ask_human("Pay?", bool, approvers=["cfo"])
        await ctx.continue_as_new({**job, "answer": answer})
    if not job["answer"]:
        raise RuntimeError("rejected")
    await ctx.step("close", need, job["tag"])

@mesh.agent
async def asking(job: dict, ctx: Context) -> None:
    async def sign() -> None:
        if not await ctx.ask_human("Pay?", bool, approvers=["cfo"]):
            raise RuntimeError("rejected")

    await ctx.step("sign", sign)

@mesh.agent
async def broken(job: dict, ctx: Context) -> None:
    await ctx.step("close", need, job["tag"])

@mesh.agent
async def invoice(job: dict, ctx: Context) -> None:
    if job.get("signed"):
        await ctx.call(signoff, job)
    await inside(job, ctx, job.get("invoice", []))
    await pay(ctx, job["tag"])
"""
PAID, REFUNDED = ["pay1", "pay2", "pay3"], ["refund3", "refund2", "refund1"]


class DescendantCase(RetryCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def books(self, tag):
        return [note.split(".")[1] for note in self.notes(tag)]

    def child(self, run):
        return next(step["child"] for step in self.view(run["id"])["steps"] if step["child"])

    def asked(self, run):
        self.node.wait_until(f"run {run} asks", lambda: self.view(run)["questions"])
        return run


class UndoneDescendants(DescendantCase):
    def failed(self, tag, *agents, root="order", **job):
        """A run that has failed, and whose cause is gone."""
        run = self.wait_run(self.start(root, {"tag": tag, "agents": agents, **job}), "failed")
        self.assertNotEqual(run["error"]["code"], "undo_failed", run)
        self.open(tag)
        return run

    def check_ships(self, run, tag, books, body=None):
        """The bank would drop a payment that has the idempotency key of a refunded one."""
        self.wait_run(self.retry(run, body)["id"])
        self.assertEqual(self.books(tag), [*books, "ship"])
        payments = [note for note in self.notes(tag) if ".pay" in note]
        self.assertEqual(len(set(payments)), len(payments))

    def test_a_step_executes_again_if_a_child_inside_it_was_undone(self):
        cases = {
            "step": (["payment"], {"order": ["plain"]}),
            "nested": (["payment"], {"order": ["plain", "plain"]}),
            "caught": (["payment"], {"order": ["failing"]}),
            "grandchild": (["shop", "payment"], {"order": ["plain"], "shop": ["plain"]}),
            "caught-below": (["shop", "payment"], {"shop": ["failing"]}),
        }
        for tag, (agents, job) in cases.items():
            with self.subTest(tag):
                self.check_ships(self.failed(tag, *agents, **job), tag, ["pay", "refund", "pay"])

    def test_the_other_effects_inside_such_a_step_are_not_repeated(self):
        run = self.failed("mailing", "payment", order=["mailing"])
        repeats = self.get(f"/v1/runs/{run['id']}/retry")["repeats"]
        self.assertLessEqual({"checkout#0", "checkout#0/payment#0/pay#0"}, set(repeats))
        self.check_ships(run, "mailing", ["mail", "pay", "refund", "pay"])

    def test_each_retry_pays_again_and_so_does_a_fork(self):
        run = self.wait_run(self.start("order", {"tag": "again", "agents": ["payment"], "order": ["plain"]}), "failed")
        run = self.wait_run(self.retry(run)["id"], "failed")
        self.open("again")
        self.check_ships(run, "again", ["pay", "refund", "pay", "refund", "pay"], {"from": "check"})

    def test_a_model_calls_its_undone_child_again(self):
        model = self.model(lambda request: ["paid"] if request.contents("tool") else [Call("till", {"query": "model"})])
        clerk = self.agent(model, "clerk", tools=[{"name": "till", "type": "agent", "agent": "till"}])
        self.check_ships(self.failed("model", clerk, order=["plain"]), "model", PAID + REFUNDED + PAID)

    @needs_typescript
    def test_a_typescript_step_executes_again(self):
        start_typescript(self.mesh, self.node, "", None, str(ROOT / "Tests/processes/retries/descendant_agents.ts"))
        run = self.failed("script", root="script_order")
        self.check_ships(run, "script", ["pay", "refund", "pay"])

    def test_a_once_step_around_an_undone_child_waits_for_a_person(self):
        run = self.failed("settled", "payment", order=["once"])
        [doubt] = self.get(f"/v1/runs/{run['id']}/retry")["unsettled"]
        self.assertRegex(f"{doubt['step']}: {doubt['reason']}", "^checkout#0: a step inside it was undone")
        self.check_ships(run, "settled", ["pay", "refund", "pay"], {"settle": {"checkout#0": EXECUTE}})
        for tag, agents, job, step in (
            ("once", ["payment"], {"order": ["once"]}, "checkout#0"),
            ("once-below", ["shop", "payment"], {"shop": ["once"]}, "shop#0/checkout#0"),
        ):
            with self.subTest(tag):
                run = self.wait_run(self.retry(self.failed(tag, *agents, **job))["id"], "failed")
                self.assertIn("a step inside it was undone", run["error"]["message"])
                self.assertEqual(self.books(tag), ["pay", "refund"])
                self.check_ships(run, tag, ["pay", "refund", "pay"], {"settle": {step: EXECUTE}})

    def test_a_fork_of_an_undone_child_pays_again(self):
        shop = self.child(self.failed("forked", "shop", "payment"))
        self.wait_run(self.retry({"id": self.child({"id": shop})}, {"from": "thank"})["id"])
        self.assertEqual(self.books("forked"), ["pay", "refund", "pay"])

    def test_all_runs_of_a_continued_child_are_undone_and_then_repeated(self):
        cases = {
            "chain": (["instalments"], {}),
            "session": (["instalments"], {"session": "s"}),
            "failing": (["instalments"], {"ends": "failing"}),
            "deep": (["shop", "instalments"], {"shop": ["plain"]}),
        }
        for tag, (agents, job) in cases.items():
            with self.subTest(tag):
                self.check_ships(self.failed(tag, *agents, **job), tag, PAID + REFUNDED + PAID)

    def test_runs_without_a_step_to_undo_hide_no_earlier_run(self):
        self.check_ships(self.failed("first", "instalments", pays=[1]), "first", ["pay1", "refund1", "pay1"])
        self.check_ships(self.failed("none", "instalments", pays=[], mails=2), "none", ["mail"])

    def test_a_continued_child_with_an_effect_that_stays_waits_for_a_person(self):
        for tag, job in ("stays", {}), ("stays-failing", {"ends": "failing"}):
            with self.subTest(tag):
                run = self.failed(tag, "instalments", mails=3, **job)
                run = self.stalled_at(self.retry(run)["id"], "instalments#0")
                books = [*PAID, "mail", *REFUNDED]
                self.assertEqual(self.books(tag), books)
                self.check_ships(run, tag, [*books, *PAID, "mail"], {"settle": {"instalments#0": EXECUTE}})

    def test_a_child_that_has_undone_its_earlier_runs_is_not_retried_alone(self):
        child = self.child(self.failed("alone", "instalments", ends="failing"))
        error = self.request("POST", f"/v1/runs/{child}/retry", {}, status=409)["error"]
        self.assertIn("has undone the runs that it continues", error["message"])

    def test_a_cancel_undoes_the_earlier_runs_of_an_open_child(self):
        run = self.asked(self.start("order", {"tag": "cancel", "agents": ["instalments"], "ends": "waiting"}))
        self.cancel(run)
        self.assertEqual((self.wait_run(run, "canceled")["error"], self.books("cancel")), (None, PAID + REFUNDED))

    def test_a_run_without_such_a_parent_names_the_runs_that_it_does_not_undo(self):
        run = self.asked(self.start("shop", {"tag": "own", "agents": ["instalments"], "ends": "waiting"}))
        last = self.view(self.view(run)["question"]["run"])
        self.cancel(run)
        [warning] = self.wait_run(last["id"], "canceled")["warnings"]
        self.assertIn(f"run {last['continued_from']} and those before it were not undone", warning["message"])
        self.assertEqual(self.books("own"), [*PAID, "refund3"])


class ApprovingDescendants(DescendantCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cfo, cls.ops = (
            send(cls.node, "POST", "/v1/apikeys", {"name": name, "role": "admin"})[1]["key"] for name in ("cfo", "ops")
        )

    def answered(self, tag, *agents, answer=False, root="invoice", **job):
        """A run that has failed after the answer, or that was canceled in its place."""
        run = self.asked(self.start(root, {"tag": tag, "agents": agents, **job}))
        if answer is None:
            self.cancel(run)
        else:
            self.assertLess(send(self.node, "POST", f"/v1/runs/{run}/resume", {"input": answer}, key=self.cfo)[0], 300)
        return self.wait_run(run, "canceled" if answer is None else "failed")

    def retry_as(self, key, run, body, status):
        got, answer = send(self.node, "POST", f"/v1/runs/{run['id']}/retry", body, key=key)
        self.assertEqual(got, status, answer)
        return answer

    def check_only_cfo_settles(self, run, step, tag):
        body = {"settle": {step: {"result": None}}}
        self.assertIn("ops may not settle", self.retry_as(self.ops, run, body, 403)["error"]["message"])
        self.assertEqual(self.books(tag), [])
        self.wait_run(self.retry_as(self.cfo, run, body, 202)["id"])
        self.assertEqual(self.books(tag), ["pay"])

    def test_only_an_approver_settles_a_step_above_its_question(self):
        cases = {
            "child": (["signoff"], {}, "signoff#0"),
            "unanswered": (["signoff"], {"answer": None}, "signoff#0"),
            "step": (["signoff"], {"invoice": ["plain"]}, "checkout#0"),
            "grandchild": (["shop", "signoff"], {}, "shop#0"),
            "middle": (["shop", "signoff"], {}, "shop#0/signoff#0"),
            "inner": (["asking"], {}, "asking#0/sign#0"),
            "later-run": (["signoff"], {"continues": True}, "signoff#0"),
            "earlier-run": (["review"], {}, "review#0"),
        }
        for tag, (agents, job, step) in cases.items():
            with self.subTest(tag):
                self.check_only_cfo_settles(self.answered(tag, *agents, **job), step, tag)

    def test_a_retry_or_a_deletion_hides_no_rejection(self):
        for tag, agents in ("retried", ["signoff"]), ("deleted", ["signoff"]), ("retried-below", ["shop", "review"]):
            with self.subTest(tag):
                run = self.wait_run(self.retry(self.answered(tag, *agents))["id"], "failed")
                if tag == "deleted":
                    self.succeed(self.node.command("runs", "delete", self.child(run)))
                self.check_only_cfo_settles(run, f"{agents[0]}#0", tag)

    def test_a_flow_is_not_settled_past_the_approval_of_its_child(self):
        flows = {"sign": [{"approval": "Pay?", "approvers": ["cfo"]}], "bill": [{"flow": "sign"}, "payment"]}
        for name, flow in flows.items():
            document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": flow}}
            agent_client.apply(self.nodes, name, json.dumps(document))
        run = self.answered("flow", root="bill")
        self.retry_as(self.ops, run, {"settle": {run["steps"][0]["key"]: {"result": {"tag": "flow"}}}}, 403)

    def test_an_admin_settles_a_child_that_has_asked_nothing(self):
        run = self.answered("other", "broken", answer=True, signed=True)
        self.wait_run(self.retry_as(self.ops, run, {"settle": {"broken#0": {"result": None}}}, 202)["id"])

    def test_a_fork_does_not_reuse_the_approval_of_a_resumed_child(self):
        run = self.answered("resumed", "review", answer=True)
        self.open("resumed")
        run = self.wait_run(self.retry(run)["id"])
        self.retry_as(self.ops, run, {"from": "pay"}, 403)
        self.retry_as(self.cfo, run, {"from": "pay"}, 202)


if __name__ == "__main__":
    unittest.main()
