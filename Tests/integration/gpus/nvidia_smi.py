"""A stand-in for nvidia-smi. It shows the GPUs of fake_nvml, and what live processes have allocated through cuda.c."""

import os
import sys
from pathlib import Path

words = Path(os.environ.get("FAKE_SMI") or os.environ["FAKE_NVML"]).read_text().split()
settings = {"count": 1, "instances": 0, "free": 80000, **dict(zip(words[::2], map(int, words[1::2]), strict=True))}


def uuid(gpu, instance=0):
    return f"{'MIG' if instance else 'GPU'}-{gpu:08}-{instance:04}-0000-0000-000000000000"


def is_running(pid):
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except OSError:
        return False


def row(gpu):
    allocations = [path.name.split(".") for path in Path(os.environ["FAKE_CUDA"]).iterdir()]
    taken = sum(int(size) for pid, index, size in allocations if int(index) == gpu and is_running(pid))
    memory = {"memory.total": 81920, "memory.free": settings["free"] - taken}
    memory["memory.used"] = 81920 - memory["memory.free"]
    return {
        **{"index": gpu, "uuid": uuid(gpu), "name": "Fake G100", "driver_version": "999.1"},
        **{"temperature.gpu": 41 + gpu, "mig.mode.current": "Enabled" if settings["instances"] else "Disabled"},
        **(dict.fromkeys(memory, "[N/A]") if settings.get("memory") else memory),
    }


for gpu in range(settings["count"]):
    if sys.argv[1] == "-L":
        print(f"GPU {gpu}: Fake G100 (UUID: {uuid(gpu)})")
        for index in range(settings["instances"]):
            print(f"  MIG 1g.12gb     Device  {index}: (UUID: {uuid(gpu, index + 1)})")
    else:
        print(", ".join(str(row(gpu)[field]) for field in sys.argv[1].removeprefix("--query-gpu=").split(",")))
