"""A test case whose nodes run on machines with stand-in GPUs and engines, beside a hub on loopback.

class Placement(GPUCase):
    def test_a_model_answers_from_its_card(self) -> None:
        self.start(Machine(RTX_4090))
        self.deploy("chat", gpu={"memory": "8GiB"})
        self.assertEqual(self.engine("chat")["cards"], [RTX_4090.name])
"""

import itertools
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from support import PATIENCE, ROOT, MeshCase, Node

sys.path.insert(0, str(ROOT / "scripts/gpus"))
from local_hub import LocalHub

HERE = Path(__file__).resolve().parent
NAMES = ("alpha", "beta", "gamma", "delta")
# The stand-in engine answers 500 to a request with this text, and stays healthy.
BAD_REQUEST = "provoke an error"
SERIAL_NUMBERS = itertools.count()


class Card(NamedTuple):
    name: str
    mebibytes: int
    is_integrated: bool = False


RTX_4090 = Card("NVIDIA GeForce RTX 4090", 24564)
RTX_3060 = Card("NVIDIA GeForce RTX 3060", 12288)
RADEON = Card("AMD Radeon RX 7900 XTX (RADV NAVI31)", 24560)
RAPHAEL = Card("AMD Radeon Graphics (RADV RAPHAEL_MENDOCINO)", 16128, is_integrated=True)


def weights(name: str = "first", size: int = 4700, context: int = 8192, cache: int = 128, **more: int) -> bytes:
    """A model's file. The weights take `size` MiB, and 1,024 tokens `cache` MiB: by default an 8B model at 4 bits.

    Each slot takes `window` MiB more, and the server takes `unforeseen` MiB that no estimate has.
    """
    model = {"name": name, "size": size, "context": context, "cache": cache, **more}
    return json.dumps(model).encode() + b"\n" + bytes(2**20)


class Machine:
    """`build` is the back end of its llama.cpp: CUDA, Vulkan or CPU. `flags` go to its nodes.

    All machines have this one's boot id, so cards that NVML does not know are the same card if their names are equal.
    """

    directory: Path

    def __init__(self, *cards: Card, build: str = "CUDA", flags: Sequence[str] = (), can_estimate: bool = True) -> None:
        self.build, self.flags = build, list(flags)
        self.programs = ["llama-server", "vllm", "text-generation-launcher", "ollama"]
        self.programs += ["llama-fit-params"] if can_estimate else []
        self.cards: list[dict[str, Any]] = []
        for bus, (name, total, is_integrated) in enumerate(cards, start=10):
            uuid = f"GPU-{next(SERIAL_NUMBERS):08}-0000-0000-0000-000000000000"
            card = {"name": name, "total": total, "uuid": uuid, "bus": bus, "pci": f"0000:{bus:02x}:00.0"}
            self.cards.append({**card, "integrated": is_integrated, "lost": False})

    @property
    def nvidia(self) -> list[dict[str, Any]]:
        return [card for card in self.cards if card["name"].startswith("NVIDIA")]

    def install(self, directory: Path) -> None:
        self.directory = directory
        for name in "bin", "taken", "engines":
            (directory / name).mkdir(parents=True, exist_ok=True)
        for name in self.programs:
            command = shlex.join([sys.executable, "-S", str(HERE / "gpu_engine.py"), name])
            (directory / "bin" / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (directory / "bin" / name).chmod(0o755)
        self.save()

    def save(self) -> None:
        """Shows a change of `cards` or `build` to the driver and the engines."""
        nvidia = "".join("{total} {lost:d} {bus} {uuid} {name}\n".format(**card) for card in self.nvidia)
        for name, text in ("nvidia", nvidia), ("machine.json", json.dumps({"build": self.build, "cards": self.cards})):
            (self.directory / "new").write_text(text)
            (self.directory / "new").replace(self.directory / name)

    def lose(self, index: int) -> None:
        """The card falls off the bus. Its engines stay healthy, and answer 500."""
        self.cards[index]["lost"] = True
        self.save()

    def break_engine(self, pid: int) -> None:
        """The engine stays healthy, and answers 500."""
        (self.directory / f"broken.{pid}").touch()

    def engines(self) -> list[Any]:
        """What each running engine says about itself."""
        files = (self.directory / "engines").iterdir()
        return [json.loads(file.read_text()) for file in files if os.path.exists(f"/proc/{file.name}")]


class GPUCase(MeshCase):
    """Each test starts a mesh of its own. Requests go to `node`, which is the first node until the test changes it."""

    def setUp(self) -> None:
        super().setUp()
        self.hub = LocalHub()
        self.addCleanup(self.hub.close)
        self.file = self.mesh.folder / "model.gguf"
        self.file.write_bytes(weights())
        self.library = self.mesh.folder / "libnvidia-ml.so.1"
        compiler = os.environ.get("CC", "cc")
        subprocess.run([compiler, "-shared", "-fPIC", "-o", self.library, HERE / "gpu_nvml.c"], check=True)
        self.nodes: dict[str, Node] = {}

    def start(self, *machines: Machine) -> None:
        """Adds a node for each machine, with the next of `NAMES`. A machine may be given twice."""
        for machine in machines:
            self.add_node(NAMES[len(self.nodes)], machine)
        self.mesh.wait_settled()

    def add_node(self, name: str, machine: Machine) -> None:
        if not hasattr(machine, "directory"):
            machine.install(self.mesh.folder / f"machine-{name}")
        environment = {"GPU_RIG": str(machine.directory), "PATH": f"{machine.directory}/bin:{os.environ['PATH']}"}
        environment |= {"HF_ENDPOINT": self.hub.url, "HF_TOKEN": "hf_test", "MESHNODE_GPU_LISTER": "auto"}
        start = self.mesh.join if self.nodes else self.mesh.create
        self.nodes[name] = start(name, "--nvml", str(self.library), *machine.flags, environment=environment)
        self.node = self.mesh.nodes[0]
        self.wait(f"the GPUs of {name} are known", lambda: len(self.gpus(name)) >= len(machine.nvidia))

    def wait(self, what: str, condition: Callable[[], Any]) -> Any:
        return self.node.wait_until(what, condition, poll=0.1)

    def capabilities(self, name: str) -> Any:
        return next((each["capabilities"] for each in self.node.status()["members"] if each["name"] == name), {})

    def gpus(self, name: str) -> list[str]:
        """The UUIDs that a node advertises."""
        return [value for key, value in sorted(self.capabilities(name).items()) if key.endswith(".uuid")]

    def try_deploy(self, name: str, **spec: object) -> subprocess.CompletedProcess[str]:
        """Applies a model, by default `file` on llama.cpp. A field that is None is left out."""
        spec = {"engine": "llama.cpp", "source": str(self.file), **spec}
        spec = {key: value for key, value in spec.items() if value is not None}
        document = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": name}, "spec": spec}
        return self.node.command("apply", "-f", "-", input=json.dumps(document))

    def deploy(self, name: str, **spec: object) -> str:
        """Returns the command's warnings."""
        return self.succeed(self.try_deploy(name, **spec)).stderr

    def view(self, name: str) -> Any:
        """Waits, because the ledger's partition may be changing its leader."""

        def answer() -> Any:
            response = self.node.request("GET", f"/v1/serving/{name}")
            return response.status == 200 and response.json

        return self.wait(f"{name} is shown", answer)

    def ready(self, name: str) -> list[Any]:
        return [replica for replica in self.view(name)["replicas"] if replica["state"] == "ready"]

    def wait_ready(self, name: str, count: int = 1) -> list[Any]:
        return self.wait(f"{name} has {count} replicas", lambda: len(ready := self.ready(name)) == count and ready)

    def explain(self, name: str) -> str:
        return self.succeed(self.node.command("models", "explain", name)).stdout

    def ask(self, name: str, text: str = "hello", timeout: float = PATIENCE) -> tuple[int, Any]:
        """The status, and either what the engine says about itself or the error's message."""
        body = json.dumps({"model": name, "messages": [{"role": "user", "content": text}]})
        response = self.node.request("POST", "/v1/chat/completions", body, timeout=timeout)
        if response.status != 200:
            return response.status, response.json["error"]["message"]
        return 200, json.loads(response.json["choices"][0]["message"]["content"])

    def engine(self, name: str, text: str = "hello") -> Any:
        """The engine's `cards`, `uuids`, `taken` (MiB), `context`, `weights`, `arguments` and `pid`."""
        status, answer = self.ask(name, text)
        self.assertEqual(status, 200, answer)
        return answer
