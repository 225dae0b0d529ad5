"""A retry repeats no effect unannounced, and an undo covers failures and children or says what it has left."""

import json
import random
import unittest

from retry_support import EXECUTE, RetryCase
from support import wait_until

# isort: split
import agent_client

# Each run's input names its notes, and the gate without which its last step fails.
SHARED = """
import functools, hashlib
from meshnode import OutcomeUnknown
from meshnode._run._steps import run_step

async def effect(ctx: Context, tag: str, name: str, *more) -> str:
    await note(f"{tag}.{name}.{ctx.idempotency_key}")
    return name

async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

async def book(ctx: Context, tag: str, name: str, **options) -> None:
    undoable = ctx.with_options(undo=lambda name: effect(ctx, tag, f"un{name}"))
    await undoable.step(name, effect, ctx, tag, name, ctx.run_id, **options)
"""
AGENTS = """
@mesh.agent
async def payout(tag: str, ctx: Context) -> str:
    async def wire() -> None:
        await effect(ctx, tag, "wire")
        open(f"{tag}-wired", "w").close()
        await until(tag)

    async def notify() -> None:
        await until(f"{tag}-wired")
        await need(tag)

    await asyncio.gather(ctx.step("wire", wire, once=True), ctx.step("notify", notify))
    return "sent"

@mesh.agent
async def compensating(tag: str, ctx: Context) -> None:
    try:
        await ctx.step("charge", need, tag, once=True)
    except ConnectionError:
        await ctx.step("release", effect, ctx, tag, "release")
        await ctx.step("mail", effect, ctx, tag, "mail", once=True)
        await ctx.step("page", effect, ctx, tag, "page", once=True)
        raise
    await ctx.step("mail", effect, ctx, tag, "mail", once=True)

@mesh.agent
async def paying(tag: str, ctx: Context) -> None:
    await ctx.step("pay", effect, ctx, tag, "pay")
    try:
        await ctx.step("wire", effect, ctx, tag, "wire", once=True)
    except OutcomeUnknown:
        pass
    await ctx.step("ship", need, tag)

@mesh.agent
async def delegating(tag: str, ctx: Context) -> None:
    await ctx.call(paying, tag)

@mesh.agent
async def hashing(tag: str, ctx: Context) -> None:
    await ctx.step("pay", effect, ctx, tag, "pay", hashlib.sha256(ctx.run_id.encode()).hexdigest())
    await ctx.step("ship", need, tag)

@mesh.agent
async def drifting(tag: str, ctx: Context) -> None:
    await ctx.step("pay", effect, ctx, tag, "pay", os.path.exists(tag))
    await ctx.step("ship", need, tag)

@mesh.agent
async def room(tag: str, ctx: Context) -> None:
    await book(ctx, tag, "room", once=True)
    await ctx.step("log", effect, ctx, tag, "log")

@mesh.agent
async def hotel(tag: str, ctx: Context) -> None:
    await ctx.call(room, tag, session=tag)

@mesh.agent
async def guide(tag: str, ctx: Context) -> None:
    await book(ctx, tag, "guide")
    open(f"{tag}-guided", "w").close()
    await ctx.step("wait", until, tag)

@mesh.agent(undo_on_failure=True)
async def trip(tag: str, ctx: Context) -> None:
    async def pay() -> None:
        await until(f"{tag}-guided")
        await until(f"{tag}-pay")
        await need(tag)

    await book(ctx, tag, "flight")
    await ctx.call(hotel, tag)
    await book(ctx, tag, "car")
    await asyncio.gather(ctx.call(guide, tag), ctx.step("pay", pay))

@mesh.agent
async def transfer(item: list, ctx: Context) -> str:
    return await ctx.step("pay", settle, ctx, *item)

async def settle(ctx: Context, tag: str, item: str) -> str:
    await effect(ctx, tag, item)
    if item == "A" or item == "D":
        await need(tag if item == "A" else f"{tag}-D")
    return item

@mesh.agent
async def pool(tag: str, ctx: Context) -> list:
    items, paid, errors = list("ABCDE"), [], []
    turns = [asyncio.Event(), asyncio.Event()]

    async def pay(item: str) -> str:
        if tag == "children" and item not in "AD":
            return await ctx.call(transfer, [tag, item])
        if tag == "captured":
            return await ctx.step(f"pay-{item}", lambda: settle(ctx, tag, item))
        undoable = ctx.with_options(undo=lambda item: effect(ctx, tag, f"un{item}"))
        return await undoable.step("pay", settle, ctx, tag, item, once=tag == "single")

    async def payer(number: int) -> None:
        "It keeps the turn until a payment fails, so each run divides the items differently."
        while await turns[number].wait() and items:
            try:
                paid.append(await pay(items.pop(0)))
            except ConnectionError as error:
                errors.append(error)
                if number == 0:
                    break
        turns[1].set()

    turns[0].set()
    await asyncio.gather(payer(0), payer(1))
    if errors:
        raise errors[0]
    return [*paid, await ctx.receive("go")]

class Invoice:
    def __init__(self, pay, item: str) -> None:
        self.item, self.pay = item, pay

    async def settle(self, ledger: list | None = None) -> str:
        if ledger is not None:
            ledger.append(self.item)
        return await self.pay(self.item)

@mesh.agent
async def queued(plan: dict, ctx: Context) -> dict:
    tag, items, paid, errors, ledger = plan["tag"], list(plan["delays"]), {}, [], []

    async def pay(item: str, *more) -> str:
        await effect(ctx, tag, item)
        await asyncio.sleep(plan["delays"][item][os.path.exists(tag)])
        await need(tag if item in plan["failing"] else ".")
        return item

    def step(item: str, number: int):
        if plan["form"] == "swift":  # The frame that the Swift SDK sends.
            return run_step(ctx._execution, ctx._scope(), ctx._scope().key("pay"), {"kind": "pay"}, lambda: pay(item))
        hidden = iter([item])
        if plan["form"] == "nested":
            async def inner() -> str:
                return await ctx.step("pay", lambda: pay(next(hidden)))
            return asyncio.create_task(inner())
        return ctx.step(*{
            "closure": ("pay", lambda: pay(item, paid)),
            "named": (f"pay-{item}", lambda: pay(item)),
            "partial": ("pay", functools.partial(pay, item)),
            "method": ("pay", Invoice(pay, item).settle),
            "changing": ("pay", Invoice.settle, Invoice(pay, item), ledger),
            "hidden": ("pay", lambda: pay(next(hidden))),
            "numbered": ("pay", lambda: pay(item, number)),
        }[plan["form"]])

    async def payer(number: int) -> None:
        mine = items[number :: plan["tasks"]] if plan["fixed"] else items
        while mine:
            item = mine.pop(0)
            with open(f"{tag}-task{number}", "w") as current:
                current.write(item)
            try:
                paid[item] = await step(item, number)
            except ConnectionError as error:
                errors.append(error)

    await asyncio.gather(*map(payer, range(plan["tasks"])))
    if errors:
        raise errors[0]
    return paid

@mesh.agent
async def charging(tag: str, ctx: Context) -> None:
    async def charge() -> None:
        await note(f"{tag}.charge")
        await until(tag)

    await ctx.with_options(undo=print).step("charge", charge)

@mesh.agent
async def counting(tag: str, ctx: Context) -> list:
    async def add(state: dict, name: str) -> None:
        if name == "late":
            await until(f"{tag}-failed")
        state["names"].append(name)
        state["count"] += 1
        await note(f"{tag}.{name}")
        if name == "canceled":
            begun.set()
            await until("never")
        if name == "failing":
            await need(tag)

    state, begun = {"names": [], "count": 0}, asyncio.Event()
    await ctx.step("first", add, state, "first")
    await ctx.race([ctx.step("canceled", add, state, "canceled"), ctx.step("wait", begun.wait)])
    tasks = [asyncio.create_task(ctx.step(name, add, state, name)) for name in ("late", "failing", "beside")]
    tasks[1].add_done_callback(lambda _: open(f"{tag}-failed", "w").close())
    await asyncio.wait(tasks)
    await tasks[1]
    await ctx.step("last", len, state)
    return [sorted(state["names"]), state["count"]]
"""
PAYERS = """
@mesh.agent
async def payers(tag: str, ctx: Context) -> list:
    async def payer(items: str) -> list:
        return [await ctx.step("pay", effect, ctx, tag, item) for item in items]

    paid = await asyncio.gather(*map(payer, SHARES))
    assert len(SHARES) == 2
    return paid
"""
REGISTERING = """
@mesh.agent
async def registry(url: str) -> None:
    await note("id.registry")

@mesh.agent
async def registering(tag: str, ctx: Context) -> str:
    await ctx.step(f"hook-{ctx.run_id}", effect, ctx, tag, "hook", {"url": f"/runs/{ctx.run_id}"}, ctx.run_id[:8])
    await ctx.call(registry, f"/runs/{ctx.run_id}")
    await ctx.ask_human(f"Ship {ctx.run_id}?", bool)
    await ctx.step("ship", need, GATE)
    return ctx.run_id
"""


class RetryEffects(RetryCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(SHARED + AGENTS)

    def failed(self, agent, tag):
        """A run that has failed, and whose cause is gone."""
        run = self.wait_run(self.start(agent, tag), "failed")
        self.open(tag)
        return run

    def effects(self, tag):
        return [note.split(".")[1] for note in self.notes(tag)]

    def keys(self, tag, name):
        return {note for note in self.notes(tag) if note.split(".")[1] == name}

    def replayed_failures(self, run):
        return [each["step"] for each in self.get(f"/v1/runs/{run['id']}/retry")["replayed_failures"]]

    def cli(self, *arguments):
        return self.succeed(self.node.command(*arguments))

    def delete_child(self, run, key):
        [child] = [step["child"] for step in self.view(run)["steps"] if step["key"] == key]
        self.cli("runs", "delete", child)

    def test_a_once_step_executes_again_only_if_from_asks_for_it(self):
        run = first = self.failed("payout", "once")
        for _ in range(2):
            run = self.wait_run(self.retry(run)["id"], "failed")
            self.assertEqual(run["error"]["code"], "outcome_unknown")
        self.assertIn("--execute wire#0", run["error"]["hint"])
        self.assertIn("'once', it does not execute again", self.cli("runs", "retry", run["id"]).stderr)
        self.assertEqual(self.effects("once"), ["wire"])
        self.wait_run(self.retry(first, {"from": "wire"})["id"])
        self.assertEqual(self.effects("once"), ["wire", "wire"])

    def test_a_retry_has_each_change_to_an_argument_once(self):
        names = ["beside", "canceled", "failing", "first", "late"]
        run = self.wait_run(self.retry(self.failed("counting", "count"))["id"])
        self.assertEqual((run["output"], run.get("warnings", [])), ([names, 5], []))
        self.assertEqual(sorted(self.effects("count")), sorted([*names, "failing"]))
        for step in ("last", "beside", "failing", "late", "canceled", "first"):
            with self.subTest(step):
                self.assertEqual(self.wait_run(self.retry(run, {"from": step})["id"])["output"], [names, 5])

    def test_a_retry_names_what_it_discards_and_keeps_a_completed_once_step(self):
        retry = self.retry(self.failed("compensating", "api"))
        self.assertEqual(retry["discards"], ["release#0"])
        [warning] = self.wait_run(retry["id"])["warnings"]
        self.assertEqual(warning["step"], "release#0")
        self.assertRegex(warning["message"], "did not use: release#0, page#0$")
        self.assertEqual(self.effects("api"), ["release", "mail", "page"])
        one = self.cli("runs", "retry", self.failed("compensating", "one")["id"])
        self.assertIn("discards 1 completed step: release#0", one.stderr)
        self.failed("compensating", "bulk")
        self.assertIn(": release#0", self.cli("runs", "retry", "--agent", "compensating").stderr)

    def test_a_child_that_is_gone_keeps_its_keys_and_repeats_no_once_step(self):
        run = self.failed("delegating", "gone")
        self.delete_child(run["id"], "paying#0")
        self.wait_run(self.retry(run)["id"])
        self.assertEqual((self.effects("gone"), len(self.keys("gone", "pay"))), (["pay", "wire", "pay"], 1))
        self.wait_run(self.retry(run, {"from": "paying#0"})["id"])
        self.assertEqual(len(self.keys("gone", "pay")), 2)

    def test_inputs_with_the_id_of_the_run_match_on_other_code(self):
        old = self.worker(f"GATE = 'never'{SHARED}{REGISTERING}")
        run = self.ask("registering", "id", status="input_required")
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        run = self.wait_run(self.retry(self.wait_run(run["id"], "failed"))["id"], "failed")
        self.end(old)
        self.worker(f"GATE = '.'{SHARED}{REGISTERING}")
        retry = self.retry(run)["id"]
        self.assertEqual((self.wait_run(retry)["output"], self.effects("id")), (retry, ["hook", "registry"]))

    def test_only_a_function_that_reads_its_id_may_pass_other_inputs(self):
        self.wait_run(self.retry(self.failed("hashing", "hash"))["id"])
        self.assertEqual(self.effects("hash"), ["pay"])
        retry = self.retry(self.failed("drifting", "drift"))["id"]
        self.assertEqual((self.at_rest(retry)["stalled"]["step"], self.effects("drift")), ("pay#0", ["pay"]))

    def test_a_failure_undoes_steps_and_children_and_a_retry_executes_them_with_new_keys(self):
        self.open("trip-pay")
        run = self.failed("trip", "trip")
        booked, undone = ["flight", "room", "log", "car", "guide"], ["unguide", "uncar", "unroom", "unflight"]
        self.assertEqual((run["error"]["code"], self.effects("trip")), ("handler_error", booked + undone))
        retry = self.retry(run)
        self.assertLessEqual({"flight#0", "hotel#0", "hotel#0/room#0/log#0", "guide#0/guide#0"}, set(retry["discards"]))
        self.wait_run(retry["id"])
        self.assertEqual(self.effects("trip"), booked + undone + booked)
        self.assertEqual([len(self.keys("trip", name)) for name in booked], [2, 2, 1, 2, 2])

    def test_tasks_that_swap_their_items_keep_the_keys_and_results_of_those(self):
        for tag in ("swap", "single", "children"):
            with self.subTest(tag):
                first = self.failed("pool", tag)
                # The child that pays E has another name than the step that pays D, so it counts as a fallback.
                standing = self.replayed_failures(first)
                self.assertEqual(standing, ["1/pay#0"] if tag == "children" else [])
                run = self.wait_run(self.retry(first, {"settle": dict.fromkeys(standing, EXECUTE)})["id"], "failed")
                self.open(f"{tag}-D")
                retry = self.retry(run)["id"]
                wait_until("it waits", lambda id=retry: "signal go" in (self.view(id)["waiting_for"] or ""))
                self.assertEqual("".join(self.effects(tag)), "ABCDEADD")
                self.assertEqual([len(self.keys(tag, item)) for item in "ABCDE"], [1] * 5)
                self.assertEqual(len({note.split(".")[2] for note in self.notes(tag)}), 5)
                if tag == "swap":
                    self.cancel(retry)
                    self.assertIsNone(self.wait_run(retry, "canceled")["error"])
                    self.assertCountEqual(self.effects(tag)[8:], [f"un{item}" for item in "ABCDE"])
                    continue
                self.request("POST", f"/v1/runs/{retry}/signals/go", {"input": "."}, status=202)
                ended = self.wait_run(retry)
                self.assertEqual(("".join(ended["output"]), ended.get("warnings") or []), ("ABCDE.", []))

    def test_a_settled_failure_of_a_closure_keeps_its_key_in_another_task(self):
        run = self.failed("pool", "captured")
        self.assertEqual(self.replayed_failures(run), ["1/pay-D#0"])
        self.wait_run(self.retry(run, {"settle": {"1/pay-D#0": EXECUTE}})["id"], "failed")
        self.assertEqual("".join(self.effects("captured")), "ABCDEAD")
        self.assertEqual([len(self.keys("captured", item)) for item in "ABCDE"], [1] * 5)

    def retry_queue(self, form, seed, **given):
        """Generates tasks that pay eight items and go on after a failure. Returns the plan and the run's retry."""
        chance, tag = random.Random(f"{form}{seed}"), f"{form}{seed}"
        plan = {"tag": tag, "form": form, "tasks": chance.randint(2, 3), "fixed": False, **given}
        plan["delays"] = {item: [chance.random() / 100, chance.random() / 100] for item in "ABCDEFGH"}
        plan["failing"] = [chance.choice("AB"), chance.choice("ABCDEFGH")]
        run = self.ask("queued", plan, status="failed")
        self.open(tag)
        # The payment after a failure counts as its fallback if it has another name, or could be the same step.
        standing = self.replayed_failures(run)
        if form not in ("named", "hidden", "swift", "nested"):
            self.assertEqual(standing, [])
        retry = self.retry(run, {"settle": dict.fromkeys(standing, EXECUTE)})
        return plan | {"repeats": len(set(plan["failing"])) + len(retry["discards"])}, retry["id"]

    def check_paid_once(self, plan, retry):
        ended, items = self.wait_run(retry), list(plan["delays"])
        self.assertEqual(ended["output"], {item: item for item in items})
        self.assertEqual(len(self.effects(plan["tag"])), 8 + plan["repeats"])
        notes = set(self.notes(plan["tag"]))
        self.assertEqual((len(notes), len({note.split(".")[2] for note in notes})), (8, 8))
        return ended.get("warnings")

    def settle_queue(self, plan, run):
        """Settles each stall from the notes. Only a payment that has failed may get a new key."""
        tag, items = plan["tag"], list(plan["delays"])
        for _ in range(4 * len(items)):
            view, settle = self.at_rest(run), {}
            if not view["doubts"]:
                break
            for doubt in view["doubts"]:
                item = (self.mesh.folder / f"{tag}-task{doubt['step'].split('/')[0]}").read_text()
                is_paid = self.effects(tag).count(item) > (item in plan["failing"])
                settle[doubt["step"]] = {"result": item} if is_paid else EXECUTE
            run = self.retry(view, {"settle": settle})["id"]
        self.assertEqual(self.wait_run(run)["output"], {item: item for item in items})
        for item in items:
            self.assertIn(len(self.keys(tag, item)), (1, 2) if item in plan["failing"] else (1,), item)
        notes = set(self.notes(tag))
        self.assertEqual(len({note.split(".")[2] for note in notes}), len(notes))

    def test_generated_queue_workers_pay_each_item_under_one_key(self):
        forms = ("closure", "named", "partial", "method")
        retries = [self.retry_queue(form, seed) for form in forms for seed in range(2)]
        retries += [
            self.retry_queue("numbered", 0, fixed=True),
            *(self.retry_queue(form, 0, tasks=8) for form in ("hidden", "swift")),
        ]
        for plan, retry in retries:
            with self.subTest(plan["tag"]):
                self.assertFalse(self.check_paid_once(plan, retry))

    def test_queue_workers_whose_arguments_change_pay_no_item_under_a_second_key(self):
        for seed in range(2):
            with self.subTest(seed=seed):
                self.settle_queue(*self.retry_queue("changing", seed))

    def test_a_retry_stalls_if_looping_or_nested_tasks_hide_their_items(self):
        for form, seed in ("hidden", 1), ("swift", 1), ("nested", 0):
            with self.subTest(form):
                plan, retry = self.retry_queue(form, seed, fixed=True)
                run, items, failing = self.at_rest(retry), list(plan["delays"]), set(plan["failing"])
                self.assertIn("--execute", run["stalled"]["hint"])
                effects = self.effects(plan["tag"])
                self.assertEqual(len(effects[8:]), len(failing.intersection(effects[8:])))
                run = self.at_rest(self.retry(run, {"accept_changes": True, "match_by_input": True})["id"])
                self.assertEqual((bool(run["doubts"]), self.effects(plan["tag"])), (True, effects))
                self.settle_queue(plan, run["id"])
                self.assertCountEqual(self.effects(plan["tag"]), [*items, *failing])

    def test_accepted_changes_may_move_items_to_other_tasks(self):
        old = self.worker(f"SHARES = 'AD', 'BE', 'CF'{SHARED}{PAYERS}")
        run = self.failed("payers", "fewer")
        self.end(old)
        self.worker(f"SHARES = 'ACE', 'BDG'{SHARED}{PAYERS}")
        run = self.stalled_at(self.retry(run, {"accept_changes": True})["id"], "1/pay#2")
        [doubt] = run["doubts"]
        self.assertEqual((doubt["input"]["name"], [each["result"] for each in doubt["candidates"]]), ("G", ["F"]))
        self.assertCountEqual(self.effects("fewer"), "ABCDEF")
        ended = self.wait_run(self.retry(run, {"settle": {"1/pay#2": EXECUTE}})["id"])
        self.assertEqual((ended["output"], sorted(self.effects("fewer"))), ([[*"ACE"], [*"BDG"]], [*"ABCDEFG"]))
        self.assertEqual([each["step"] for each in ended["warnings"]], ["2/pay#1"])
        self.assertNotIn("interrupted", self.cli("runs", "show", ended["id"]).stdout)

    def test_a_flow_undoes_its_agents_when_it_fails(self):
        spec = {"undo_on_failure": True, "flow": [{"agent": "hotel"}, {"agent": "missing"}]}
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "stay"}, "spec": spec}
        agent_client.apply(self.nodes, "stay", json.dumps(document))
        error = self.failed("stay", "flow")["error"]
        self.assertEqual((error["code"], self.effects("flow")), ("not_found", ["room", "log", "unroom"]))

    def test_a_cancel_names_a_child_that_it_cannot_undo(self):
        run = self.start("trip", "lost")
        wait_until("all is booked", (self.mesh.folder / "lost-guided").exists)
        self.delete_child(run, "hotel#0")
        self.cancel(run)
        error = self.wait_run(run, "canceled")["error"]
        self.assertEqual((error["code"], self.effects("lost")[5:]), ("undo_failed", ["unguide", "uncar", "unflight"]))
        self.assertRegex(error["message"], "hotel#0.*expired")

    def test_a_cancel_names_the_step_that_it_has_interrupted(self):
        run = self.start("charging", "late")
        self.wait_note("late.charge")
        self.assertIn("may have taken effect: charge#0", self.cli("runs", "cancel", run).stderr)
        ended = self.wait_run(run, "canceled")
        self.assertEqual((ended["error"]["code"], ended["warnings"][0]["step"]), ("outcome_unknown", "charge#0"))


if __name__ == "__main__":
    unittest.main()
