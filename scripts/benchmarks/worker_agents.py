"""The Python worker of `scripts/bench workers --only languages`. worker_agents.ts has the same agents."""

from meshnode import Context, Mesh
from workloads import IN_FLIGHT, STEPS

mesh = Mesh(slots=4 * IN_FLIGHT)


@mesh.agent
async def increment(value: int) -> int:
    return value + 1


@mesh.agent
async def chain(ctx: Context) -> int:
    value = 0
    for _ in range(STEPS):
        value = await ctx.step("increment", increment, value)
    return value


@mesh.agent
async def parent(ctx: Context) -> int:
    value = 0
    for _ in range(STEPS):
        value = await ctx.call(increment, value)
    return value


if __name__ == "__main__":
    mesh.run()
