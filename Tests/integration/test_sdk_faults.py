"""Python agents on three nodes, while workers and nodes are killed."""

import asyncio
import collections
import itertools
import os
import random
import unittest

from sdk_support import eventually, sockets, start_worker
from support import PATIENCE, MeshCase

# isort: split
from meshnode import AgentMesh, MeshTimeout

SEED = int(os.environ.get("SEED", "30"))
STEPS, IN_FLIGHT, ROUNDS = 4, 8, 2

# Logs each execution of a step, and each time that the handler sees a step's recorded result.
WORKER = f"""
import asyncio, os, sys
from collections.abc import AsyncIterator
from meshnode import AgentMesh, Context

mesh = AgentMesh()
log = os.open("steps.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

async def work(name: str) -> str:
    token = os.urandom(6).hex()
    os.write(log, f"executed {{name}} {{token}}\\n".encode())
    if name == "job0.1" and not os.path.exists("crashed"):
        # At least this step is interrupted, wherever the kills fall.
        open("crashed", "w").close()
        os.execv(sys.executable, sys.orig_argv)
    await asyncio.sleep(0.03)
    return token

async def step(ctx: Context, name: str) -> str:
    token = await ctx.step("work", work, name)
    os.write(log, f"recorded {{name}} {{token}}\\n".encode())
    return token

@mesh.agent
async def leaf(name: str, ctx: Context) -> str:
    return await step(ctx, name)

@mesh.agent
async def job(name: str, ctx: Context) -> AsyncIterator[list[str]]:
    for number in range({STEPS}):
        yield [f"{{name}}.{{number}}", await step(ctx, f"{{name}}.{{number}}")]
    own, child = await asyncio.gather(step(ctx, f"{{name}}.own"), ctx.call(leaf, f"{{name}}.child"))
    yield [f"{{name}}.own", own]
    yield [f"{{name}}.child", child]

@mesh.agent
async def approval(ctx: Context) -> list:
    return [await step(ctx, "approval"), await ctx.ask_human("Go?", bool)]

@mesh.actor("/tally/{{key}}")
class Tally:
    async def on_receive(self, amount: int, ctx) -> int:
        ctx.state["sum"] = ctx.state.get("sum", 0) + amount
        return ctx.state["sum"]
"""


class Faults(MeshCase):
    def test_every_run_completes_and_no_recorded_step_runs_again(self):
        self.nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        (self.mesh.folder / "jobs.py").write_text(WORKER)
        self.workers = [self.worker(number) for number in range(2)]
        results = asyncio.run(asyncio.wait_for(self.exercise(), 8 * PATIENCE))

        recorded, executions = {}, collections.Counter()
        for line in (self.mesh.folder / "steps.log").read_text().splitlines():
            what, name, token = line.split()
            if what == "executed":
                self.assertNotIn(name, recorded, f"a recorded step ran again; seed {SEED}")
                executions[name] += 1
            else:
                self.assertEqual(recorded.setdefault(name, token), token, f"{name} has two results; seed {SEED}")
        self.assertEqual(results, recorded)
        self.assertGreater(executions["job0.1"], 1)

    def worker(self, number):
        return start_worker(self.mesh, self.nodes[number:] + self.nodes[:number], "jobs.py")

    async def exercise(self):
        """The result of every step, as the clients got it."""
        results, numbers, is_done = {}, itertools.count(), asyncio.Event()
        self.completed = 0

        async def load():
            while not is_done.is_set():
                chunks = []
                try:
                    async for chunk in client.stream("job", f"job{next(numbers)}", timeout=PATIENCE):
                        chunks.append(chunk)
                except MeshTimeout as error:
                    run = await client.get_run(error.request_id).get()
                    logs = [node.tail() for node in self.nodes] + [worker.text() for worker in self.workers]
                    self.fail("\n".join([f"seed {SEED}: after {chunks}", run.model_dump_json(indent=1), *logs]))
                self.assertEqual(len(chunks), STEPS + 2, chunks)
                results.update(chunks)
                await client.ask("/tally/jobs", 1, timeout=2 * PATIENCE)
                self.completed += 1

        async def faults():
            await self.inject_faults()
            is_done.set()

        async with AgentMesh(sockets(self.nodes)) as client:
            waiting = await client.start("approval")
            self.assertEqual((await waiting.wait()).status, "input_required")
            await asyncio.gather(faults(), *(load() for _ in range(IN_FLIGHT)))
            self.assertEqual(await client.ask("/tally/jobs", 0), self.completed)

            for worker in self.workers:
                worker.process.kill()
            await asyncio.to_thread(self.mesh.restart, self.nodes)
            await asyncio.to_thread(self.worker, 0)
            [question] = await waiting.questions()
            await waiting.resume(True, question=question)
            results["approval"], answer = await waiting.result()
            self.assertIs(answer, True)
        return results

    async def inject_faults(self):
        generator = random.Random(SEED)
        for _ in range(ROUNDS):
            for kind in generator.sample(["worker", "worker", "node"], 3):
                await self.more_runs_complete()
                await asyncio.sleep(generator.uniform(0, 0.3))
                if kind == "worker":
                    number = generator.randrange(len(self.workers))
                    self.workers[number].process.kill()
                    self.workers[number] = await asyncio.to_thread(self.worker, number)
                else:
                    # The clients and the workers begin at the first two.
                    node = generator.choice(self.nodes[:2])
                    address = node.address
                    node.kill()
                    await self.more_runs_complete()
                    await asyncio.to_thread(node.start, "--bind", address)

    async def more_runs_complete(self):
        goal = self.completed + IN_FLIGHT // 2

        async def is_reached():
            return self.completed >= goal

        await eventually(is_reached)


if __name__ == "__main__":
    unittest.main()
