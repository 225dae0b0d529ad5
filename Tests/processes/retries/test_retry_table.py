"""A retry that takes another path pays each order once, or stops before the payment until a person has settled it."""

import json
import unittest

from agent_support import webhook_tool
from api_support import document, send
from engine_support import EngineCase
from fixture_workers import start_typescript
from scripted import Call, Status
from support import ROOT
from typescript_support import needs_typescript

# isort: split
from agent_client import apply

ORDERS, EXECUTE, ASYNC = list("ABCD"), {"execute": True}, {"Prefer": "respond-async"}
# A run's tag names its notes, and the gate without which the check of order B fails.
AGENTS = """
import http.client, time
from meshnode import Mesh

mesh = Mesh()

async def check(tag: str, order: str) -> None:
    if order == "B" and not os.path.exists(tag):
        raise ConnectionError("the check of B is down")

async def pay(tag: str, order: str, *reference: str) -> str:
    await note(f"{tag}.{order}")
    return order

async def check_and_pay(tag: str, order: str, time: str) -> str:
    await check(tag, order)
    return await pay(tag, order)

async def pay_and_time_out(tag: str, order: str) -> str:
    await pay(tag, order)
    if order == "C":
        raise TimeoutError("the bank has not answered")
    return order

async def pay_and_misread(tag: str, order: str) -> str:
    await pay(tag, order)
    return {}["receipt"] if order == "D" else order

receipts, orders_by_key = {}, {}
async def pay_with_key(ctx: Context, tag: str, order: str) -> str:
    if ctx.idempotency_key not in receipts:
        receipts[ctx.idempotency_key] = await pay(tag, order)
    return receipts[ctx.idempotency_key]

async def bill_one(ctx: Context, tag: str, form: str, order: str) -> str:
    if form == "child":
        return await ctx.call(bill_child, [tag, order])
    if form == "model":
        return await ctx.call(tag, order)
    if form != "stamped":
        await ctx.step("check", check, tag, order)
    if form == "keyed":
        return await ctx.step("pay", pay_with_key, ctx, tag, order)
    if form == "closure":
        return await ctx.step("pay", lambda: pay(tag, order), once=True)
    if form == "stamped":
        return await ctx.step("pay", check_and_pay, tag, order, str(await ctx.now()), once=True)
    if form == "clock":
        return await ctx.step("pay", pay, tag, order, time.time(), once=True)
    if form == "late":
        return await ctx.step("pay", pay_and_time_out, tag, order, once=True)
    if form == "misread":
        return await ctx.step("pay", pay_and_misread, tag, order, once=True)
    if form == "uuid":
        return await ctx.step("pay", pay, tag, order, str(await ctx.uuid()), once=True)
    return await ctx.step(f"pay {order}" if form == "named" else "pay", pay, tag, order, once=True)

@mesh.agent
async def bill_child(job: list[str], ctx: Context) -> str:
    return await bill_one(ctx, job[0], "once", job[1])

async def bill_all(job: dict, ctx: Context) -> list[str]:
    paid, errors = [], []
    for order in job.get("orders", "ABCD"):
        try:
            paid.append(await bill_one(ctx, job["tag"], job["form"], order))
        except Exception as error:
            errors.append(error)
    if errors:
        raise RuntimeError(f"{len(errors)} failed") if job.get("counts") else errors[0]
    return paid

@mesh.agent(record_arguments=True)
async def bill_recorded(job: dict, ctx: Context) -> list[str]:
    return await bill_all(job, ctx)

@mesh.agent
async def bill(job: dict, ctx: Context) -> list[str]:
    return await bill_all(job, ctx)

@mesh.agent
async def delegate(job: dict, ctx: Context) -> list[str]:
    return await ctx.call(bill, job)

def read_orders(tag: str) -> str:
    return open(f"{tag}-orders").read()

@mesh.agent
async def bill_listed(tag: str, ctx: Context) -> list[str]:
    return [await bill_one(ctx, tag, "keyed", order) for order in await ctx.step("list", read_orders, tag)]

async def check_and_pay_with_key(ctx: Context, tag: str, order: str) -> str:
    if orders_by_key.setdefault(ctx.idempotency_key, order) != order:
        raise ValueError(f"{order} has the key of {orders_by_key[ctx.idempotency_key]}")
    await check(tag, order)
    return await pay_with_key(ctx, tag, order)

@mesh.agent
async def bill_captured(tag: str, ctx: Context) -> list[str]:
    orders = await ctx.step("list", read_orders, tag)
    return [await ctx.step("pay", lambda: check_and_pay_with_key(ctx, tag, order)) for order in orders]

@mesh.agent
async def delegate_captured(tag: str, ctx: Context) -> list[str]:
    return await ctx.call(bill_captured, tag)

@mesh.agent
async def bill_in_parts(job: list[str], ctx: Context) -> str:
    tag, orders = job
    await bill_one(ctx, tag, "keyed", orders[0])
    return await ctx.continue_as_new([tag, orders[1:]]) if orders[1:] else ""

@mesh.agent
async def delegate_parts(tag: str, ctx: Context) -> str:
    return await ctx.call(bill_in_parts, [tag, "AB"])

@mesh.agent
async def delegate_listed(tag: str, ctx: Context) -> list[str]:
    return await ctx.call(bill_listed, tag)

async def pay_slowly(tag: str, order: str) -> str:
    if order == "B":
        await until(tag)
    return await pay(tag, order)

@mesh.agent
async def transfer(job: list[str], ctx: Context) -> str:
    tag, order = job
    if order == "B":
        await ctx.step("wait", until, f"{tag}-others")
    timeout = 0.1 if order == "B" and not os.path.exists(tag) else 600
    return await ctx.with_options(timeout=timeout).step("pay", pay_slowly, tag, order, once=True)

@mesh.agent
async def transfer_all(tag: str, ctx: Context) -> list[str]:
    return await ctx.traverse([[tag, order] for order in "ABCD"], "transfer")

def post(place: str) -> str:
    connection = http.client.HTTPConnection(place)
    connection.request("POST", "/pay", "{}")
    connection.sock.settimeout(0.05)
    return connection.getresponse().read().decode()

@mesh.agent
async def wire(place: str, ctx: Context) -> str:
    return await ctx.step("pay", post, place, once=True)

slots = ["2031-03-04T09:00", "2031-06-19T17:30"]

@mesh.agent(undo_on_failure=True)
async def visit(tag: str, ctx: Context) -> str:
    slot = await ctx.with_options(undo=lambda slot: None).step("reserve", lambda: slots.pop(0))
    await ctx.ask(f"Book {slot}?", bool)
    await ctx.step("check", check, tag, "B")
    return await ctx.step("book", pay, tag, slot)

@mesh.agent
async def checker(job: list[str], ctx: Context) -> list[str]:
    await ctx.step("check", check, *job)
    return job

@mesh.agent
async def payer(job: list[str], ctx: Context) -> str:
    return await ctx.step("pay", pay, *job, once=True)
"""


class RetryTable(EngineCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def failed(self, agent, tag, given=None):
        """The id of a run that has failed, and whose cause is gone."""
        run = self.wait_run(self.start(agent, given or tag), "failed")["id"]
        self.open(tag)
        return run

    def failed_bill(self, tag, form, agent="bill", **more):
        return self.failed(agent, tag, {"tag": tag, "form": form, **more})

    def retry(self, run, **body):
        return self.request("POST", f"/v1/runs/{run}/retry", body, status=202)["id"]

    def preview(self, run):
        return self.get(f"/v1/runs/{run}/retry")

    def at_rest(self, run):
        def resting():
            view = self.view(run)
            return view if view["ended"] or view["stalled"] or view["questions"] else None

        return self.node.wait_until(f"run {run} ends, stalls or asks", resting)

    def doubt(self, run):
        """The one step at which the run stalls."""
        view = self.at_rest(run)
        self.assertTrue(view["stalled"], view)
        [doubt] = self.preview(run)["unsettled"]
        self.assertEqual(view["stalled"]["unsettled"], [doubt["step"]])
        return doubt

    def paid(self, tag):
        return "".join(sorted(note.removeprefix(f"{tag}.") for note in self.notes(tag)))

    def check_completes(self, run, tag, paid="ABCD", output=ORDERS):
        view = self.at_rest(run)
        self.assertEqual((view["status"], view["stalled"], view["error"]), ("completed", None, None))
        self.assertEqual((view["output"], self.paid(tag), view.get("warnings") or []), (output, paid, []))

    def check_audit(self, run, retry, **decision):
        path = f"/v1/audit?action=step.settled&subject={run}"
        [entry] = self.node.wait_until("the settlement is audited", lambda: self.get(path)["entries"])
        details = {name: value for name, value in entry["details"].items() if value is not None}
        self.assertEqual(details, {"agent": "bill", "retry": retry, **decision})

    def test_a_loop_that_names_its_payments_or_pays_in_children_asks_nobody(self):
        for form in "named", "child":
            with self.subTest(form):
                self.check_completes(self.retry(self.failed_bill(form, form)), form)

    def test_a_model_whose_child_has_paid_is_not_asked_again(self):
        def reply(request):
            order, is_retry = request.contents("user")[0], (self.mesh.folder / "desk").exists()
            if order == "B" and not is_retry:
                return [Status(400, {"error": {"message": "as planned"}})]
            # A model that is asked again leaves out the lookup, so its payment has another position.
            tools = ["lookup", "pay"][is_retry + len(request.contents("tool")) :]
            return [Call(tools[0], {"order": ORDERS.index(order)})] if tools else [order]

        bank = self.webhook(["ok"])
        self.agent(self.model(reply), "desk", tools=[webhook_tool(bank), webhook_tool(bank, "pay", once=True)])
        self.check_completes(self.retry(self.failed_bill("desk", "model")), "desk", paid="")
        self.assertEqual([each.body["order"] for each in bank.requests if each.path == "/pay"], [0, 2, 3, 1])

    def test_a_doubt_shows_its_input_and_candidates_and_execute_pays_only_that_order(self):
        run = self.retry(self.failed_bill("execute", "once"))
        doubt = self.doubt(run)
        self.assertEqual((doubt["step"], doubt["name"]), ("pay#1", "pay"))
        self.assertEqual(doubt["input"], {"tag": "execute", "order": "B"})
        candidates = [(each["step"], each["state"], each["result"]) for each in doubt["candidates"]]
        self.assertEqual(candidates, [("pay#1", "completed", "C"), ("pay#2", "completed", "D")])
        self.assertIn(f"meshnode runs retry {run} --execute pay#1", self.view(run)["stalled"]["hint"])
        self.assertEqual(self.paid("execute"), "ACD")
        retry = self.retry(run, settle={"pay#1": EXECUTE})
        self.check_completes(retry, "execute")
        self.check_audit(run, retry, step="pay#1", decision="execute")

    def test_candidates_show_the_arguments_that_were_recorded(self):
        doubt = self.doubt(self.retry(self.failed_bill("recorded", "once", "bill_recorded")))
        inputs = [each.get("input") for each in doubt["candidates"]]
        self.assertEqual(inputs, [{"tag": "recorded", "order": order} for order in "CD"])

    def test_a_result_takes_the_place_of_the_payment_and_stays_out_of_the_audit_log(self):
        run = self.retry(self.failed_bill("result", "once"))
        retry = self.retry(run, settle={self.doubt(run)["step"]: {"result": "by hand"}})
        self.check_completes(retry, "result", "ACD", ["A", "by hand", "C", "D"])
        self.check_audit(run, retry, step="pay#1", decision="result")

    def test_match_by_input_gives_no_order_the_key_or_result_of_another(self):
        for form in "keyed", "closure":
            with self.subTest(form):
                run = self.retry(self.failed_bill(form, form))
                self.doubt(run)
                retry = self.retry(run, match_by_input=True)
                self.check_completes(retry, form)
                self.check_audit(run, retry, decision="match_by_input")

    def test_match_by_input_does_not_cover_a_payment_after_a_new_uuid(self):
        run = self.retry(self.failed_bill("uuid", "uuid"), match_by_input=True)
        for order, settlement in ("B", EXECUTE), ("C", {"result": "C"}), ("D", {"result": "D"}):
            doubt = self.doubt(run)
            self.assertEqual(doubt["input"]["order"], order)
            self.assertEqual(self.paid("uuid"), "ACD" if order == "B" else "ABCD")
            run = self.retry(run, settle={doubt["step"]: settlement})
        view = self.at_rest(run)
        self.assertEqual((view["output"], self.paid("uuid")), (ORDERS, "ABCD"))

    def test_an_invoker_may_retry_but_not_settle(self):
        key = self.request("POST", "/v1/apikeys", {"name": "shop", "role": "invoker"}, status=201)["key"]
        job = {"input": {"tag": "invoker", "form": "once"}}
        run = send(self.node, "POST", "/v1/agents/bill/run", job, key=key)[1]["id"]
        self.open("invoker")
        run = send(self.node, "POST", f"/v1/runs/{run}/retry", {}, key=key)[1]["id"]
        step = self.doubt(run)["step"]
        for body in {"settle": {step: EXECUTE}}, {"settle": {step: {"result": "B"}}}, {"match_by_input": True}:
            status, answer = send(self.node, "POST", f"/v1/runs/{run}/retry", body, key=key)
            self.assertEqual(status, 403, answer)
            self.assertIn("may not settle", answer["error"]["message"])
        [shown] = send(self.node, "GET", f"/v1/runs/{run}/retry", key=key)[1]["unsettled"]
        values = [shown["input"], *(each.get(name) for each in shown["candidates"] for name in ("input", "result"))]
        self.assertEqual((shown["step"], any(values), self.paid("invoker")), (step, False, "ACD"))
        self.check_completes(self.retry(run, settle={step: EXECUTE}), "invoker")

    def test_a_stalled_child_is_settled_through_its_open_parent(self):
        run = self.retry(self.failed_bill("parent", "once", "delegate"))
        path = f"/v1/runs/{run}/retry"
        [doubt] = self.node.wait_until("the child stalls", lambda: send(self.node, "GET", path)[1].get("unsettled"))
        self.assertEqual((doubt["step"], self.view(run)["ended"]), ("bill#0/pay#1", None))
        self.assertEqual(self.retry(run, settle={doubt["step"]: EXECUTE}), run)
        self.check_completes(run, "parent")

    def test_a_caught_timeout_of_a_payment_is_unsettled_also_in_a_bulk_dry_run(self):
        job = {"tag": "late", "form": "late", "orders": "ACD", "counts": True}
        run = self.request("POST", "/v1/agents/bill/run", {"input": job, "labels": {"case": "late"}}, ASYNC, status=202)
        preview = self.preview(run := self.wait_run(run["id"], "failed")["id"])
        [doubt] = preview["unsettled"]
        self.assertEqual((doubt["step"], doubt["input"]["order"], preview["replayed_failures"]), ("pay#1", "C", []))
        bulk = "runs", "retry", "--label", "case=late", "--dry-run"
        self.node.wait_until("the dry run names it", lambda: f"lists: {run}" in self.node.command(*bulk).stderr)
        self.check_completes(self.retry(run, settle={"pay#1": {"result": "C"}}), "late", "ACD", list("ACD"))

    def test_a_result_claims_its_only_candidate_after_a_new_uuid(self):
        run = self.retry(self.failed_bill("only", "uuid", orders="ABC"))
        for settlement in EXECUTE, {"result": "C"}:
            doubt = self.doubt(run)
            self.assertIn("matching by input does not cover it", doubt["reason"])
            run = self.retry(run, settle={doubt["step"]: settlement})
        self.check_completes(run, "only", "ABC", list("ABC"))

    def test_a_result_claims_its_only_candidate_after_retries_that_have_settled_nothing(self):
        run = self.failed_bill("stamp", "stamped", orders="ABC", counts=True)
        run = self.retry(run, settle={"pay#1": EXECUTE})
        for body in {}, {"match_by_input": True}, {"settle": {"pay#2": {"result": "C"}}}:
            self.assertEqual(len(self.doubt(run)["candidates"]), 1)
            run = self.retry(run, **body)
        self.check_completes(run, "stamp", "ABC", list("ABC"))

    def test_a_doubt_says_that_an_input_has_changed_since_its_settlement(self):
        run = self.retry(self.failed_bill("clock", "clock", orders="BC"))
        run = self.retry(run, settle={self.doubt(run)["step"]: EXECUTE})
        self.assertIn("reads the clock or a random value outside a step", self.doubt(run)["reason"])
        self.assertEqual(self.paid("clock"), "C")

    def list_orders(self, tag, orders):
        (self.mesh.folder / f"{tag}-orders").write_text(orders)

    def delete_child(self, run):
        [child] = [step["child"] for step in self.view(run)["steps"]]
        self.succeed(self.node.command("runs", "delete", child))

    def failed_with_expired_child(self, tag, new_orders):
        """The child has paid A and C. Its parent's code stays the same."""
        self.list_orders(tag, "ACBD")
        run = self.failed("delegate_listed", tag)
        self.delete_child(run)
        self.list_orders(tag, new_orders)
        return run

    def test_an_expired_child_that_takes_another_path_keeps_the_key_of_each_payment(self):
        self.check_completes(self.retry(self.failed_with_expired_child("swap", "CADB")), "swap", output=list("CADB"))

    def test_an_expired_child_gives_no_closure_the_key_of_a_paid_or_a_refused_order(self):
        for tag, first, then in ("captured", "ACBD", "CADB"), ("single", "AB", "BA"):
            with self.subTest(first):
                self.list_orders(tag, first)
                run = self.failed("delegate_captured", tag)
                self.delete_child(run)
                self.list_orders(tag, then)
                self.check_completes(self.retry(run), tag, "".join(sorted(first)), list(then))

    def test_an_expired_child_that_had_continued_is_unsettled_as_a_whole_also_after_a_retry(self):
        run = self.wait_run(self.start("delegate_parts", "parts"), "failed")["id"]
        run = self.wait_run(self.retry(run), "failed")["id"]
        self.delete_child(run)
        self.assertIn("its child has expired", self.doubt(self.retry(run))["reason"])

    def test_an_expired_child_stalls_at_a_payment_that_could_be_an_earlier_one(self):
        run = self.retry(self.failed_with_expired_child("front", "BDAC"))
        self.node.wait_until("the child stalls", lambda: send(self.node, "GET", f"/v1/runs/{run}/retry")[0] == 200)
        [doubt] = self.preview(run)["unsettled"]
        self.assertEqual((doubt["step"], len(doubt["candidates"])), ("bill_listed#0/pay#0", 2))
        self.assertEqual(self.paid("front"), "AC")
        self.check_completes(self.retry(run, match_by_input=True), "front", output=list("BDAC"))

    def test_an_expired_child_that_had_gone_on_after_a_failure_is_unsettled_as_a_whole(self):
        run = self.failed_bill("detour", "keyed", "delegate")
        self.delete_child(run)
        self.assertIn("its child has expired", self.doubt(self.retry(run))["reason"])
        self.assertEqual(self.paid("detour"), "ACD")

    def failed_row(self, agent, tag, row):
        """A batch of one row, whose run has failed and has expired."""
        (rows := self.mesh.folder / f"{tag}-rows.json").write_text(json.dumps([row]))
        batch = self.succeed(self.node.command("run", agent, "--each", rows, "--detach")).stdout.strip()
        self.wait_run(batch, "failed")
        [result] = self.node.command("runs", "watch", batch).stdout.splitlines()
        self.succeed(self.node.command("runs", "delete", json.loads(result)["run"]))
        self.open(tag)
        return batch

    def test_an_expired_row_of_a_batch_repeats_and_loses_no_payment(self):
        self.list_orders("row", "ACBD")
        batch = self.failed_row("bill_listed", "row", "row")
        self.list_orders("row", "CADB")
        retry = self.wait_run(self.retry(batch))["id"]
        [result] = self.node.command("runs", "watch", retry).stdout.splitlines()
        self.assertEqual((json.loads(result)["output"], self.paid("row")), (list("CADB"), "ABCD"))

        retry = self.retry(self.failed_row("bill", "rows", {"tag": "rows", "form": "keyed"}))
        self.wait_run(retry, "failed")
        [result] = self.node.command("runs", "watch", retry).stdout.splitlines()
        self.assertIn(f"runs retry {retry} --from row#0", json.loads(result)["error"]["hint"])
        self.assertEqual(self.paid("rows"), "ACD")

    def test_execute_repeats_a_failure_that_a_retry_would_only_replay(self):
        run = self.wait_run(self.retry(self.failed_bill("counted", "named", counts=True)), "failed")["id"]
        [failure] = self.preview(run)["replayed_failures"]
        self.assertEqual((failure["step"], failure["name"], self.paid("counted")), ("check#1", "check", "ACD"))
        self.assertIn("the check of B is down", failure["error"])
        self.check_completes(self.retry(run, settle={"check#1": EXECUTE}), "counted")

    def test_the_preview_names_a_once_step_that_has_raised_after_its_payment(self):
        for agent, key in ("bill", "pay#3"), ("delegate", "bill#0/pay#3"):
            with self.subTest(agent):
                self.open(tag := f"misread-{agent}")
                run = self.failed_bill(tag, "misread", agent)
                [failure] = self.preview(run)["failed_once"]
                self.assertEqual((failure["step"], failure["name"], self.paid(tag)), (key, "pay", "ABCD"))
                said = self.node.command("runs", "retry", run, "--dry-run").stdout
                self.assertRegex(said, f"step {key} is marked 'once', but .* would execute again: .*receipt")
                self.assertIn(f"runs retry {run} --result '{key}=JSON'", said)
                self.check_completes(self.retry(run, settle={key: {"result": "D"}}), tag)
        self.assertEqual(self.preview(self.failed_bill("unpaid", "named"))["failed_once"], [])

    def test_a_parent_settles_the_payment_that_has_timed_out_in_its_child(self):
        run = self.start("transfer_all", "timeout")
        self.node.wait_until(
            "three have paid", lambda: sum(bool(each["ended"]) for each in self.view(run)["steps"]) == 3
        )
        self.open("timeout-others")
        self.wait_run(run, "failed")
        self.open("timeout")
        view = self.wait_run(self.retry(run), "failed")
        [doubt] = self.preview(view["id"])["unsettled"]
        self.assertEqual((view["error"]["code"], self.paid("timeout")), ("outcome_unknown", "ACD"))
        self.assertIn(f"meshnode runs retry {view['id']} --execute {doubt['step']}", view["error"]["hint"])
        self.check_completes(self.retry(view["id"], settle={doubt["step"]: EXECUTE}), "timeout")

    def test_a_payment_is_not_repeated_after_a_timeout_of_its_http_client(self):
        bank = self.webhook([self.gate(), "paid"])
        first = self.wait_run(self.start("wire", bank.url.removeprefix("http://")), "failed")
        self.assertIn("TimeoutError", first["error"]["message"])
        self.assertEqual([each["step"] for each in self.preview(first["id"])["unsettled"]], ["pay#0"])
        view = self.wait_run(self.retry(first["id"]), "failed")
        self.assertEqual(view["error"]["code"], "outcome_unknown")
        self.assertEqual(self.wait_run(self.retry(view["id"], settle={"pay#0": {"result": "paid"}}))["output"], "paid")
        self.assertEqual(len(self.node.wait_until("the bank has the payment", lambda: bank.requests)), 1)

    def test_an_approval_does_not_move_to_another_date(self):
        def approve(run, slot):
            prompts = [each["prompt"] for each in self.at_rest(run)["questions"]]
            self.assertEqual((prompts, self.paid("visit")), ([f"Book {slot}?"], ""))
            self.request("POST", f"/v1/runs/{run}/resume", {"input": True})

        approve(run := self.start("visit", "visit"), "2031-03-04T09:00")
        self.wait_run(run, "failed")
        self.open("visit")
        approve(run := self.retry(run), slot := "2031-06-19T17:30")
        self.assertEqual((self.wait_run(run)["output"], self.paid("visit")), (slot, slot))

    def test_a_flow_that_goes_on_after_a_failure_pays_each_order_once(self):
        one = {"try": [{"flow": "checker"}, {"flow": "payer"}], "recover": "'failed'"}
        flow = [{"each": one, "concurrency": 1}, {"filter": "'failed' not in input"}]
        apply(self.nodes, "billing", json.dumps(document("Flow", "billing", {"flow": flow})))
        run = self.failed("billing", "flow", [["flow", order] for order in ORDERS])
        [failure] = self.preview(run)["replayed_failures"]
        run = self.retry(run, settle={failure["step"]: EXECUTE})
        doubt = self.doubt(run)
        self.assertEqual((doubt["name"], doubt["input"], self.paid("flow")), ("payer", ["flow", "B"], "ACD"))
        self.assertEqual([each["result"] for each in doubt["candidates"]], ["C", "D"])
        self.check_completes(self.retry(run, settle={doubt["step"]: EXECUTE}), "flow")

    @needs_typescript
    def test_typescript_with_hidden_inputs_asks_in_a_loop_but_not_in_all_settled(self):
        start_typescript(self.mesh, self.node, "", None, str(ROOT / "Tests/processes/retries/retry_table_agents.ts"))
        with self.subTest("Promise.allSettled"):
            self.check_completes(self.retry(self.failed("together", "together")), "together")
        run = self.retry(self.failed("in_turn", "loop"), match_by_input=True)
        for settlement in EXECUTE, {"result": "C"}, {"result": "D"}:
            doubt = self.doubt(run)
            self.assertIn("shows no input", doubt["reason"])
            run = self.retry(run, settle={doubt["step"]: settlement})
        self.assertEqual((self.at_rest(run)["output"], self.paid("loop")), (ORDERS, "ABCD"))


if __name__ == "__main__":
    unittest.main()
