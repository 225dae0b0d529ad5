"""Served models on three nodes. Requests enter at the node without a GPU, so all of them cross the mesh."""

import json
import unittest

from serving_support import ServingCase, text_of

# isort: split
import agent_client
import real_model

GPU = {"memory": "8GiB"}


class ThreeNodes(ServingCase):
    layout = (("alpha", 0), ("beta", 1), ("gamma", 1))

    def test_conversations_keep_their_replica(self):
        self.deploy("pair", gpu=GPU, replicas={"min": 2})
        self.assertEqual({each["node"] for each in self.wait_ready("pair", 2)}, {"beta", "gamma"})
        first = [self.engine("pair", f"topic {number}")["pid"] for number in range(24)]
        self.assertEqual([self.engine("pair", f"topic {number}", "more")["pid"] for number in range(24)], first)
        self.assertEqual(len(set(first)), 2)

    def test_a_large_request_arrives_and_a_disconnect_cancels(self):
        self.deploy("remote", gpu=GPU)
        self.assertEqual(self.engine("remote", "x" * 900_000)["size"], 900_000)
        gate = self.mesh.folder / "never"
        self.stream("remote", f"hold {gate}").close()
        self.node.wait_until("the engine sees the hang-up", gate.with_suffix(".closed").exists)

    def test_a_drain_moves_the_replica_and_lets_streams_finish(self):
        self.deploy("moving", gpu=GPU, prefers=[{"weight": 1, "when": 'name == "gamma"'}])
        gate = self.mesh.folder / "drained"
        stream = self.stream("moving", f"hold {gate}")
        self.mesh.spawn("drain", "gamma", node=self.node)
        self.addCleanup(self.node.command, "drain", "gamma", "--cancel")
        expected = [("gamma", "stopping"), ("beta", "ready")]
        self.wait_view(
            "moving", "it moves", lambda view: [(r["node"], r["state"]) for r in view["replicas"]] == expected
        )
        new = self.engine("moving")["pid"]
        gate.touch()
        self.assertNotEqual(json.loads(text_of(stream))["pid"], new)
        self.wait_ready("moving")
        # A node takes replicas again a few seconds after the cancel, and the next test needs that.
        self.succeed(self.node.command("drain", "gamma", "--cancel"))
        self.deploy("back", gpu=GPU, requires='name == "gamma"')
        self.wait_ready("back")

    def test_real_llama_cpp_answers_agents_and_survives_its_node(self):
        """It is the last by name, because it kills a node."""
        program = real_model.find_llama_server()
        if program is None:
            self.skipTest("NOT TESTED HERE: neither llama-server nor a conda client is in PATH")
        engine = {"engine": "llama.cpp", "program": program, "args": ["--threads", "1", "--ctx-size", "1024"]}
        # The real engine does not see the stand-in GPUs.
        engine["requires"] = 'name != "alpha"'
        corrupt = self.mesh.folder / "corrupt.gguf"
        corrupt.write_text("not a model")
        self.deploy("broken", **engine, source=str(corrupt), replicas={"min": 0, "cooldown": "1s"})
        self.assert_unavailable("broken", "beta: the engine ended", "gamma: the engine ended", "corrupt.gguf")

        self.deploy("small", **engine, source=str(real_model.model_file(real_model.SMALL)))
        primary = {"provider": "mesh", "model": "small", "parameters": {"temperature": 0, "max_tokens": 16}}
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "guide"}}
        spec = {"model": {"primary": primary}, "partial_answers": True}
        agent_client.apply([self.node], "guide", json.dumps({**agent, "spec": spec}))
        self.assertIn("Paris", self.succeed(self.node.command("run", "guide", "What is the capital of France?")).stdout)
        self.assert_answers_and_survives_its_node("small")


if __name__ == "__main__":
    unittest.main()
