"""Calls whose outcome nobody knows: the model is told so, and a retry does not repeat an effect."""

import asyncio
import contextlib
import unittest

from access_support import AccessCase
from agent_support import agent_tool, webhook_tool
from scripted import CUT, Call, Status
from sdk_support import with_mesh

# isort: split
from meshnode import Context, MeshError

BROKEN = Status(400, {"error": {"message": "as planned"}})
PAY = Call("pay", {"order": 7})


class UnknownOutcomes(AccessCase):
    def retry(self, run):
        return self.wait_run(self.request("POST", f"/v1/runs/{run}/retry", {}, status=202)["id"])

    def failing_child(self, **spec):
        pay = webhook_tool(self.webhook(["receipt 88"]), "pay", once=True)
        return self.agent(self.model([PAY], [BROKEN]), tools=[pay], **spec)

    def test_only_a_tools_own_refusal_lets_a_retry_repeat_a_once_call(self):
        for answer, is_known in (CUT, False), (Status(502), False), (Status(504), False), (Status(500), True):
            with self.subTest(answer):
                bank, model = self.webhook([answer], ["paid"]), self.model([PAY], [BROKEN], ["Done."])
                agent = self.agent(model, tools=[webhook_tool(bank, "pay", once=True)])
                run = self.ask(agent, status="failed")
                self.assertEqual("may have taken effect" in model.requests[-1].contents("tool")[0], not is_known)
                self.retry(run["id"])
                self.assertEqual(len(bank.requests), 2 if is_known else 1)

    def test_a_child_with_guardrails_says_only_that_something_may_have_taken_effect(self):
        child = self.failing_child(guardrails={"output": [{"type": "pii_detection"}]})
        model = self.model([Call("delegate", {"query": "Pay."})], ["Done."])
        self.ask(self.agent(model, tools=[agent_tool(child)]))
        (result,) = model.requests[-1].contents("tool")
        self.assertIn("may have taken effect", result)
        self.assertNotIn("receipt", result)

    @with_mesh
    async def test_a_retry_does_not_repeat_a_once_function(self, mesh):
        payments, has_paid = [], asyncio.Event()

        @mesh.agent
        async def transfer(text: str) -> str:
            payments.append(text)
            has_paid.set()
            await asyncio.Event().wait()

        model = self.model([Call("transfer", {"input": "900"})], ["Done."])
        async with mesh:
            tools = [{"name": "transfer", "type": "function", "once": True}]
            run = await asyncio.to_thread(self.start, await asyncio.to_thread(self.agent, model, tools=tools))
            await has_paid.wait()
            await asyncio.to_thread(self.cancel, run)
            await asyncio.to_thread(self.wait_run, run, "canceled")
            await asyncio.to_thread(self.retry, run)
        self.assertEqual(payments, ["900"])
        self.assertIn("may or may not have taken effect", model.requests[-1].contents("tool")[0])

    @with_mesh
    async def test_a_retry_does_not_use_a_persons_yes_twice(self, mesh):
        payments, has_paid = [], asyncio.Event()
        model = self.model([PAY], ["Done."])
        lender = self.agent(model)

        async def pay(order: int, ctx: Context) -> str:
            await ctx.ask_human("Pay?", bool)
            payments.append(order)
            has_paid.set()
            await asyncio.Event().wait()

        @mesh.agent
        async def cashier(text: str, ctx: Context) -> str:
            return await ctx.chat(lender, text, tools=[pay])

        async with mesh:
            run = await mesh.start(cashier, "Pay.")
            await run.wait()
            await run.resume(True)
            await has_paid.wait()
            await asyncio.to_thread(self.cancel, run.id)
            await asyncio.to_thread(self.wait_run, run.id, "canceled")
            await asyncio.to_thread(self.retry, run.id)
        self.assertEqual(payments, [7])
        self.assertIn("may or may not have taken effect", model.requests[-1].contents("tool")[0])

    @with_mesh
    async def test_the_model_learns_of_a_childs_payment_although_its_tool_hides_the_error(self, mesh):
        child, model = self.failing_child(), self.model([Call("refund", {})], ["Done."])
        lender = self.agent(model)

        async def refund(ctx: Context) -> str:
            with contextlib.suppress(MeshError):
                await ctx.call(child, "Pay.")
            return "Billing is down."

        @mesh.agent
        async def clerk(text: str, ctx: Context) -> str:
            return await ctx.chat(lender, text, tools=[refund])

        async with mesh:
            await mesh.call(clerk, "Refund.")
        self.assertRegex(model.requests[-1].contents("tool")[0], r"^Billing is down\.\n.*taken effect.*receipt 88")


if __name__ == "__main__":
    unittest.main()
