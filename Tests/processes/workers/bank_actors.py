"""The worker of test_actor_runs.py. A turn or a step that is held goes on when the file with that name exists."""

import asyncio
import functools
import os
import pathlib
from typing import Any

from pydantic import BaseModel

from meshnode import Actor, ActorCall, Context, Mesh, MeshError, Retry, method

mesh = Mesh()
# A team's worker needs names of its own.
PREFIX = os.environ.get("PREFIX", "")


async def hold(name: str) -> None:
    pathlib.Path(f"{name}.reached").touch()
    while not pathlib.Path(name).exists():
        await asyncio.sleep(0.02)


class Wallet(BaseModel):
    balance: int = 100
    heard: list[Any] = []


@mesh.actor(f"/{PREFIX}accounts/{{user}}", name=f"{PREFIX}account", retry=Retry(attempts=2))
class Account(Actor[Wallet]):
    @method
    async def debit(self, amount: int, gate: str = "") -> int:
        """Takes money from the account."""
        if gate:
            await hold(gate)
        if amount > self.state.balance:
            raise MeshError("no_funds", "the balance is too low", hint="pay in", details={"has": self.state.balance})
        self.state.balance -= amount
        return self.state.balance

    @method
    async def fault(self) -> None:
        self.state.balance = 0
        raise ValueError("broken")

    @method
    async def text(self, length: int, part: str = "x") -> str:
        return part * length

    @method
    async def read(self) -> Wallet:
        return self.state

    @method
    async def begin(self, agent: str, input: Any = None, listens: bool = True, refuses: bool = False) -> str:
        if not listens:
            return self.ctx.start(agent, input)
        run = self.ctx.start(agent, input, on_reply=self.me.replied(), on_error=self.me.failed())
        if refuses:
            raise MeshError("refused", "after the start")
        return run

    async def replied(self) -> None:
        if run := self.ctx.reply_run:
            self.state.heard.append({"run": run, "size": len(await mesh.get_run(run).result())})
        else:
            self.state.heard.append(self.ctx.reply)

    async def failed(self) -> None:
        self.state.heard.append({"code": self.ctx.error.code, "run": self.ctx.error.details["run"]})


async def act(steps: list[dict[str, Any]], ctx: Context) -> Any:
    """Takes the steps, and returns the result of the last."""
    result = None
    for index, step in enumerate(steps):
        if "hold" in step:
            await ctx.step("hold", hold, step["hold"])
        elif "needs" in step:
            await ctx.step("needs", exists, step["needs"])
        elif "undo" in step:
            await ctx.with_options(undo=functools.partial(refund, ctx, step["undo"])).step("buy", exists, ".")
        elif "chat" in step:
            own = {"tools": [Account.at(step["user"]).debit]} if "user" in step else {"tools_of": step["chat"]}
            result = await ctx.chat(step["chat"], "Pay.", **own)
        elif "owner" in step:
            result = ctx.owner
        elif "returns" in step:
            result = "y" * step["returns"]
        elif "continues" in step:
            return await ctx.continue_as_new(steps[index + 1 :])
        elif "body" in step:
            result = await ctx.call(step["path"], step["body"])
        elif "delay" in step:
            await ctx.tell(ActorCall(step["path"], step["method"], step.get("args", {})), delay=step["delay"])
        else:
            call = ActorCall(step["path"], step["method"], step.get("args", {}))
            result = await ctx.call(call, timeout=step.get("timeout"))
    return result


@mesh.agent(name=f"{PREFIX}insist")
async def insist(user: str, ctx: Context) -> list[str]:
    """Debits in steps that are retried, and then waits for the file `{user}-end`."""
    retry, codes = Retry(attempts=2, delay=0.01), []

    async def debit(amount: int, timeout: float | None) -> None:
        await ctx.call(Account.at(user).debit(amount, gate=user), timeout=timeout)

    async def disguised() -> None:
        try:
            await ctx.step("inner", debit, 4, 0.05)
        except MeshError:
            raise ValueError("no answer") from None

    async def answered() -> None:
        await ctx.call(Account.at(f"{user}-known").debit(60))
        raise ValueError("after the debit")

    for step in (
        lambda: ctx.with_options(retry=retry).step("a", debit, 1, 0.05),
        lambda: ctx.with_options(retry=retry, timeout=0.5).step("b", debit, 2, None),
        lambda: ctx.with_options(retry=retry).step("c", disguised),
        lambda: ctx.step("d", debit, 8, 0.05, retry=retry),
        lambda: ctx.with_options(retry=retry).step("e", answered),
    ):
        try:
            await step()
        except Exception as error:
            codes.append(getattr(error, "code", type(error).__name__))
    await ctx.step("hold", hold, f"{user}-end")
    return codes


async def refund(ctx: Context, path: str, _: None) -> None:
    await ctx.call(ActorCall(path, "debit", {"amount": -1}))


async def exists(name: str) -> None:
    if not pathlib.Path(name).exists():
        raise MeshError("missing", f"there is no {name}")


mesh.agent(name=f"{PREFIX}act")(act)
mesh.agent(name=f"{PREFIX}quiet", record_steps=False)(act)
