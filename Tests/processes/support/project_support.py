"""Projects for `meshnode deploy`, and nodes that can install them without an index."""

import json
import sys

from agent_support import AgentCase
from support import PATIENCE, ROOT, Mesh, wait_until

# Each version has other steps and another contract for `receipt`, so no version can replay another's runs.
SHOP = """
import os
from pydantic import BaseModel
from meshnode import ActorContext, Context, Mesh, MeshError

mesh = Mesh()

class Item(BaseModel):
    name_TAG: str

def charge(item: str) -> None:
    with open(os.environ["CHARGES"], "a") as file:
        file.write(item + "\\n")

@mesh.agent
async def receipt(item: Item) -> str:
    return "TAG"

@mesh.agent(version="TAG")
async def order(item: str, ctx: Context) -> list[str]:
    try:
        await ctx.step("charge_TAG", charge, item, once=True)
    except MeshError as error:
        if error.code != "outcome_unknown":
            raise
    if item.startswith("wait") and await ctx.receive("go", str) == "again":
        await ctx.continue_as_new("after " + item)
    return ["TAG", await ctx.call("receipt", {"name_TAG": item})]

@mesh.actor("/till/{key}")
class Till:
    async def on_receive(self, variable: str, ctx: ActorContext) -> list:
        ctx.state["turns"] = ctx.state.get("turns", 0) + 1
        return ["TAG", ctx.state["turns"], os.environ.get(variable)]
"""


def shop(tag):
    return SHOP.replace("TAG", tag)


class ProjectCase(AgentCase):
    """Each test has a mesh of its own, and a project named shop."""

    @classmethod
    def setUpClass(cls):
        pass

    def setUp(self):
        self.mesh = Mesh()
        self.addCleanup(self.mesh.close)
        self.project, self.charges = self.mesh.folder / "laptop/shop", self.mesh.folder / "charges"
        self.project.mkdir(parents=True)
        first, *others = self.node_names
        self.node = self.mesh.create(first, "--http", f"{self.mesh.address}:0", environment=self.environment())
        self.nodes = [self.node, *(self.mesh.join(name, environment=self.environment()) for name in others)]
        self.mesh.wait_settled()

    def environment(self):
        programs = {"MESHNODE_SDK": str(ROOT / "cluster/sdk"), "MESHNODE_PYTHON": sys.executable}
        return programs | {"CHARGES": str(self.charges), "PIP_NO_INDEX": "1", "UV_OFFLINE": "1", "OPENAI_API_KEY": ""}

    def write(self, files):
        for name, text in files.items():
            (self.project / name).parent.mkdir(parents=True, exist_ok=True)
            (self.project / name).write_text(text)

    def try_deploy(self, files, *flags):
        self.write(files)
        return self.node.command("deploy", self.project, *flags, timeout=2 * PATIENCE)

    def deploy(self, files, *flags):
        """Returns the version."""
        return json.loads(self.succeed(self.try_deploy(files, "-o", "json", *flags)).stdout)["version"]

    def fail_to_deploy(self, files, *parts, flags=(), status=1):
        result = self.try_deploy(files, *flags)
        self.assertEqual(result.returncode, status, result.stderr)
        for part in parts:
            self.assertIn(part, result.stderr)

    def deploys(self):
        return {each["version"]: each for each in self.get("/v1/deploys")["deploys"]}

    def order(self, item="lamp"):
        return self.ask("order", item)["output"]

    def waiting_order(self, item):
        run = self.start("order", f"wait {item}")
        wait_until("it has charged", lambda: self.charges.exists() and f"wait {item}\n" in self.charges.read_text())
        return run

    def finish(self, run, signal="now"):
        self.succeed(self.node.command("runs", "signal", run, "go", signal))
        return self.wait_run(run)
