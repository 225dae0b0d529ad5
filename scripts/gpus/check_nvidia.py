"""Checks detection, placement and failover on this machine's NVIDIA GPUs, against nvidia-smi and the CUDA driver."""

import csv
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from checks import Cluster, expect

from meshlocal import Failure, wait_until

# All sizes are in MiB. The reservation also covers CUDA's context.
ALLOCATED = 256
RESERVED = 1024
# What other programs may allocate or free between two readings.
DRIFT = 128
ENGINE = [sys.executable, str(Path(__file__).with_name("cuda_engine.py")), "{port}", str(ALLOCATED)]
ONLY_NVML = ("--gpu-lister", "none")
FIELDS = "index,uuid,name,driver_version,memory.total,memory.free,memory.used,temperature.gpu,mig.mode.current"


def nvidia_smi(*arguments: str) -> str:
    result = subprocess.run(["nvidia-smi", *arguments], capture_output=True, text=True, timeout=60)
    if result.returncode != 0:
        raise Failure(f"nvidia-smi exited with {result.returncode}: {(result.stdout + result.stderr).strip()}")
    return result.stdout


def is_visible(index: str, uuid: str) -> bool:
    entries = os.environ.get("CUDA_VISIBLE_DEVICES", index).replace(" ", "").split(",")
    return any(entry == index or (len(entry) > 4 and uuid.startswith(entry)) for entry in entries)


def read_instances() -> dict[str, list[str]]:
    """The UUIDs of the visible MIG instances, by the index of their GPU."""
    gpus = re.findall(r"^GPU (\d+):.*\(UUID: (\S+)\)((?:\n +MIG.*)*)", nvidia_smi("-L"), re.MULTILINE)
    return {
        index: [each for each in re.findall(r"UUID: (\S+)\)", rest) if is_visible(index, uuid) or is_visible("-", each)]
        for index, uuid, rest in gpus
    }


def read_gpus() -> dict[str, dict[str, str]]:
    """The visible GPUs, by names such as `gpu.0`. A value that nvidia-smi lacks, such as `[N/A]`, is left out."""
    lines = nvidia_smi(f"--query-gpu={FIELDS}", "--format=csv,noheader,nounits").splitlines()
    instances = read_instances()
    return {
        f"gpu.{row['index']}": {key: value for key, value in row.items() if not value.startswith(("[", "N/A"))}
        for row in csv.DictReader(lines, FIELDS.split(","), skipinitialspace=True)
        if is_visible(row["index"], row["uuid"]) or instances.get(row["index"])
    }


def check_detection(mesh: Any, nvml: str) -> dict[str, str]:
    """Returns the capabilities that meshnode detects."""
    before = read_gpus()
    probe = mesh.command("capabilities", "--probe", "--format", "json", "--nvml", nvml, *ONLY_NVML)
    after = read_gpus()
    if probe.returncode != 0 or not before:
        raise Failure(probe.stderr.strip() or "nvidia-smi shows no GPU that CUDA_VISIBLE_DEVICES allows")
    report = json.loads(probe.stdout)
    if report["failures"]:
        raise Failure(f"meshnode cannot read everything: {report['failures']}")
    found: dict[str, str] = report["capabilities"]

    def compare(key: str, wanted: object) -> None:
        expect(found.get(key) == str(wanted), f"{key}: meshnode has {found.get(key)}, nvidia-smi {wanted}")

    def compare_reading(name: str, key: str, field: str, tolerance: int) -> None:
        if field not in before[name]:
            print(f"skipped  {name}.{key}: nvidia-smi does not report it")
            return
        low, high = sorted(int(each[name][field]) for each in (before, after))
        value = found.get(f"{name}.{key}")
        is_close = value and low - tolerance <= int(value.rstrip("MiBC")) <= high + tolerance
        expect(is_close, f"{name}.{key}: meshnode has {value}, nvidia-smi {before[name][field]} (±{tolerance})")

    compare("gpu.count", len(before))
    compare("gpu.driver", next(iter(before.values()))["driver_version"])
    for name, gpu in before.items():
        compare(f"{name}.uuid", gpu["uuid"])
        compare(f"{name}.model", gpu["name"])
        compare_reading(name, "memory.total", "memory.total", 1)
        compare_reading(name, "memory.free", "memory.free", DRIFT)
        compare_reading(name, "temperature", "temperature.gpu", 5)
        if "mig.mode.current" in gpu:
            compare(f"{name}.mig", "on" if gpu["mig.mode.current"] == "Enabled" else "off")
        instances = sorted(value for key, value in found.items() if re.fullmatch(rf"{name}\.mig\.\d+\.uuid", key))
        if (listed := sorted(read_instances()[gpu["index"]])) or instances:
            expect(instances == listed, f"instances of {name}: meshnode has {instances}, nvidia-smi {listed}")
    return found


class CUDACluster(Cluster):
    def __init__(self, mesh: Any, nvml: str, capabilities: dict[str, str]) -> None:
        super().__init__(mesh, "--nvml", nvml, *ONLY_NVML)
        self.capabilities = capabilities
        self.idle = read_gpus()

    def deploy(self, name: str, mebibytes: int, count: int = 1) -> None:
        self.apply(name, {"command": ENGINE, "gpu": {"memory": f"{mebibytes}MiB", "count": count}})

    def check_replica(self, name: str) -> tuple[Any, int]:
        """Returns the replica that answers, and its process id."""
        engine = json.loads(self.ask(name, "Which GPUs do you see?"))
        replica = next(each for each in self.wait_state(name, "ready")["replicas"] if each["state"] == "ready")
        devices = sorted(replica["devices"])
        reserved = sorted(self.capabilities[f"{device}.uuid"].partition("-")[2] for device in devices)
        seen = sorted(engine["uuids"])
        expect(seen == reserved, f"node {replica['node']} reserved {devices}: {reserved}; the engine sees {seen}")
        self.check_memory(devices, is_taken=True)
        return replica, engine["pid"]

    def check_memory(self, devices: list[str], is_taken: bool) -> None:
        for name in (device.partition(".mig.")[0] for device in devices):
            if "memory.used" not in self.idle[name]:
                print(f"skipped  the memory in use on {name}: nvidia-smi does not report it")
                continue

            def holds(name: str = name) -> bool:
                grown = int(read_gpus()[name]["memory.used"]) - int(self.idle[name]["memory.used"])
                return (grown > DRIFT) == is_taken

            what = f"nvidia-smi shows the engine's memory on {name} as {'used' if is_taken else 'free again'}"
            expect(wait_until(what, holds, 30, poll=0.5), what)

    def remove(self, name: str, devices: list[str]) -> None:
        self.command("delete", "--kind", "Model", name)
        self.check_memory(devices, is_taken=False)

    def check_placement(self) -> None:
        whole = [name for name in self.idle if self.capabilities.get(f"{name}.mig") != "on"]
        # A MIG instance serves only replicas that need one device.
        self.deploy("everywhere", RESERVED, max(1, len(whole)))
        self.wait_state("everywhere", "ready")
        self.remove("everywhere", self.check_replica("everywhere")[0]["devices"])
        # Only now is it certain that the mesh knows the GPUs.
        sizes = [value for key, value in self.capabilities.items() if re.fullmatch(r"gpu\..*\.memory\.total", key)]
        size = max(int(each.removesuffix("MiB")) for each in sizes) + RESERVED
        self.deploy("oversized", size)
        view = self.wait_state("oversized", "unplaceable")
        expect(not view["replicas"], f"a model of {size} MiB is not placed")
        self.command("delete", "--kind", "Model", "oversized")

    def check_failover(self) -> None:
        self.deploy("single", RESERVED)
        first, pid = self.check_replica("single")
        began = time.monotonic()
        self.nodes[first["node"]].kill()
        what = f"the engine ends when its node, {first['node']}, is killed"
        expect(wait_until(what, lambda: pid not in self.mesh.processes(), poll=0.2), what)
        second, _ = self.check_replica("single")
        expect(second["node"] != first["node"], f"the other node answers, after {time.monotonic() - began:.0f} s")
        self.remove("single", sorted({*first["devices"], *second["devices"]}))


def check_nvidia(mesh: Any, nvml: str) -> None:
    print("== NVIDIA's driver: detection", flush=True)
    capabilities = check_detection(mesh, nvml)
    print("== NVIDIA's driver: placement", flush=True)
    cluster = CUDACluster(mesh, nvml, capabilities)
    cluster.check_placement()
    print("== NVIDIA's driver: failover", flush=True)
    cluster.check_failover()
