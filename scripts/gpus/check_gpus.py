"""Checks that meshnode finds this machine's GPUs, runs models on the ones that it reserves, and survives a failure."""

import argparse
import os
import shutil
import subprocess
import sys

from check_llama import check_llama
from check_nvidia import check_nvidia

from meshlocal import Failure, Mesh


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check-gpus", description=__doc__)
    parser.add_argument("--nvml", default="auto", metavar="LIBRARY", help="as for 'meshnode start'")
    nvml = parser.parse_args().nvml
    nvml = os.path.abspath(nvml) if "/" in nvml else nvml
    binary = shutil.which(os.environ.get("MESHNODE") or "meshnode")
    if binary is None:
        raise Failure("meshnode was not found; put it into PATH, or set MESHNODE to its path")
    has_nvidia = shutil.which("nvidia-smi") and os.environ.get("CUDA_VISIBLE_DEVICES") != ""
    has_llama = shutil.which("llama-server")
    if not has_nvidia and not has_llama:
        raise Failure("llama-server is not in PATH; install a build of llama.cpp for your GPU")
    # The temporary nodes must not take the settings of a real one, such as the mesh to join.
    for name in [name for name in os.environ if name.startswith("MESHNODE_") and name != "MESHNODE_INHERIT"]:
        del os.environ[name]
    print("meshnode", subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=60).stdout.strip())
    if has_nvidia:
        with Mesh(binary) as mesh:
            check_nvidia(mesh, nvml)
    if not has_llama:
        print("check-gpus: the driver's checks passed; to check a real model too, put llama-server into PATH")
        return
    with Mesh(binary) as mesh:
        check_llama(mesh, nvml)
    print("check-gpus: every check passed")


if __name__ == "__main__":
    try:
        main()
    except (Failure, subprocess.TimeoutExpired, TimeoutError) as failure:
        sys.exit(f"check-gpus: failed: {failure}")
