"""Which code a node lets take over the states of an actor type, and what it shows of a worker's schemas."""

import asyncio
import contextlib
import json
import logging
import random
from collections.abc import Iterator
from typing import Annotated, Any

from pydantic import AliasChoices, BaseModel, Field, create_model, model_validator

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import Actor, AgentMesh, Context, MeshError, method

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
Name = Annotated[str, Field(pattern=r"^[\w ]+$")]
# A field is a number, or a container with the fields of its records.
Fields = dict[str, "tuple[str, Fields] | None"]
CONTAINERS = {
    "record": lambda kind: (kind, Field(default_factory=kind)),
    "optional": lambda kind: (kind | None, None),
    "union": lambda kind: (int | kind | list[str], 0),
    "list": lambda kind: (list[kind], []),
    "tuple": lambda kind: (tuple[int, kind] | None, None),
    "dict": lambda kind: (dict[str, kind], {}),
    "lists in a dict": lambda kind: (dict[str, list[kind | None]], {}),
}


def draw(chance: random.Random, names: Iterator[str], depth: int) -> Fields:
    fields: Fields = {next(names): None}
    for _ in range(chance.randint(1, 2) if depth else 0):
        fields[next(names)] = chance.choice(list(CONTAINERS)), draw(chance, names, depth - 1)
    return fields


def numbers(fields: Fields) -> list[str]:
    return [each for name, inner in fields.items() for each in (numbers(inner[1]) if inner else [name])]


def model(fields: Fields, changes: dict[str, dict[str, Any]]) -> type[BaseModel]:
    """`changes` has the fields that stand in place of a number."""
    made: dict[str, Any] = {}
    for name, inner in fields.items():
        made |= {name: CONTAINERS[inner[0]](model(inner[1], changes))} if inner else changes.get(name, {name: (int, 0)})
    return create_model(f"With_{next(iter(fields))}", **made)


def record(**fields: Any) -> type[BaseModel]:
    return create_model("Record", **fields)


EUROS, CENTS = record(euros=(int, 0)), record(cents=(int, 0))


class Takeovers(AgentCase):
    def code(self, name: str, state: type, *, migrates: bool = False, path: str = "", **options: Any) -> AgentMesh:
        mesh = AgentMesh(data=self.node.data, drain_timeout=2)

        class Subject(Actor[state]):
            @method
            async def touch(self) -> str:
                return name

        if migrates:
            Subject.migrate = lambda self, stored, from_version: stored
        mesh.actor(f"/{path or name}/{{key}}", name=name, **options)(Subject)
        return mesh

    async def refusal(self, name: str, state: type, **options: Any) -> str:
        """Attaches a worker for a moment. Returns why it is refused, or nothing."""
        try:
            async with self.code(name, state, **options):
                return ""
        except MeshError as error:
            return str(error)

    async def command(self, *words: str) -> Any:
        return await asyncio.to_thread(self.node.command, *words)

    @with_mesh
    async def test_a_field_at_any_place_is_dropped_only_by_a_migration(self, _: AgentMesh) -> None:
        for seed in range(12):
            chance, name = random.Random(seed), f"drawn{seed}"
            fields = draw(chance, (f"field{number}x" for number in range(100)), depth=3)
            old = chance.choice(numbers(fields))
            renamed = model(fields, {old: {"new": (int, 0)}})
            aliased = model(fields, {old: {"new": (int, Field(0, validation_alias=AliasChoices("new", old)))}})
            with self.subTest(seed=seed):
                self.assertEqual(await self.refusal(name, model(fields, {}), version="1"), "")
                self.assertIn(f"{old}'", await self.refusal(name, renamed, version="1"))
                self.assertIn(f"{old}'", await self.refusal(name, renamed, version="1", migrates=True))
                self.assertIn(f"{old}'", await self.refusal(name, model(fields, {old: {}}), version="2"))
                self.assertEqual(await self.refusal(name, aliased, version="1"), "")
                # Idle actors still have the old key, and the others have the new one.
                self.assertIn(f"{old}'", await self.refusal(name, renamed, version="2"))
                self.assertIn("new'", await self.refusal(name, model(fields, {}), version="1"))
                self.assertEqual(await self.refusal(name, renamed, version="2", migrates=True), "")

    @with_mesh
    async def test_code_that_reads_every_key_or_only_lacks_a_field_is_taken(self, _: AgentMesh) -> None:
        class Raw(BaseModel):
            cents: int = 0

            @model_validator(mode="before")
            @classmethod
            def convert(cls, stored: Any) -> Any:
                return stored

        class Tree(BaseModel):
            children: list["Tree"] = []

        for name, states in {
            "raw": (EUROS, Raw),
            "open": (record(at=(EUROS | None, None)), record(at=(dict | None, None))),
            "earlier": (EUROS, record(euros=(int, 0), note=(str, "")), EUROS),
            "recursive": (Tree, create_model("Named", __base__=Tree, name=(str, "")), Tree),
        }.items():
            self.assertEqual({await self.refusal(name, state) for state in states}, {""}, name)

    @with_mesh
    async def test_the_elements_of_a_list_get_no_new_required_field(self, _: AgentMesh) -> None:
        line, paid = record(item=(str, ...)), create_model("Paid", item=(str, ...), paid=(bool, ...))
        self.assertEqual(await self.refusal("lines", record(lines=(list[line], []))), "")
        self.assertIn("requires the field 'lines[].paid'", await self.refusal("lines", record(lines=(list[paid], []))))
        self.assertEqual(await self.refusal("lines", record(lines=(list[line | paid], []))), "")

    @with_mesh
    async def test_a_version_after_a_rollback_must_migrate_the_newer_states(self, _: AgentMesh) -> None:
        self.assertEqual(await self.refusal("back", EUROS, version="1"), "")
        self.assertEqual(await self.refusal("back", CENTS, version="2", migrates=True), "")

        async def is_alone() -> bool:
            return not (await asyncio.to_thread(self.get, "/v1/workers"))["workers"]

        await eventually(is_alone)
        self.assertEqual(await self.refusal("back", EUROS, version="1"), "")
        self.assertIn("no migrate for the states of version 2", await self.refusal("back", EUROS, version="3"))
        self.assertEqual(await self.refusal("back", EUROS, version="3", migrates=True), "")

    @with_mesh
    async def test_a_pin_across_a_migration_needs_force_or_a_safe_rollback(self, _: AgentMesh) -> None:
        async with self.code("pinned", EUROS, version="1"):
            async with self.code("pinned", EUROS, version="2", migrates=True, safe_rollback=True):
                self.succeed(await self.command("actors", "pin", "pinned", "1"))
                self.succeed(await self.command("actors", "unpin", "pinned"))
            async with contextlib.AsyncExitStack() as migrating:
                await migrating.enter_async_context(self.code("pinned", CENTS, version="3", migrates=True))
                self.refuse(await self.command("actors", "pin", "pinned", "1"), 1, "version 3 of the actor", "--force")
                # Its states stay migrated when the migration is removed. The two workers overlap, since version 1 would
                # otherwise take over between them, and code without the migration is rightly refused after that.
                async with self.code("pinned", CENTS, version="3"):
                    await migrating.aclose()
                    self.refuse(await self.command("actors", "pin", "pinned", "1"), 1, "--force")
                    self.succeed(await self.command("actors", "pin", "pinned", "1", "--force"))

    @with_mesh
    async def test_a_renamed_class_is_offered_its_name_and_takes_waiting_messages(self, _: AgentMesh) -> None:
        await self.refusal("cart", EUROS)
        await asyncio.to_thread(self.request, "POST", "/v1/send/cart/1?method=touch", {}, status=202)
        self.assertRegex(await self.refusal("basket", EUROS, path="cart"), 'keep name="cart".*meshnode delete cart')
        self.succeed(await self.command("delete", "cart"))
        async with self.code("basket", EUROS, path="cart"):
            call = asyncio.to_thread(self.request, "POST", "/v1/call/cart/1?method=touch", {})
            # The search for a worker of the old name would last 30 s.
            self.assertEqual(await asyncio.wait_for(call, 15), "basket")

    @with_mesh
    async def test_a_repair_may_write_the_notes_of_an_sdk(self, _: AgentMesh) -> None:
        await self.refusal("noted", EUROS)
        self.succeed(await self.command("state", "set", "/noted/1", "$exact", "{}"))
        self.refuse(await self.command("state", "set", "/noted/1", "other", "{}"), 1, "has no key 'other'")


class DeclaredSchemas(AgentCase):
    @with_mesh
    async def test_people_and_models_see_the_schemas_that_the_code_declares(self, mesh: AgentMesh) -> None:
        @mesh.actor("/guests/{id}")
        class Guest(Actor):
            @method
            async def greet(self, name: Name) -> str:
                return name

        @mesh.agent
        async def where(ctx: Context) -> str:
            return await ctx.ask_human("Where?", Name)

        def check() -> None:
            [kind] = self.get("/v1/actor-types")["types"]
            scripted = self.model(["hello"])
            self.ask(self.agent(scripted, tools=[{"type": "actor", "path": "/guests/1", "methods": ["greet"]}]))
            for schema in kind["methods"][0]["input_schema"], scripted.requests[0].body["tools"][0]["function"]:
                self.assertIn('"pattern"', json.dumps(schema))
                self.assertNotIn("x-declared", json.dumps(schema))
            run = self.ask("where", None, "input_required")
            self.assertIn("pattern", run["question"]["schema"])
            self.assertNotIn("x-accepted", json.dumps(run))
            self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": []}, status=400)
            self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": "Köln"})
            self.assertEqual(self.wait_run(run["id"])["output"], "Köln")
            self.assertNotIn("x-accepted", str(list(self.events(run["id"]))))

        async with mesh:
            await asyncio.to_thread(check)
