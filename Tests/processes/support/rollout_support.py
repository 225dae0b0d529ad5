"""A test case that replaces the code of a `kind: Worker`."""

import contextlib
import json
import os
import signal
import sys
from pathlib import Path

from serving_support import ServingCase
from support import ROOT

# isort: split
import agent_client

# Each release renames a step, so that a run stalls on any other.
SHOP = """
import asyncio, logging, os
from meshnode import ActorContext, Context, Mesh

mesh = Mesh()
name, version = os.environ["MESHNODE_WORKER"], os.environ.get("VERSION")

def charge(item):
    print("printed", item)
    logging.getLogger("bank").error("declined %s\\n<b>twice</b>", item)

@mesh.agent(name + "-pay", version=version)
async def pay(item: str, ctx: Context) -> str:
    await ctx.step("charge", charge, item, once=True)
    return "RELEASE"

@mesh.agent(name, version=version)
async def order(item: str, ctx: Context) -> str:
    ctx.log.info("ordered %s", item)
    await ctx.step("reserveRELEASE", str, item)
    if item == "sofa":
        await ctx.ask_human("Ship it?", bool)
    return "RELEASE" + await ctx.call(pay, item)

@mesh.agent(name + "-watch", background=True)
async def watch() -> None:
    try:
        await asyncio.Event().wait()
    finally:
        print(name, "RELEASE has stopped watching")

@mesh.actor("/" + name + "/{id}")
class Till:
    async def on_receive(self, message: dict, ctx: ActorContext) -> str:
        return "RELEASE"

mesh.run()
"""


def has_old_and_new(view):
    return [(each["state"], each["outdated"]) for each in view["replicas"]] == [("ready", True), ("ready", False)]


class ShopCase(ServingCase):
    layout = (("alpha", 0),)

    def roll_out(self, name, release, declares=True, before="", **spec):
        file = self.mesh.folder / f"{name}{release}.py"
        file.write_text(before + SHOP.replace("RELEASE", release).replace("Till", name.title() + "Till"))
        env = {"PYTHONPATH": str(ROOT / "cluster/sdk/python"), **({"VERSION": release} if declares else {})}
        return self.deploy(name, "Worker", command=[sys.executable, str(file)], env=env, **spec)

    def cli(self, *arguments):
        return self.succeed(self.node.command(*arguments)).stdout

    def get(self, path):
        return self.node.request("GET", path).json

    def until(self, run, field):
        return self.node.wait_until(f"it has {field}", lambda: self.get(f"/v1/runs/{run}").get(field), poll=0.1)

    def start(self, agent, item, until="ended"):
        run = agent_client.start_run(self.node, agent, {"input": item})
        self.until(run, until)
        return run

    def failing(self):
        warnings = [each for each in self.node.status()["node"]["warnings"] if each.startswith("the worker")]
        return "\n".join(warnings)

    def wait_kept(self):
        self.node.wait_until("it is kept", lambda: "open runs only" in self.cli("workers"), poll=0.2)

    def crash(self, file):
        for pid in self.programs():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if file in Path(f"/proc/{pid}/cmdline").read_text():
                    os.kill(pid, signal.SIGKILL)

    def logs(self, run, count):
        def read():
            lines = map(json.loads, self.cli("logs", "--run", run[:12], "-o", "json").splitlines())
            found = [(each["level"], each["message"]) for each in lines if each["part"] == "serving"]
            return len(found) >= count and found

        return self.node.wait_until("the lines arrive", read, poll=0.2)
