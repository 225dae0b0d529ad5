"""Plants bugs in the Python SDK of the worker that loads this file. The name of an account selects its bug."""

import copy
from collections.abc import Sequence
from typing import Any

from meshnode import ActorContext, MeshError
from meshnode._worker._typed_turns import Action, TypedTurns

send, with_state, migrate = ActorContext.send, TypedTurns.with_state, TypedTurns._migrate
held: dict[str, Any] = {}


def flaw_of(ctx: ActorContext) -> str:
    return ctx.params["id"].rpartition("-")[0]


def send_wrongly(ctx: ActorContext, *arguments: Any, **options: Any) -> None:
    send(ctx, *arguments, **options)
    message = ctx.outbox[-1]
    match flaw_of(ctx), message["body"]["args"]["transfer"]:
        case "drop", "t1":
            ctx.outbox.pop()
        case "duplicate", "t1":
            ctx.outbox.append(message)
        case "swap", "t1":
            held[ctx.path] = ctx.outbox.pop()
        case "swap", "t2":
            ctx.outbox.append(held[ctx.path])
        case "alter", "t1":
            message["body"]["args"]["amount"] += 1
        case "no-callback", _:
            del message["on_error"]


async def with_refused_state(turns: TypedTurns, instance: Any, newer: Sequence[str], turn: Any, action: Action) -> Any:
    async def act() -> Any:
        instance.state = held.pop(instance.ctx.path, instance.state)
        try:
            return await action()
        except MeshError:
            held[instance.ctx.path] = copy.deepcopy(instance.state)
            raise

    return await with_state(turns, instance, newer, turn, act if flaw_of(instance.ctx) == "keep" else action)


async def migrate_twice(turns: TypedTurns, instance: Any, newer: Sequence[str]) -> bool:
    has_migrated = await migrate(turns, instance, newer)
    if has_migrated and flaw_of(instance.ctx) == "migrate":
        instance.ctx.state["$version"] = "1"
        await migrate(turns, instance, newer)
    return has_migrated


ActorContext.send, TypedTurns.with_state, TypedTurns._migrate = send_wrongly, with_refused_state, migrate_twice
