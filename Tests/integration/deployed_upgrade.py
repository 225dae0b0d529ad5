"""A test case in which a mesh of 0.7.0 with a deployed project is upgraded under load, by the steps of the manual.

A node that is stopped lets its steps finish, so every effect must happen exactly once.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import random
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from project_support import ProjectCase
from run_load import WORKER, Accepted, RunLoad
from sandbox_support import obey, rounds
from support import DATA_FORMAT, PATIENCE, ROOT, Node, data_format, wait_format, wait_until
from upgrade_support import LAST_RELEASE, program_in, unpack_sdks

SHOP = """
import os, time
from pathlib import Path

import meshnode
from meshnode import Context, Mesh

mesh, ledger = Mesh(), Path(os.environ["CHARGES"])

def record(effect: str) -> None:
    with ledger.open("a") as file:
        file.write(effect + "\\n")

def ship(name: str, ctx: Context) -> None:
    with ledger.with_name("keys-" + name).open("a") as file:
        file.write(ctx.idempotency_key + "\\n")
    if not ledger.with_name("open-" + name).exists():
        raise ConnectionError("the warehouse is closed")
    record(name + "/ship")

@mesh.agent
async def order(name: str, ctx: Context) -> str:
    await ctx.step("reserve", record, name + "/reserve")
    await ctx.step("charge", record, name + "/charge", once=True)
    await ctx.step("ship", ship, name, ctx)
    await ctx.step("bill", record, name + "/bill", once=True)
    return "TAG"

@mesh.agent
async def remind(seconds: int, ctx: Context) -> float:
    began = await ctx.step("begin", time.time)
    await ctx.sleep(seconds)
    await ctx.step("remind", record, f"reminder-{seconds}", once=True)
    return await ctx.step("end", time.time) - began

@mesh.agent
async def about(_: str) -> list[str]:
    return ["TAG", *(file.read_text() for file in sorted(Path(meshnode.__file__).parent.glob("*.py")))]
"""
TOOL = """#!/bin/sh
name=$(cut -d '"' -f 4)
echo "$name" >>"$CHARGES"
printf %s "$name"
"""
# The upgrade's length is unknown, so the test awaits the first of these timers that outlasts it, and cancels the rest.
TIMERS = [round(10 * 1.3**power) for power in range(20)]


class DeployedUpgradeCase(ProjectCase):
    node_names = ("alpha", "beta", "gamma")
    variable: str
    """The environment variable that names the old program. scripts/integration looks for it in the test's file."""

    def setUp(self) -> None:
        super().setUp()
        for node in self.nodes:
            wait_format(node, DATA_FORMAT - 1)

    def environment(self) -> dict[str, str]:
        """`setUp` starts nodes of the release. Each has its own SDK, which an upgrade replaces in place."""
        if not hasattr(self, "new"):
            self.new, self.old = self.mesh.binary, program_in(self.variable)
            self.mesh.binary, self.old_sdks = self.old, unpack_sdks(self.mesh, LAST_RELEASE)
        sdk = self.mesh.folder / f"sdk-{len(self.mesh.nodes)}"
        sdk.symlink_to(self.old_sdks)
        own = {"MESHNODE_SDK": str(sdk), "PYTHONPATH": "", "STEPS_LOG": str(self.mesh.folder / "steps.log")}
        return super().environment() | own

    # The project and its load

    def deploy_project(self, shop: str = SHOP) -> str:
        tool = {"type": "exec", "command": ["./record.sh"], "parameters": {"name": {"type": "string"}}}
        tools = [{**tool, "name": "note"}, {**tool, "name": "refund", "once": True, "requires_approval": True}]
        desk = self.definition("desk", self.model(obey), tools=tools)
        self.write({"record.sh": TOOL, "desk.yaml": desk, "load_agents.py": WORKER.read_text()})
        (self.project / "record.sh").chmod(0o755)
        return self.deploy({"shop.py": shop.replace("TAG", "first")})

    def prepare_load(self) -> None:
        self.turns: list[str] = []
        self.effects: list[str] = []
        self.load = RunLoad(self.mesh, self.nodes, seed=1, is_deployed=True)
        self.load.other_agents = {"about", "desk", "order", "remind"}

    def begin(self, agent: str, name: str, value: Any, **fields: str) -> Accepted:
        body, generator = {"input": value, **fields}, random.Random(name)
        path = f"/v1/agents/{agent}/run"
        response = self.load.request(generator, "POST", path, body, Prefer="respond-async", Idempotency_Key=name)
        self.assertEqual(response.status, 202, response.body)
        return Accepted(agent, name, response.json["id"])

    def end(self, run: Accepted, status: str = "completed") -> Any:
        self.load.finish(random.Random(run.name), run)
        self.assertEqual(run.view["status"], status, run.view)
        return run.view["output"]

    def talk(self) -> None:
        for number in itertools.count():
            if self.load.stopped.wait(0.5):
                return
            name = f"note-{number}"
            turn = rounds(["note", {"name": name}])
            self.assertEqual(json.loads(self.end(self.begin("desk", name, turn, session="talk"))), [name])
            self.turns.append(turn)
            self.effects.append(name)

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        with concurrent.futures.ThreadPoolExecutor() as pool, self.load.running():
            self.talking = pool.submit(self.talk)
            yield
        self.talking.result()

    def wait_for_progress(self) -> None:
        goal = len(self.turns) + 2
        self.load.wait_for_progress()
        wait_until("the YAML agent goes on", lambda: len(self.turns) >= goal or self.talking.done())
        if self.talking.done():
            self.talking.result()

    def ask_for_refund(self) -> Accepted:
        calls = ["note", {"name": "before-refund"}], ["refund", {"name": "refund"}]
        run = self.begin("desk", "refund", rounds(*calls), session="refund")
        wait_until("it asks", lambda: self.get(f"/v1/runs/{run.id}")["status"] == "input_required")
        self.effects += ["before-refund", "refund"]
        return run

    def start_timers(self) -> dict[int, Accepted]:
        timers = {each: self.begin("remind", f"reminder-{each}", each) for each in TIMERS}
        for run in timers.values():
            wait_until("it sleeps", lambda run=run: len(self.get(f"/v1/runs/{run.id}")["steps"]) >= 2)
        return timers

    def fail_order(self, name: str) -> Accepted:
        run = self.begin("order", name, name)
        self.end(run, "failed")
        self.assertIn("the warehouse is closed", run.view["error"]["message"])
        return run

    def retry(self, node: Node, run: Accepted, *flags: str) -> None:
        """Only the failed step and the last one execute, and the failed one keeps its idempotency key."""
        (self.mesh.folder / f"open-{run.name}").touch()
        result = self.succeed(node.command("runs", "retry", run.id, *flags))
        self.assertEqual(self.end(Accepted("order", run.name, result.stdout.strip())), "first")
        keys = (self.mesh.folder / f"keys-{run.name}").read_text().split()
        self.assertEqual(keys, 2 * keys[:1])
        self.effects += [f"{run.name}/{step}" for step in ("reserve", "charge", "ship", "bill")]

    def check_version(self, tag: str, sdk: Path) -> None:
        found, *sources = self.ask("about")["output"]
        self.assertEqual(found, tag)
        wanted = [file.read_text() for file in sorted(sdk.glob("python/meshnode/*.py"))]
        self.assertTrue(sources == wanted, f"the worker does not use {sdk}")

    # The upgrade

    def upgrade_all(self) -> Iterator[None]:
        """Yields twice while both programs run. One node goes back to the old program, and is upgraded last."""
        alpha, beta, gamma = self.nodes
        for restarts in [(beta, self.new)], [(alpha, self.new), (beta, self.old), (gamma, self.new)]:
            for restart in restarts:
                self.restart(*restart)
                self.assertEqual([data_format(node) for node in self.nodes], 3 * [DATA_FORMAT - 1])
            yield
        self.restart(beta, self.new)
        for node in self.nodes:
            wait_format(node)

    def restart(self, node: Node, program: str) -> None:
        print(f"{node.name} gets {program} after {len(self.load.accepted)} runs; workers on {self.hosts()}", flush=True)
        address = node.address
        self.assertEqual(node.stop(), 0)
        self.wait_for_progress()
        sdk = Path(node.environment["MESHNODE_SDK"])
        sdk.unlink()
        sdk.symlink_to(ROOT / "cluster/sdk" if program == self.new else self.old_sdks)
        self.mesh.binary = program
        node.start("--bind", address)
        node.wait_until("the next node can go", lambda: node.command("status", "--replicated").returncode == 0)
        node.wait_until("both files have their two workers", lambda: len(self.hosts()) == 4)
        self.wait_for_progress()

    def hosts(self) -> list[str]:
        """The nodes of the project's workers."""
        return sorted(each["node"] for each in self.get("/v1/workers")["workers"] if each.get("release"))

    def end_timers(self, timers: dict[int, Accepted], began: float, seconds: float) -> None:
        """The timers started no earlier than `began`, and the upgrade has ended `seconds` after that."""
        last = next(each for each in timers if each > seconds)
        for run in (run for each, run in timers.items() if each > max(last, time.monotonic() - began + 30)):
            self.cancel(run.id)
            self.end(run, "canceled")
        for each, run in timers.items():
            if not run.view:
                path = f"/v1/runs/{run.id}"
                wait_until(f"{run.name} ends", lambda path=path: self.get(path)["ended"], each + PATIENCE, poll=1)
                self.assertGreaterEqual(self.end(run), each)
                self.effects.append(run.name)

    def check_effects(self) -> None:
        self.assertEqual(self.load.broken_promises(), [])
        steps = [step for run in self.load.accepted for step in self.load.tokens(run)]
        for stage in "began", "ended":
            self.check_once(steps, [entry["step"] for entry in self.load.log() if entry["what"] == stage])
        self.check_once(self.effects, self.charges.read_text().split())
        self.assertEqual(self.load.user_messages("desk", "talk"), self.turns)
        print(f"{len(self.load.accepted)} runs with {len(steps)} steps, and {len(self.effects)} other effects")

    def check_once(self, expected: list[str], found: list[str]) -> None:
        wanted, happened = collections.Counter(expected), collections.Counter(found)
        self.assertEqual({"lost": list(wanted - happened), "extra": list(happened - wanted)}, {"lost": [], "extra": []})

    def check_health(self) -> None:
        for node in self.nodes:
            node.wait_until("the mesh is healthy", lambda node=node: node.status()["mesh"]["health"] == "healthy")
            self.succeed(node.command("status", "--replicated"))
        self.succeed(self.node.command("partitions", "--verify"))
