"""Measures the CPU time of retries with 1,000 and with 10,000 steps, on one node. Exits with 1 if one grows too fast.

The time is that of the node and the worker, from the request for the retry until the new run has completed.
"""

import argparse
import os
import subprocess
import sys
from typing import Any

from agent_client import start_run
from meshlocal import MARK, Failure, Mesh, Node, Spawned, wait_until
from operating import ask
from process_costs import cpu_seconds

SIZES, RATIO_MAX = (1_000, 10_000), 12
SHAPES = {
    "last": "the last step has failed",
    "first": "the first step has failed, and the loop has gone on",
    "settled": "every tenth step has failed, and is settled",
}
AGENT = """
import os
from meshnode import Context, Mesh
mesh = Mesh()

async def pay(number: int, is_down: bool) -> int:
    if is_down and os.path.exists("down"):
        raise ConnectionError("the bank is down")
    return number

@mesh.agent
async def bill(job: tuple[str, int], ctx: Context) -> int:
    (shape, count), errors = job, []
    for number in range(count):
        is_down = {"last": number == count - 1, "first": number == 0, "settled": number % 10 == 0}[shape]
        try:
            await ctx.step(f"pay {number}", pay, number, is_down, once=True)
        except Exception as error:
            errors.append(error)
    if errors:
        raise RuntimeError(f"{len(errors)} failed") if shape == "settled" else errors[0]
    return count
"""


def start_worker(mesh: Mesh, node: Node) -> int:
    """Returns the id of its process."""
    file, output = mesh.folder / "bill.py", mesh.folder / "worker"
    file.write_text(AGENT)
    environment = {**os.environ, MARK: str(mesh.folder), "MESHNODE_NODE": f"unix:{node.data}/api.sock"}
    with output.open("wb") as log:
        command = [sys.executable, "-m", "meshnode", "worker", str(file)]
        process = subprocess.Popen(command, env=environment, cwd=mesh.folder, stdout=log, stderr=log)
    mesh.spawned.append(Spawned(process, output))
    wait_until("the worker attaches", lambda: ask(node, "GET", "/v1/workers")["workers"])
    return process.pid


def wait_for_end(node: Node, run: str, status: str) -> None:
    """It asks the list of runs, since the view of a run would read its whole journal each time."""

    def find_ended() -> Any:
        runs = ask(node, "GET", "/v1/runs?limit=1")["runs"]
        return [each for each in runs if each["id"] == run and each["ended"]]

    [ended] = wait_until(f"run {run} ends", find_ended, seconds=900, poll=1)
    if ended["status"] != status:
        raise Failure(f"run {run} is {ended['status']}, and not {status}")


def measure(mesh: Mesh, node: Node, processes: list[int], shape: str, count: int) -> float:
    (mesh.folder / "down").touch()
    run = start_run(node, "bill", {"input": [shape, count]})
    wait_for_end(node, run, "failed")
    (mesh.folder / "down").unlink()
    failures = ask(node, "GET", f"/v1/runs/{run}/retry")["replayed_failures"] if shape == "settled" else []
    body = {"settle": {each["step"]: {"execute": True} for each in failures}}
    before = cpu_seconds(processes)
    wait_for_end(node, ask(node, "POST", f"/v1/runs/{run}/retry", body)["id"], "completed")
    return cpu_seconds(processes) - before


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench retries", description=__doc__)
    parser.add_argument("--only", action="append", choices=SHAPES, help="measure only this shape; can be repeated")
    arguments = parser.parse_args()
    is_met = True
    with Mesh() as mesh:
        node = mesh.create("alpha")
        processes = [node.process.pid, start_worker(mesh, node)]
        for shape in arguments.only or SHAPES:
            small, large = (measure(mesh, node, processes, shape, count) for count in SIZES)
            print(
                f"{SHAPES[shape]}: {small:.2f} s and {large:.2f} s, a ratio of {large / small:.1f} (target: about 10)",
                flush=True,
            )
            is_met &= large <= RATIO_MAX * small
    sys.exit(not is_met)


if __name__ == "__main__":
    main()
