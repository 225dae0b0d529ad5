"""What a node and the Python SDK do together, so that no deploy, rollback or call hides a value."""

import asyncio
import logging
from datetime import datetime
from typing import Annotated
from zoneinfo import ZoneInfo

from pydantic import AliasChoices, BaseModel, Field

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import Actor, ActorCall, AgentMesh, Context, MeshError, method

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
Name = Annotated[str, Field(pattern=r"^[\w ]+$")]


class Euros(BaseModel):
    amount: int = 0


class Renamed(BaseModel):
    balance: int = 0


class Aliased(BaseModel):
    balance: int = Field(default=0, validation_alias=AliasChoices("balance", "amount"))


class Patch(BaseModel):
    name: Name | None = None
    at: datetime | None = None


class StateVersions(AgentCase):
    def wallets(self, name: str, state: type, version: str | None, *, migrates: bool = False) -> tuple[AgentMesh, type]:
        mesh, [field] = AgentMesh(data=self.node.data, drain_timeout=2), state.model_fields

        class Wallet(Actor[state]):
            @method
            async def add(self, amount: int) -> int:
                setattr(self.state, field, getattr(self.state, field) + amount)
                return getattr(self.state, field)

        if migrates:
            Wallet.migrate = lambda self, stored, from_version: {"amount": stored["amount"] * 100}
        return mesh, mesh.actor(f"/{name}/{{user}}", name=name, version=version, retry=1)(Wallet)

    async def add(self, amount: int, *declaration: object, **options: bool) -> int:
        mesh, wallet = self.wallets(*declaration, **options)
        async with mesh:
            return await mesh.ask(wallet.at("ann").add(amount))

    @with_mesh
    async def test_the_messages_of_a_migrated_actor_wait_for_the_newer_code(self, _: AgentMesh) -> None:
        await self.add(1, "migrated", Euros, "1")
        self.assertEqual(await self.add(0, "migrated", Euros, "2", migrates=True), 100)
        old, wallet = self.wallets("migrated", Euros, "1")

        async def is_explained() -> bool:
            return "newer version 2" in (await asyncio.to_thread(self.node.command, "actors", "--stuck")).stdout

        async with old:
            await old.tell(wallet.at("ann").add(5))
            await eventually(is_explained)
            self.assertEqual(await old.ask(wallet.at("bob").add(1)), 1)
        self.assertEqual(await self.add(0, "migrated", Euros, "2", migrates=True), 105)

    @with_mesh
    async def test_older_code_goes_on_after_a_version_without_a_migration(self, _: AgentMesh) -> None:
        self.assertEqual([await self.add(1, "plain", Euros, version) for version in "121"], [1, 2, 3])

    @with_mesh
    async def test_code_that_drops_a_field_is_refused_unless_it_reads_the_key(self, _: AgentMesh) -> None:
        await self.add(70, "dropped", Euros, None)
        with self.assertRaisesRegex(MeshError, "amount"):
            await self.add(1, "dropped", Renamed, None)
        self.assertEqual(await self.add(1, "dropped", Aliased, None), 71)

    @with_mesh
    async def test_a_watcher_refuses_a_state_until_it_is_migrated(self, _: AgentMesh) -> None:
        await self.add(7, "watched", Euros, "1")
        mesh, wallet = self.wallets("watched", Euros, "2", migrates=True)
        _, remote = self.wallets("watched", Euros, None)
        async with mesh:
            await mesh.ask(wallet.at("bob").add(1))
            self.assertEqual((await anext(mesh.watch(wallet.at("ann")))).amount, 700)
            for states in mesh.watch(remote.at("ann")), mesh.actors(remote, user="ann"):
                with self.assertRaisesRegex(MeshError, "the state of version 1"):
                    await anext(states)
            await mesh.ask(wallet.at("ann").add(0))
            self.assertEqual((await anext(mesh.watch(remote.at("ann")))).amount, 700)


class WorkersTypes(AgentCase):
    @with_mesh
    async def test_the_node_leaves_the_patterns_of_inputs_and_arguments_to_the_worker(self, mesh: AgentMesh) -> None:
        @mesh.agent
        async def greet(patch: Patch) -> str | None:
            return patch.name

        @mesh.actor("/guests/{id}")
        class Guest(Actor):
            @method
            async def greet(self, name: Name) -> str:
                return name

        async with mesh:
            self.assertEqual(await mesh.call("greet", {"name": "Zoë Müller"}), "Zoë Müller")
            self.assertEqual(await mesh.ask(Guest.at(1).greet("Köln")), "Köln")
            with self.assertRaisesRegex(MeshError, "should match pattern"):
                await mesh.ask(ActorCall("/guests/1", "greet", {"name": "?"}))

    @with_mesh
    async def test_the_worker_checks_an_answer_and_asks_again(self, mesh: AgentMesh) -> None:
        @mesh.agent
        async def where(ctx: Context) -> str:
            return await ctx.ask_human("Where?", Name)

        async def asks_again() -> bool:
            return any("The last answer was invalid" in each.prompt for each in await run.questions())

        async with mesh:
            await (run := await mesh.start(where)).wait()
            await run.resume("?")
            await eventually(asks_again)
            await run.resume("Köln")
            self.assertEqual(await run.result(), "Köln")

    @with_mesh
    async def test_the_call_of_a_run_keeps_a_zone_and_the_set_fields(self, mesh: AgentMesh) -> None:
        @mesh.actor("/profiles/{id}")
        class Profile(Actor):
            @method
            async def update(self, patch: Patch) -> list[str]:
                return [*patch.model_fields_set, str(patch.at.tzinfo)]

        @mesh.agent
        async def move(ctx: Context) -> list[str]:
            return await ctx.call(Profile.at(1).update(Patch(at=datetime(2027, 1, 5, tzinfo=ZoneInfo("Asia/Tokyo")))))

        async with mesh:
            self.assertEqual(await mesh.call(move), ["at", "Asia/Tokyo"])
