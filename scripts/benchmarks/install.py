"""Installs the wheel as a new user would, and prints each figure beside its target. Exits with 1 if one is missed."""

import argparse
import contextlib
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from meshlocal import PATIENCE, Failure, wait_until

AGENT = Path(__file__).resolve().parents[2] / "cluster/examples/shout/shout.py"


class Project:
    """A directory with one agent, a virtual environment, and a home of its own for the meshes' data."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory / "project"
        self.directory.mkdir()
        shutil.copy(AGENT, self.directory)
        self.log = directory / "dev.log"
        self.program = self.directory / ".venv/bin/meshnode"
        self.environment = {"HOME": str(directory), "PATH": os.defpath}

    def install(self, wheel: Path) -> None:
        subprocess.run([sys.executable, "-m", "venv", ".venv"], cwd=self.directory, check=True, timeout=PATIENCE)
        pip = [".venv/bin/pip", "install", "--quiet", "--no-cache-dir", "--disable-pip-version-check", str(wheel)]
        subprocess.run(pip, cwd=self.directory, check=True, timeout=5 * PATIENCE)

    @contextlib.contextmanager
    def dev(self, *arguments: str) -> Iterator[float]:
        """Runs a new mesh, and yields the seconds until it reported that it is ready."""
        command = [str(self.program), "dev", "--reset", "--http", "127.0.0.1:0", *arguments]
        began = time.monotonic()
        with self.log.open("w") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=self.environment, stdout=log, stderr=log)

        def is_ready() -> bool:
            if process.poll() is not None:
                raise Failure(f"meshnode dev exited with {process.returncode}:\n{self.log.read_text()}")
            return "\nReady." in self.log.read_text()

        try:
            wait_until("meshnode dev is ready", is_ready, poll=0.005)
            yield time.monotonic() - began
        finally:
            process.terminate()
            process.wait(PATIENCE)

    def answers(self) -> bool:
        command = [str(self.program), "run", "shout", "hello mesh"]
        result = subprocess.run(
            command, cwd=self.directory, env=self.environment, capture_output=True, timeout=PATIENCE
        )
        return result.stdout.split() == [b"HELLO", b"MESH"]


def report(what: str, value: float, target: float, unit: str) -> bool:
    print(f"{what:58s} {value:6.2f} {unit:2s}  target < {target:g} {unit}: {'met' if value < target else 'MISSED'}")
    return value < target


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench install", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="start the mesh of one node once, not nine times")
    starts = 1 if parser.parse_args().quick else 9
    packages = Path(os.environ["MESHNODE_PACKAGES"]).resolve()
    wheels = list(packages.glob("meshnode-*manylinux*.whl"))
    if len(wheels) != 1:
        parser.error(f"{packages} has {len(wheels)} wheels with the daemon; run scripts/package on an empty directory")

    met = [report("size of the wheel", wheels[0].stat().st_size / 1e6, 60, "MB")]
    with tempfile.TemporaryDirectory(prefix="meshnode-") as directory:
        project = Project(Path(directory))
        began = time.monotonic()
        project.install(wheels[0])
        installed = time.monotonic() - began
        with project.dev():
            wait_until("the agent answers", project.answers)
            met.append(report("from the wheel to the first answer, on three nodes", time.monotonic() - began, 60, "s"))
        print(f"{'  of which venv and pip, with downloads':58s} {installed:6.2f} s")
        times = []
        for _ in range(starts):
            with project.dev("--nodes", "1") as seconds:
                times.append(seconds)
        met.append(report(f"meshnode dev --nodes 1 until ready, median of {starts}", statistics.median(times), 1, "s"))
        print(f"{'  the slowest':58s} {max(times):6.2f} s")
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
