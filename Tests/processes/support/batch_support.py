"""A test case for batches, and its agents."""

import json

from engine_support import EngineCase

AGENTS = """
from meshnode import Retry
from pydantic import BaseModel

class Order(BaseModel):
    order_id: str
    price: float
    count: int = 1
    paid: bool | None = None

@mesh.agent
async def anything(value: dict) -> dict:
    return value

@mesh.agent
async def order(order: Order) -> str:
    return order.order_id

@mesh.agent
async def same(text: str, ctx: Context) -> str:
    return "".join([text, *(f" {file.size}" for file in ctx.files)])

@mesh.agent
async def flaky(name: str, ctx: Context) -> str:
    await ctx.step("begin", note, name)
    if "slow" in name:
        await ctx.step("hold", until, "open")
    if "bad" in name and not os.path.exists(name.split(".")[0]):
        raise ValueError("it is down")
    return name

@mesh.agent
async def payer(name: str, ctx: Context) -> str:
    async def pay() -> str:
        await note(name)
        if "slow" in name:
            await until("bank")
        return ctx.idempotency_key

    return await ctx.step("pay", pay, once=True)

@mesh.agent
async def many(count: int, ctx: Context) -> int:
    names = ["many.good", *(f"many.bad{n}" for n in range(count))]
    results = await ctx.traverse(names, flaky, concurrency=20, return_exceptions=True)
    if any(isinstance(result, Exception) for result in results):
        raise ValueError("some failed")
    return len(results)

seen = set()

@mesh.agent
async def shaky(name: str) -> None:
    await note(name)
    if name not in seen or "bad" in name and not os.path.exists(name.split(".")[0]):
        seen.add(name)
        raise ValueError("it is down")

@mesh.agent
async def trying(names: list[str], ctx: Context) -> None:
    lanes = 1 if "serial" in names[0] else 3
    if any(await ctx.traverse(names, shaky, concurrency=lanes, retry=Retry(2, delay=0.1), return_exceptions=True)):
        raise ValueError("some failed")
"""


class BatchCase(EngineCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def write(self, name, content=""):
        path = self.mesh.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return path

    def each(self, agent, name, content, *flags):
        return self.node.command("run", agent, "--each", self.write(name, content), *flags)

    def retry(self, run, *flags):
        return self.succeed(self.node.command("runs", "retry", run, *flags)).stdout.strip()

    def column(self, result, name, code=0):
        self.assertEqual(result.returncode, code, result.stderr)
        return [json.loads(line)[name] for line in result.stdout.splitlines()]
