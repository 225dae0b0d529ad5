"""A backup holds the runs of a Python agent. Tests/integration/test_backup.py takes one of three nodes under load."""

import unittest

from sdk_support import start_worker
from support import PATIENCE, MeshCase

# isort: split
from meshnode import SyncClient

PREFIXED_KEY = "near-7c41e9b05d2a-1.2.3-desk"
AGENT = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()

def charge(item: str) -> None:
    with open("charges", "a") as file:
        print(item, file=file)

@mesh.agent
async def order(item: str, ctx: Context) -> str:
    await ctx.step("charge", charge, item)
    address = await ctx.ask_human("Where to?")
    return f"{item} goes to {address}, after {len(await ctx.history())} messages"
"""


class BackupRuns(MeshCase):
    def test_an_open_run_continues_on_a_restored_node(self):
        alpha, backup = self.mesh.create("alpha"), self.mesh.folder / "mesh.backup"
        (self.mesh.folder / "shop.py").write_text(AGENT)
        worker = start_worker(self.mesh, [alpha], "shop.py")
        with SyncClient(data=alpha.data) as client:
            ended = client.start("order", "lamp", session="ann")
            ended.wait(PATIENCE)
            ended.resume("Oslo")
            ended.result(PATIENCE)
            waiting = client.start("order", "desk", session="ann", idempotency_key=PREFIXED_KEY)
            self.assertEqual(waiting.wait(PATIENCE).status, "input_required")
            self.succeed(alpha.command("backup", backup))
            client.start("order", "chair").wait(PATIENCE)
        worker.process.kill()
        alpha.kill()

        beta = self.mesh.node("beta")
        self.succeed(self.mesh.command("restore", backup, "--no-paused", "--data", beta.data))
        start_worker(self.mesh, [beta.start()], "shop.py")
        with SyncClient(data=beta.data) as client:
            self.assertEqual(client.get_run(ended.id).result(PATIENCE), "lamp goes to Oslo, after 0 messages")
            self.assertEqual(client.start("order", "desk", session="ann", idempotency_key=PREFIXED_KEY).id, waiting.id)
            client.get_run(waiting.id).resume("Rome")
            self.assertEqual(client.get_run(waiting.id).result(PATIENCE), "desk goes to Rome, after 2 messages")
            self.assertEqual([run.input for run in client.runs()], ["desk", "lamp"])
        self.assertEqual((self.mesh.folder / "charges").read_text().split(), ["lamp", "desk", "chair"])

    def test_an_erasure_in_a_paused_mesh_says_that_it_must_be_repeated(self):
        alpha, backup = self.mesh.create("alpha"), self.mesh.folder / "mesh.backup"
        (self.mesh.folder / "shop.py").write_text(AGENT)
        worker = start_worker(self.mesh, [alpha], "shop.py")
        with SyncClient(data=alpha.data) as client:
            run = client.start("order", "desk", session="visit", user="ann")
            self.assertEqual(run.wait(PATIENCE).status, "input_required")
        self.succeed(alpha.command("backup", backup))
        worker.process.kill()
        alpha.kill()

        beta = self.mesh.node("beta")
        self.succeed(self.mesh.command("restore", backup, "--data", beta.data))
        refused = beta.start().command("users", "erase", "ann")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("cannot end while the mesh is paused", refused.stderr)
        self.assertIn("repeat it after 'meshnode resume'", refused.stderr)

        self.succeed(beta.command("resume"))
        self.succeed(beta.command("users", "erase", "ann"))
        self.assertEqual(beta.request("GET", f"/v1/runs/{run.id}").status, 404)
        self.assertEqual(beta.request("GET", "/v1/sessions").json["sessions"], [])


if __name__ == "__main__":
    unittest.main()
