"""The example flows on three nodes, while the node that executes them is killed twice."""

import json
import re
import threading
import unittest
from pathlib import Path

from agent_support import AgentCase

# isort: split
import agent_client

EXAMPLES = Path(__file__).resolve().parents[2] / "cluster/examples/flows"


class Failover(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    def run_with_kills(self, name, answer, pauses):
        """Kills the flow's node while the model answers each prompt that matches one of `pauses`."""
        gates = {pause: self.gate() for pause in pauses}
        reached = {pause: threading.Event() for pause in pauses}

        def reply(request):
            system, text = request.contents("system")[0], request.contents("user")[0]
            held = [pause for pause in pauses if re.search(pause, f"{system} {text}", re.DOTALL)]
            for pause in held:
                reached[pause].set()
            return [*(gates[pause] for pause in held), answer(system, text)]

        model = self.model(reply)
        text = (EXAMPLES / "flows.yaml").read_text()
        text = text.replace('{provider: ollama, model: "qwen3.5:4b"}', f'{{endpoint: "{model.url}/v1"}}')
        agent_client.apply(self.nodes, name, text)
        run = self.start(name, "tides")
        for pause in pauses:
            self.assertTrue(reached[pause].wait(60))
            view = self.get(f"/v1/runs/{run}")
            events = self.events(run)
            host = None
            for event in events:
                if event.fields["run"] == run and event.name in ("started", "progress", "step"):
                    host = event.data.get("node", host)
                    if event.data.get("key") == view["steps"][-1]["key"]:
                        break
            victim = next(node for node in self.nodes if node.name == host)
            recorded = [request.body for request in model.requests if not self.is_open(request, pauses, gates)]
            victim.kill()
            gates[pause].set()
            victim.start("--bind", victim.address)
            self.mesh.wait_members(3)
            self.mesh.wait_replicas()
            bodies = [request.body for request in model.requests]
            self.assertEqual([bodies.count(body) for body in recorded], [recorded.count(body) for body in recorded])
        view = self.wait_run(run)
        self.assertGreaterEqual(view["attempts"], 3)
        return view, model

    def is_open(self, request, pauses, gates):
        text = " ".join(request.contents("system") + request.contents("user"))
        return any(re.search(pause, text, re.DOTALL) and not gates[pause].is_set() for pause in pauses)

    def test_evaluator_optimizer(self):
        def answer(system, text):
            if "Rate" in system:
                return json.dumps({"score": 5 + text.count("+"), "feedback": "more"})
            return json.loads(text)["draft"] + "+" if "Revise" in system else "draft"

        view, _ = self.run_with_kills("polish", answer, [r"Rate.*draft\+$", r"Rate.*draft\+\+\+$"])
        self.assertEqual((view["output"], len(view["steps"])), ("draft+++", 8))

    def test_two_layer_mixture(self):
        def answer(system, text):
            return f"merged({json.loads(text)['references']})" if "Merge" in system else f"{system.split()[1]} {text}"

        view, _ = self.run_with_kills("panel", answer, [r'Merge.*"input":"tides"', r'Merge.*"input":"merged'])
        first = "merged(1. boldly tides\n2. carefully tides)"
        self.assertEqual(view["output"], f"merged(1. boldly {first}\n2. carefully {first})")


if __name__ == "__main__":
    unittest.main()
