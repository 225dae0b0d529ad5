"""A handler's error in a message that nobody waits for makes a dead letter, which an operator can replay."""

import asyncio
import json
import logging
import sys

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

logging.getLogger("meshnode").setLevel(logging.CRITICAL)

# Refuses the message "bad", and otherwise replies with the tries that it has seen.
PROGRAM = """
import json, sys
tries = []
for line in sys.stdin:
    message = json.loads(line)
    tries.append(message["try"])
    answer = {"error": {"code": "bad", "message": "no"}} if message["body"] == "bad" else {"reply": tries}
    print(json.dumps({"id": message["id"], **answer}), flush=True)
"""


class UnheardErrors(AgentCase):
    async def letters(self, prefix, count):
        async def listed():
            found = (await asyncio.to_thread(self.get, f"/v1/deadletters?prefix={prefix}"))["dead_letters"]
            return len(found) >= count and found

        return await eventually(listed)

    async def replay(self, letters):
        ids = [letter["id"] for letter in letters]
        self.succeed(await asyncio.to_thread(self.node.command, "deadletters", "replay", *ids))

    @with_mesh
    async def test_a_credit_and_a_tick_that_raise_are_kept_and_can_be_replayed(self, mesh):
        is_down, told = True, []

        @mesh.actor("/accounts/{user}")
        class Account:
            async def on_receive(self, message: dict, ctx) -> int:
                if "pay" in message:
                    ctx.send("/accounts/bob", {"credit": message["pay"]})
                    ctx.set_timer("interest", after=0)
                if "credit" in message and is_down:
                    raise ConnectionError("the database is down")
                change = message.get("credit", 0) - message.get("pay", 0)
                ctx.state["balance"] = ctx.state.get("balance", 100) + change
                return ctx.state["balance"]

            async def on_timer(self, name, body, ctx):
                if is_down:
                    raise ValueError("no rate")
                ctx.state["balance"] += 1

            async def on_failure(self, reason, ctx):
                told.append(reason)

        async with mesh:
            self.assertEqual(await mesh.ask("/accounts/ann", {"pay": 30}), 70)
            letters = await self.letters("/accounts/", 2)
            self.assertEqual(sorted(letter["path"] for letter in letters), ["/accounts/ann", "/accounts/bob"])
            is_down = False
            await self.replay(letters)
            self.assertEqual([await mesh.ask(f"/accounts/{user}", {}) for user in ("ann", "bob")], [71, 130])
        self.assertEqual(told, [])

    @with_mesh
    async def test_a_tick_is_kept_if_the_hook_is_misspelled(self, mesh):
        @mesh.actor("/misspelled/{key}")
        class Misspelled:
            async def on_receive(self, _, ctx) -> None:
                for when in {"after": "5m"}, {"at": 1900000000}:
                    with test.assertRaisesRegex(TypeError, "timedelta|datetime"):
                        ctx.set_timer("pay", **when)
                ctx.set_timer("pay", after=0)

            async def on_tick(self):
                pass

        test = self
        async with mesh:
            await mesh.ask("/misspelled/a")
            self.assertIn("no method on_timer", (await self.letters("/misspelled/", 1))[0]["reason"])

    @with_mesh
    async def test_a_programs_error_is_kept_and_its_replay_is_a_new_try(self, mesh):
        spec = {"path": "/program/{key}", "handler": {"exec": {"command": [sys.executable, "-c", PROGRAM]}}}
        head = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "program"}}
        (definition := self.mesh.folder / "program.json").write_text(json.dumps({**head, "spec": spec}))
        self.succeed(self.node.command("apply", "-f", definition))
        async with mesh:
            await mesh.tell("/program/a", "bad")
            letters = await self.letters("/program/", 1)
            self.assertEqual([letter["reason"] for letter in letters], ["bad: no"])
            await self.replay(letters)
            self.assertEqual(len(set(await mesh.ask("/program/a", "good"))), 3)
