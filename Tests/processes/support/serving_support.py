"""A test case for models and workers. The tests of a class share one mesh, whose GPUs come from fake_nvml."""

import json
import os
import subprocess
import sys

import openai

from support import ROOT, Mesh, MeshCase

FOLDER = ROOT / "Tests/processes/support"
ENGINE = [sys.executable, str(FOLDER / "fake_engine.py"), "{port}"]
QUESTION = "What is the capital of France?"


def text_of(chunks):
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


class ServingCase(MeshCase):
    # Each node's name and number of GPUs, of 80 GiB each. Requests go to the first node.
    layout = (("alpha", 2),)

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        library = cls.mesh.folder / "libnvidia-ml.so.1"
        compiler = os.environ.get("CC", "cc")
        subprocess.run([compiler, "-shared", "-fPIC", "-o", library, FOLDER / "fake_nvml" / "nvml.c"], check=True)
        cls.nodes = {}
        for name, gpus in cls.layout:
            settings = cls.mesh.folder / f"{name}.nvml"
            settings.write_text(f"count {gpus}\n")
            flags = ["--http", f"{cls.mesh.address}:0", "--nvml", library if gpus else "none"]
            start = cls.mesh.join if cls.nodes else cls.mesh.create
            cls.nodes[name] = start(name, *flags, environment={"FAKE_NVML": str(settings)})
        cls.node = cls.mesh.nodes[0]
        cls.mesh.wait_settled()
        total = sum(gpus for _, gpus in cls.layout)
        cls.node.wait_until("the GPUs are known", lambda: cls.count_capabilities(".uuid") == total, poll=0.2)
        cls.client = openai.OpenAI(
            base_url=cls.node.addresses["http"] + "/v1",
            api_key=(cls.node.data / "admin.token").read_text().strip(),
            http_client=openai.DefaultHttpxClient(trust_env=False),
            timeout=180,
            max_retries=0,
        )
        cls.addClassCleanup(cls.client.close)

    @classmethod
    def count_capabilities(cls, suffix):
        alive = [member for member in cls.node.status()["members"] if member["state"] == "alive"]
        return sum(key.endswith(suffix) for member in alive for key in member["capabilities"])

    def setUp(self):
        """Replaces MeshCase's mesh for each test."""
        self.deployed = set()
        self.addCleanup(self.delete_all)

    def deploy(self, name, kind="Model", **spec):
        """Applies a definition, by default of the stand-in engine. Returns the command's warnings."""
        spec = spec if "engine" in spec else {"command": ENGINE, **spec}
        document = {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.deployed.add((kind, name))
        return self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(document))).stderr

    def delete_all(self):
        """Every test ends with the proof that it has leaked no reservation and no process."""
        for kind, name in self.deployed:
            self.succeed(self.node.command("delete", "--kind", kind, name))
        self.node.wait_until("no replica is left", lambda: not self.programs(), poll=0.1)
        self.node.wait_until("nothing is reserved", lambda: self.count_capabilities("gpu.reserved") == 0, poll=0.1)

    def programs(self):
        """The processes that the daemons have started for replicas."""
        found = []
        for pid in self.mesh.processes():
            try:
                with open(f"/proc/{pid}/environ", "rb") as file:
                    variables = file.read()
            except OSError:
                continue
            if b"CUDA_VISIBLE_DEVICES=" in variables or b"MESHNODE_WORKER=" in variables:
                found.append(pid)
        return found

    def view(self, name):
        """Waits, because the ledger's partition may be changing its leader."""

        def answer():
            response = self.node.request("GET", f"/v1/serving/{name}")
            return response.status == 200 and response.json

        return self.node.wait_until(f"{name} is shown", answer, poll=0.1)

    def wait_view(self, name, what, condition):
        return self.node.wait_until(what, lambda: condition(view := self.view(name)) and view, poll=0.1)

    def wait_ready(self, name, count=1):
        """The replicas, once exactly `count` exist and all are ready and up to date."""

        def is_settled(view):
            return [(each["state"], each["outdated"]) for each in view["replicas"]] == [("ready", False)] * count

        return self.wait_view(name, f"{name} has {count} replicas", is_settled)["replicas"]

    def stream(self, model, *contents, **options):
        messages = [{"role": "user", "content": content} for content in contents or ["hello"]]
        return self.client.chat.completions.create(model=model, messages=messages, stream=True, **options)

    def engine(self, model, *contents):
        """What the stand-in engine says about itself."""
        return json.loads(text_of(self.stream(model, *contents)))

    def assert_unavailable(self, model, *parts):
        with self.assertRaises(openai.APIStatusError) as caught:
            self.engine(model)
        self.assertEqual(caught.exception.status_code, 503)
        for part in parts:
            self.assertIn(part, caught.exception.body["message"])

    def assert_answers_and_survives_its_node(self, model):
        """For a real engine on a mesh whose first node has no GPU."""
        chunks = list(self.stream(model, QUESTION, temperature=0, max_tokens=16))
        self.assertIn("Paris", text_of(chunks))
        self.assertGreater(len(chunks), 3)
        (first,) = self.wait_ready(model)
        self.assertGreater(first["tokens_per_second"], 0)
        self.nodes[first["node"]].kill()
        self.assertIn("Paris", text_of(self.stream(model, QUESTION, temperature=0, max_tokens=16)))
        (second,) = self.wait_ready(model)
        self.assertEqual({first["node"], second["node"]}, {"beta", "gamma"})
