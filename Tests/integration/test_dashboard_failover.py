"""One run on three nodes: started by A2A, watched in the dashboard, approved from the CLI, and its node killed."""

import asyncio
import concurrent.futures
import unittest

from a2a import types

from agent_support import webhook_tool
from browser_support import BrowserCase, expect
from protocol_support import a2a_client, a2a_message
from scripted import Call
from support import PATIENCE


def over_a2a(node, agent, action):
    """Awaits `action(client)` in another thread, since Playwright runs an event loop in this one."""

    async def call():
        async with a2a_client(node, agent, streaming=False) as client:
            return await asyncio.wait_for(action(client), PATIENCE)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        return pool.submit(asyncio.run, call()).result()


async def ask_for_refund(client):
    (event,) = [event async for event in client.send_message(a2a_message("Please refund order 7."))]
    return event.task


class Failover(BrowserCase):
    node_names = ("alpha", "beta", "gamma")

    def test_an_approved_run_finishes_after_its_node_is_killed(self):
        hook, gate = self.webhook(["paid"]), self.gate()
        model = self.model([Call("refund", {"order": 7})], ["Lost words", self.gate()], ["Refunded", gate, "."])
        agent = self.agent(model, tools=[webhook_tool(hook, "refund", requires_approval=True)])
        task = over_a2a(self.node, agent, ask_for_refund)
        self.assertEqual(task.status.state, types.TaskState.TASK_STATE_INPUT_REQUIRED)

        page = self.visit(f"runs?agent={agent}")
        page.get_by_role("link", name=task.id[:8]).click()
        self.expect_status("Needs input")
        expect(page.locator(".question")).to_contain_text("Approve the call of refund")
        self.succeed(self.nodes[1].command("runs", "resume", task.id, "yes", "--by", "ann"))
        output = page.locator(".halves .card").last
        expect(output).to_contain_text("Lost words")
        expect(page.locator(".question")).to_have_count(0)

        host = self.get(f"/v1/runs/{task.id}")["steps"][-1]["node"]
        victim = next(node for node in self.nodes if node.name == host)
        survivor = next(node for node in self.nodes if node is not victim)
        self.move_to(survivor)
        self.visit(f"runs/{task.id}")
        expect(output).to_contain_text("Lost words")
        with page.expect_popup() as opened:
            # A tab that the page opens inherits its sign-in.
            page.evaluate("open('/ui#/mesh')")
        card = opened.value.get_by_role("article", name=host)
        expect(card).to_contain_text("Alive")

        victim.kill()
        expect(card).to_contain_text("Dead")
        expect(output).to_have_text("NowRefunded")
        gate.set()
        self.expect_status("Completed")
        expect(output).to_have_text("OutputRefunded.")
        run = self.wait_run(task.id, node=survivor)
        self.assertNotEqual(run["steps"][-1]["node"], host)
        expect(page.locator(".told").last).to_contain_text("continues on " + run["steps"][-1]["node"])
        self.assertEqual([step["answer"]["by"] for step in run["steps"] if "answer" in step], ["ann"])
        self.assertEqual((len(hook.requests), len(model.requests)), (1, 3))

        task = over_a2a(survivor, agent, lambda client: client.get_task(types.GetTaskRequest(id=task.id)))
        self.assertEqual(task.status.state, types.TaskState.TASK_STATE_COMPLETED)
        self.assertEqual("".join(part.text for part in task.artifacts[0].parts), "Refunded.")


if __name__ == "__main__":
    unittest.main()
