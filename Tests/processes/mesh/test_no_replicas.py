"""Members that run with --no-replicas: they lend their hardware, and nothing waits for them."""

import json
import os
import signal
import socket
import sys
from unittest import mock

from agent_support import AgentCase
from role_support import FLAG, member, wait_role, wait_warning
from serving_support import ENGINE
from support import ROOT, Mesh, MeshCase, Node

GPU = ["--capability", "gpu.count=1", "--capability", "gpu.0.memory.total=24GiB"]
PREFERS = [{"weight": 1000, "when": 'name == "desk"'}]


class Refusals(MeshCase):
    def test_it_creates_no_mesh_and_its_tag_is_reserved(self) -> None:
        self.refuse(self.refused_start(FLAG), 1, "cannot create a mesh", "--join")
        self.refuse(self.mesh.command("config", "--tag", "mesh.no_replicas=1"), 2, "reserved")
        self.refuse(self.mesh.command("config", environment={"MESHNODE_NO_REPLICAS": "maybe"}), 2, "true or false")

    def first_of_equals(self, *options: str) -> Node:
        self.mesh.token_file = self.mesh.folder / "equals.token"
        self.mesh.token_file.write_text(self.succeed(self.mesh.command("token", "--new", *options)).stdout)
        alpha = self.mesh.node("alpha")
        # A first node needs a seed, too. This one refuses every connection.
        seed = self.enterContext(socket.socket())
        seed.bind((self.mesh.address, 0))
        alpha.start(
            "--join", f"{self.mesh.address}:{seed.getsockname()[1]}", "--token-file", self.mesh.token_file, wait=False
        )
        alpha.wait_until("it listens", (alpha.data / "addresses.json").exists)
        return alpha

    def test_init_waits_for_a_server_that_is_off_but_not_for_it(self) -> None:
        alpha = self.first_of_equals()
        desk, beta = self.mesh.join("desk", FLAG), self.mesh.join("beta")
        alpha.wait_ready()
        remembered = alpha.data / "members"
        alpha.wait_until("it remembers both", lambda: all(n in remembered.read_bytes() for n in (b"desk", b"beta")))
        for node in desk, beta:
            node.kill()
        self.mesh.restart([alpha])
        self.refuse(refusal := alpha.command("init"), 1, "beta cannot be reached")
        self.assertNotIn("desk", refusal.stderr)
        beta.start()
        self.mesh.wait_members(2)
        self.succeed(alpha.command("init"))

    def test_it_does_not_count_for_the_bootstrap(self) -> None:
        alpha = self.first_of_equals("--nodes", "2")
        desk = self.mesh.join("desk", FLAG)
        self.refuse(desk.command("init", "--force"), 1, "cannot bootstrap")
        wait_warning(desk, "this node sees 1")
        beta = self.mesh.join("beta")
        self.mesh.wait_replicas([alpha, beta])
        wait_role(self.mesh.nodes, "desk", "none")


class Lending(AgentCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("server", "--replicas", "1")
        cls.desk = cls.mesh.join("desk", FLAG, *GPU)
        cls.nodes = [cls.node, cls.desk]

    def setUp(self) -> None:
        if not self.desk.running:
            self.desk.start()
        self.mesh.wait_members(2)
        wait_role(self.nodes, "desk", "none")
        self.node.wait_until("its GPU is known", lambda: "gpu.count" in member(self.node, "desk")["capabilities"])

    def hosts(self, **spec: object) -> set[str]:
        """Where an agent's runs execute, when they are started through either node."""
        agent = self.agent(self.model(["Done."]), **spec)
        runs = [self.post_run(agent, {"input": "hello"}, node=node) for node in self.nodes * 3]
        return {step["node"] for run in runs for step in self.get(f"/v1/runs/{run['id']}")["steps"]}

    def replicas(self, name: str, **spec: object) -> set[str]:
        spec = {"command": ENGINE, "replicas": {"min": 2}, **spec}
        document = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": name}, "spec": spec}
        self.succeed(self.desk.command("apply", "-f", "-", input=json.dumps(document)))
        self.addCleanup(self.node.command, "delete", "--kind", "Model", name)
        self.node.wait_until("both are placed", lambda: len(self.get(f"/v1/serving/{name}")["replicas"]) == 2, poll=0.2)
        return {replica["node"] for replica in self.get(f"/v1/serving/{name}")["replicas"]}

    def test_it_takes_only_the_runs_that_ask_for_it(self) -> None:
        self.assertEqual(self.hosts(requires="gpu.count >= 1"), {"desk"})
        self.assertEqual(self.hosts(prefers=PREFERS), {"desk"})
        self.assertEqual(self.hosts(), {"server"})
        self.assertEqual(self.hosts(requires='name != "other"'), {"server"})

    def test_it_takes_only_the_models_that_ask_for_it(self) -> None:
        self.assertEqual(self.replicas("anywhere"), {"server"})
        self.assertEqual(self.replicas("large", gpu={"memory": "8GiB"}), {"desk"})
        self.assertEqual(self.replicas("preferring", prefers=PREFERS), {"desk"})

    def test_it_takes_what_its_own_worker_serves(self) -> None:
        self.enterContext(mock.patch.dict(os.environ, MESHNODE_PYTHON=sys.executable))
        worker = self.mesh.spawn("worker", ROOT / "cluster/compose/testbed/packer.py", node=self.desk)
        self.addCleanup(worker.process.terminate)
        self.node.wait_until("it has registered", lambda: "shout" in str(self.get("/v1/agents")), poll=0.2)
        self.assertIn("HELLO", str(self.ask("shout")["output"]))

    def test_a_model_that_waits_for_it_says_that_it_is_off(self) -> None:
        self.replicas("nightly", gpu={"memory": "8GiB"})
        self.desk.stop()
        wait_warning(self.node, "desk: it is switched off")

    def test_status_shows_it_and_which_members_can_be_lost(self) -> None:
        line = "can be lost without losing a quorum: all members without replicas, and no other"
        for node in self.nodes:
            node.wait_until("all have answered in time", lambda node=node: line in node.command("status").stdout)
            self.assertRegex(node.command("status").stdout, r"(?m)^desk .* none ")
        self.assertEqual(member(self.node, "desk")["tags"], {})
        self.refuse(self.node.command("evict", "desk"), 1, "is running")

    def test_when_it_sleeps_its_run_moves_and_nothing_waits_for_it(self) -> None:
        gate = self.gate()
        model = self.model([gate, "Done."])
        run = self.start(self.agent(model, prefers=PREFERS))
        self.node.wait_until("the model is asked", lambda: model.requests)
        self.addCleanup(self.desk.kill)
        self.desk.process.send_signal(signal.SIGSTOP)
        gate.set()
        self.assertEqual(self.get("/v1/partitions")["missing"], [])
        self.assertEqual(self.get("/v1/actors")["missing"], [])
        self.succeed(self.node.command("status", "--replicated"))
        self.succeed(self.node.command("backup", self.mesh.folder / "night.backup"))
        self.node.wait_until("it is dead", lambda: self.node.state_of("desk") == "dead", poll=0.2)
        self.assertEqual(self.node.status()["mesh"]["health"], "healthy")
        self.assertEqual(self.node.request("GET", "/readyz").status, 200)
        self.assertRegex(self.node.request("GET", "/metrics").body.decode(), r'meshnode_members\{state="dead"\} 0')
        self.node.wait_until("the run ends", lambda: self.get(f"/v1/runs/{run}")["status"] == "completed", poll=0.2)
