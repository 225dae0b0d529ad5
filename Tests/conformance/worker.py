"""Executes the programs of cases.yaml with the Python SDK."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from meshnode import Context, Mesh, MeshError, Retry, RetryAfter

Operation = dict[str, Any]


@dataclass
class Verdict:
    spam: bool


def log(ctx: Context, effect: str, key: str = "") -> int:
    """Returns how often the effect has happened before."""
    file = Path(ctx.agent.partition(".")[0])
    count = sum(line.startswith(f"{effect}\t") for line in file.read_text().splitlines())
    with file.open("a") as stream:
        stream.write(f"{effect}\t{key}\t{os.environ['WORKER']}\n")
    return count


async def act(ctx: Context, effect: str, script: list[str], operation: Operation) -> Any:
    action = script[min(log(ctx, effect, ctx.idempotency_key), len(script) - 1)]
    for chunk in operation.get("chunks", []):
        await ctx.chunk(chunk)
    if "tokens" in operation:
        ctx.report_usage(tokens_in=operation["tokens"])
    match action:
        case "throw":
            raise ValueError("broken")
        case "refuse":
            raise MeshError("refused", "not today")
        case "busy":
            raise RetryAfter(0.001)
        case "wait":
            try:
                while not Path(ctx.agent.partition(".")[0] + ".open").exists():
                    await asyncio.sleep(0.02)
            except asyncio.CancelledError:
                log(ctx, f"stopped {effect}")
                raise
    return operation.get("value", effect)


async def step(ctx: Context, operation: Operation, input: Any) -> Any:
    async def undo(value: str) -> None:
        await act(ctx, f"undo {value}", operation["undo"], {})

    name, steps = operation["step"], ctx
    options = {
        "timeout": seconds(operation.get("timeout_ms")),
        "retry": Retry(operation["tries"], delay=operation.get("pause_ms", 1) / 1000) if "tries" in operation else None,
        "undo": undo if "undo" in operation else None,
    }
    if any(options.values()):
        steps = ctx.with_options(**options)
    arguments = ctx, input if name == "input" else name, operation.get("does", ["return"]), operation
    return await steps.step(name, act, *arguments, once="once" in operation, returns=type_of(operation))


def seconds(milliseconds: int | None) -> float | None:
    return milliseconds and milliseconds / 1000


def type_of(operation: Operation) -> Any:
    return int if "integer" in operation else Any


async def lookup(order: int, ctx: Context) -> str:
    log(ctx, f"lookup {order}", ctx.idempotency_key)
    if order == 0:
        raise MeshError("refused", "no such order")
    return "shipped"


async def approve(ctx: Context) -> int:
    return await ctx.ask_human("How much?", int)


async def perform(ctx: Context, operation: Operation, input: Any) -> Any:
    timeout = seconds(operation.get("timeout_ms"))
    match operation:
        case {"step": _}:
            return await step(ctx, operation, input)
        case {"call": agent}:
            return await ctx.call(agent, operation.get("with"), timeout=timeout)
        case {"traverse": agent, "with": inputs}:
            return await ctx.traverse(inputs, agent, concurrency=operation["concurrency"], retry=operation.get("tries"))
        case {"stream": agent}:
            return [chunk async for chunk in ctx.stream(agent, 0)]
        case {"all": programs}:
            return await ctx.sequence([partial(execute, ctx, program, input) for program in programs])
        case {"race": programs}:
            return await ctx.race([partial(execute, ctx, program, input) for program in programs])
        case {"sleep": milliseconds}:
            return await ctx.sleep(milliseconds / 1000)
        case {"ask": prompt}:
            return await ctx.ask_human(prompt, int, timeout=timeout)
        case {"receive": name}:
            return await ctx.receive(name, type_of(operation), timeout=timeout)
        case {"patched": name, "then": program}:
            return await execute(ctx, program, input) if await ctx.patched(name) else False
        case {"chat": model, "typed": _}:
            return {"spam": (await ctx.chat(model, "Spam?", returns=Verdict)).spam}
        case {"chat": model}:
            return await ctx.chat(model, "Help.", tools=[lookup, approve], max_turns=3)
        case {"try": inner}:
            try:
                return await perform(ctx, inner, input)
            except Exception as error:
                return error.code if isinstance(error, MeshError) else "handler_error"
        case {"fail": code}:
            raise MeshError(code, "on purpose")
        case {"return": value}:
            return input if value == "input" else value
        case {"uuid": effect}:
            log(ctx, effect, str(await ctx.uuid()))
            return None
        case {"continue_below": limit}:
            return await ctx.continue_as_new(input + 1) if input < limit else input
    raise NotImplementedError(operation)


async def execute(ctx: Context, program: list[Operation], input: Any) -> list[Any]:
    return [await perform(ctx, operation, input) for operation in program]


def define(name: str, program: list[Operation], streams: bool, **options: Any) -> None:
    async def returning(input: Any, ctx: Context) -> list[Any]:
        return await execute(ctx, program, input)

    async def streaming(input: Any, ctx: Context) -> AsyncIterator[list[Any]]:
        for operation in program:
            yield [await perform(ctx, operation, input)]

    mesh.agent(name, **options)(streaming if streams else returning)


mesh = Mesh()
for definition in json.loads(Path(os.environ["AGENTS"]).read_text()):
    define(**definition)
