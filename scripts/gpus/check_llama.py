"""Checks discovery, binding, reservations and failover with the real llama.cpp, on GPUs of any vendor.

The engine's own log is the witness. Its line `offloaded 3/3 layers to GPU` appears even on the CPU, so the checks read
where it has allocated its buffers.
"""

import contextlib
import re
import subprocess
import time
from dataclasses import dataclass
from typing import Any

from checks import Cluster, expect
from local_hub import LocalHub
from tiny_model import CONTEXT, REPLY, tiny_model

from meshlocal import Failure, wait_until

# In MiB. It holds the driver's share and 32,768 tokens, but not the model's whole context.
WRITTEN_SIZE = 700


@dataclass
class EngineLog:
    # The MiB of its buffers, by the engine's name for a GPU, such as `Vulkan1`.
    allocated: dict[str, float]
    # The name, the description and the PCI address of each GPU that it uses.
    devices: list[str]
    context: int

    @classmethod
    def parse(cls, text: str) -> "EngineLog":
        # The engine first loads the model without allocating, to see whether it fits. So the last line counts.
        lines = re.findall(r"(\S+) +(model|KV|compute) buffer size = +([\d.]+) MiB", text)
        buffers = {(device, kind): float(size) for device, kind, size in lines}
        contexts = re.findall(r"n_ctx += (\d+)", text)
        if not buffers or not contexts:
            raise Failure(f"the log of this llama-server names no buffers or no context; it ends with: {text[-500:]}")
        allocated: dict[str, float] = {}
        for (device, _), size in buffers.items():
            if not re.search("CPU|Host|BLAS|AMX", device):
                allocated[device] = allocated.get(device, 0) + size
        return cls(allocated, sorted(set(re.findall(r"using device (.*) - \d+ MiB free", text))), int(contexts[-1]))


def listed_descriptions() -> set[str]:
    result = subprocess.run(["llama-server", "--list-devices"], capture_output=True, text=True, timeout=60)
    found = set(re.findall(r"^ +\S+: (.*) \([1-9]\d* MiB, \d+ MiB free\)$", result.stdout, re.MULTILINE))
    if not found:
        raise Failure(f"llama-server lists no GPU; install a build for yours. It says:\n{result.stdout}{result.stderr}")
    return found


class LlamaCluster(Cluster):
    def __init__(self, mesh: Any, nvml: str, hub: LocalHub) -> None:
        super().__init__(mesh, *(() if nvml == "auto" else ("--nvml", nvml)), environment={"HF_ENDPOINT": hub.url})
        self.hub = hub
        self.commit = hub.push(tiny_model())
        self.log = mesh.folder / "engine.log"

    def gpus(self, node: str) -> dict[str, tuple[str, str]]:
        """The UUID and the model of each GPU that a node advertises, by names such as `gpu.0`."""
        found = next(each["capabilities"] for each in self.front.status()["members"] if each["name"] == node)
        names = [key.removesuffix(".uuid") for key in sorted(found) if re.fullmatch(r"gpu\.\d+\.uuid", key)]
        return {name: (found[f"{name}.uuid"], found.get(f"{name}.model", "")) for name in names}

    def deploy(self, name: str, **spec: object) -> None:
        engine = {"engine": "llama.cpp", "args": ["--log-file", str(self.log), "--log-verbosity", "4"]}
        self.apply(name, {**engine, "source": "hf://meshnode/check/tiny.gguf", **spec})

    def wait_replicas(self, name: str, count: int) -> list[Any]:
        """Waits until exactly so many replicas exist, and all are ready."""

        def replicas() -> list[Any]:
            view = self.view(name)
            if view.get("failures"):
                raise Failure(f"a replica of the model {name} failed: {view['failures'][0]['reason']}")
            found = view.get("replicas", [])
            # A node reports its replica's context apart from its state.
            are_ready = all(each["state"] == "ready" and ("context" in each or not each["devices"]) for each in found)
            return found if are_ready and len(found) == count else []

        try:
            return list(wait_until(f"the model {name} has {count} ready", replicas, poll=0.2))
        except Failure as failure:
            raise Failure(f"{failure}\n{self.front.command('models', 'explain', name).stdout}") from None

    def take_log(self) -> EngineLog:
        """Reads the log of the engine that started last, and removes it so that the next engine gets its own."""
        text = self.log.read_text(errors="replace")
        self.log.unlink()
        return EngineLog.parse(text)

    def check_answer(self, name: str) -> None:
        answer = self.ask(name, "What is the capital of France?").strip()
        expect(answer == REPLY, f"the model {name} answers {answer!r}")

    def check_engine(self, replica: Any) -> str:
        """Compares a new replica with its engine's log, and returns the engine's words for its device."""
        log, node, (gpu,) = self.take_log(), replica["node"], replica["devices"]
        _, model = self.gpus(node)[gpu.partition(".mig.")[0]]
        is_bound = len(log.devices) == 1 and model in log.devices[0] and [*log.allocated] == log.devices[0].split()[:1]
        expect(is_bound, f"{node} reserved {gpu} ({model}); the engine has buffers on {sorted(log.allocated)}")
        taken, reserved = sum(log.allocated.values()), replica["reserved_bytes"] >> 20
        estimated = replica.get("estimated_bytes", 0) >> 20
        expect(taken <= estimated <= reserved, f"it took {taken:.0f} MiB; {estimated} estimated, {reserved} reserved")
        is_shown = log.context == replica["context"] < CONTEXT
        expect(is_shown, f"its context has {log.context} tokens of {CONTEXT}; the mesh shows {replica['context']}")
        return log.devices[0]

    def check_discovery(self, listed: set[str]) -> None:
        def are_advertised() -> bool:
            return self.gpus("left") == self.gpus("right") and listed <= {
                each for _, each in self.gpus("left").values()
            }

        with contextlib.suppress(Failure):
            wait_until("the GPUs are advertised", are_advertised, 30, poll=0.2)
        left, right = self.gpus("left"), self.gpus("right")
        expect(left and left == right, f"both nodes advertise {left if left == right else (left, right)}")
        for description in sorted(listed):
            is_known = any(model in description for _, model in left.values())
            expect(is_known, f"that includes {description}, which llama-server lists")

    def check_failover(self) -> None:
        self.deploy("auto", gpu={"memory": "auto"})
        (first,) = self.wait_replicas("auto", 1)
        self.check_answer("auto")
        self.check_engine(first)
        expect(self.view("auto").get("commit") == self.commit, f"the weights are pinned to commit {self.commit}")

        # A node fetches only what it is about to serve, so a second replica brings the file to the other node.
        self.hub.close()
        self.deploy("auto", gpu={"memory": "auto"}, replicas={"min": 2})
        second = next(each for each in self.wait_replicas("auto", 2) if each["id"] != first["id"])
        is_copied = second["node"] != first["node"] and self.hub.downloads == 1
        expect(is_copied, f"with the hub down, {second['node']} got the file from {first['node']}")
        self.check_engine(second)
        self.deploy("auto", gpu={"memory": "auto"})
        (last,) = self.wait_replicas("auto", 1)

        began = time.monotonic()
        self.nodes.pop(last["node"]).kill()
        self.check_answer("auto")
        (new,) = self.wait_replicas("auto", 1)
        what = f"{last['node']} was killed, and {new['node']} answered after {time.monotonic() - began:.0f} s"
        expect(new["node"] != last["node"], what)
        self.check_engine(new)
        self.remove("auto")

    def check_each_gpu(self) -> None:
        source = self.mesh.folder / "tiny.gguf"
        source.write_bytes(tiny_model())
        used = []
        gpus = self.gpus(next(iter(self.nodes)))
        for gpu, (uuid, _) in gpus.items():
            name, size = gpu.replace(".", "-"), {"memory": f"{WRITTEN_SIZE}MiB"}
            self.deploy(name, source=str(source), gpu=size, requires=f'gpu.uuid == "{uuid}"')
            (replica,) = self.wait_replicas(name, 1)
            self.check_answer(name)
            used.append(self.check_engine(replica))
            self.remove(name)
        expect(len(set(used)) == len(gpus), f"each GPU was another device of the engine: {used}")

        self.deploy("cpu", source=str(source))
        self.wait_replicas("cpu", 1)
        self.check_answer("cpu")
        allocated = self.take_log().allocated
        expect(not allocated, f"without a reservation, the engine has buffers on {sorted(allocated) or 'no GPU'}")

    def remove(self, name: str) -> None:
        self.command("delete", "--kind", "Model", name)


def check_llama(mesh: Any, nvml: str) -> None:
    print("== llama.cpp: discovery", flush=True)
    listed = listed_descriptions()
    with contextlib.closing(LocalHub()) as hub:
        cluster = LlamaCluster(mesh, nvml, hub)
        cluster.check_discovery(listed)
        print("== llama.cpp: an estimated reservation, and failover without the hub", flush=True)
        cluster.check_failover()
        print("== llama.cpp: a written reservation on each GPU, and none", flush=True)
        cluster.check_each_gpu()
