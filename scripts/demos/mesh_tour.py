"""Shows the five parts of the mesh on three real nodes on loopback, for `scripts/demo mesh`.

Each part prints the commands that it runs, with their output. Exits with 0 only if every claim was observed.
"""

import json
import os
import shlex
import sys
import textwrap
import time
from pathlib import Path
from typing import Any

from meshlocal import Failure, Mesh, Node

ROOT = Path(__file__).resolve().parents[2]
COUNTERS = "/meshnode/counter/"
ACTOR = COUNTERS + "apples"
# The model and the memory of the GPU that a node declares.
GPUS = {"beta": ("Demo-S", "8GiB"), "gamma": ("Demo-L", "80GiB")}
MODEL = """\
apiVersion: meshnode/v1
kind: Model
metadata: {name: big}
spec:
  command: [python3, fake_engine.py, "{port}"]
  requires: gpu.model == "Demo-L"
  gpu: {memory: 40GiB}
"""


def heading(text: str) -> None:
    print(f"\n== {text}", flush=True)


def say(text: str) -> None:
    print("\n" + textwrap.fill(text, 110), flush=True)


def quote(text: str) -> None:
    print("\n" + textwrap.indent(text.rstrip(), "    "), flush=True)


def require(condition: object, claim: str) -> None:
    if not condition:
        raise Failure(f"not observed: {claim}")


def show(node: Node, *arguments: str) -> str:
    """Runs a command at a node, and prints it with its output."""
    result = node.command(*arguments)
    quote(f"{node.name}$ meshnode {shlex.join(arguments)}\n{result.stdout}{result.stderr}")
    require(result.returncode == 0, "the command above succeeds")
    return str(result.stdout)


def view(node: Node, path: str) -> Any:
    """Waits for a successful answer, because a partition may be electing its leader."""

    def answer() -> Any:
        response = node.request("GET", path)
        return response.status == 200 and response.json

    return node.wait_until(f"{node.name} answers {path}", answer)


def add(node: Node, actor: str, amount: int) -> int:
    return int(json.loads(show(node, "call", actor, "--data", f'{{"add":{amount}}}'))["value"])


def gpu_facts(name: str) -> dict[str, str]:
    if name not in GPUS:
        return {}
    model, memory = GPUS[name]
    return {"gpu.count": "1", "gpu.0.model": model, "gpu.0.memory.total": memory, "gpu.0.memory.free": memory}


def wait_settled(mesh: Mesh) -> None:
    """Waits until no leader moves any more, and every node has heard of the GPUs."""
    mesh.wait_settled()

    def are_known() -> bool:
        members = [member for node in mesh.nodes for member in node.status()["members"]]
        return all(member["capabilities"].items() >= gpu_facts(member["name"]).items() for member in members)

    mesh.nodes[0].wait_until("every node knows the GPUs", are_known)


def start_nodes(mesh: Mesh) -> None:
    say(
        "Starting three nodes on loopback. The nodes are real, but their GPUs are not: beta and gamma only declare one "
        "with --capability. On a real machine, the daemon reads these values from NVIDIA's driver."
    )
    for name in ("alpha", *GPUS):
        start = mesh.join if mesh.nodes else mesh.create
        start(name, "--nvml", "none", *(f"--capability={key}={value}" for key, value in gpu_facts(name).items()))
    wait_settled(mesh)


def show_gossip(mesh: Mesh) -> None:
    heading("1. Encrypted SWIM")
    alpha = mesh.nodes[0]
    say("The nodes probe each other and gossip what they learn. They encrypt it with a key from the join token.")
    show(alpha, "status")
    show(alpha, "keys", "list")

    say("A node with the token of another mesh tries to join.")
    with Mesh() as other:
        other.token_file.touch(0o600)
        other.token_file.write_text(other.command("token", "--new").stdout)
        stranger = other.node("stranger").start("--join", alpha.address, "--token-file", other.token_file, wait=False)
        stranger.wait_exit()
        refusal = stranger.log.read_text()
    quote(refusal)
    require("knows no key" in refusal and alpha.state_of("stranger") is None, "the stranger is refused")


def show_placement(mesh: Mesh) -> None:
    heading("2. Placement by hash")
    alpha, beta, _ = mesh.nodes
    say("The hash of an actor's path chooses its partition, and the partition's leader runs it. Any node can call it.")
    actors = [ACTOR, COUNTERS + "pears", COUNTERS + "plums"]
    for node, actor in zip(mesh.nodes, actors, strict=True):
        require(add(node, actor, 1) == 1, f"{actor} counts")
    show(alpha, "actors", COUNTERS)
    show(beta, "explain", ACTOR)
    for actor in actors:
        partitions = {view(node, f"/v1/explain{actor}")["partition"] for node in mesh.nodes}
        require(len(partitions) == 1, f"all nodes compute the same partition for {actor}")


def show_mailboxes(mesh: Mesh) -> str:
    """Returns the id of a message that stays in the actor's mailbox."""
    heading("3. RocksDB mailboxes")
    alpha, beta, _ = mesh.nodes
    say("A message is acknowledged once two of its three replicas have it on disk. This one is due in an hour.")
    message = show(alpha, "send", ACTOR, "--data", '{"add":100}', "--delay", "1h").strip()
    say("Killing all three nodes with kill -9, and starting them again. The message is still there.")
    mesh.restart(mesh.nodes)
    wait_settled(mesh)
    require(message in show(beta, "state", ACTOR), "the message has survived")
    return message


def show_migration(mesh: Mesh, message: str) -> None:
    heading("4. Migration")
    require(add(mesh.nodes[0], ACTOR, 1) == 2, "the actor has kept its count")
    host = view(mesh.nodes[0], f"/v1/explain{ACTOR}")["host"]
    victim = next(node for node in mesh.nodes if node.name == host)
    witness = next(node for node in mesh.nodes if node is not victim)

    say(f"The actor runs on {host}. Killing {host} with kill -9.")
    victim.kill()
    witness.wait_until(f"{host} is declared dead", lambda: witness.state_of(host) == "dead")
    show(witness, "status", "--why", host)
    require(add(witness, ACTOR, 1) == 3, "the actor has kept its count")
    show(witness, "explain", ACTOR)
    successor = view(witness, f"/v1/explain{ACTOR}").get("host")
    require(successor not in (None, host), "the actor runs on another node")
    require(message in witness.command("state", ACTOR).stdout, "the message is still in the mailbox")
    say(f"The actor has moved from {host} to {successor}, with its count and its mailbox. Starting {host} again.")
    victim.start()
    wait_settled(mesh)


def show_gpus(mesh: Mesh) -> None:
    heading("5. GPU capabilities")
    alpha = mesh.nodes[0]
    say("Each node gossips its hardware. The two GPUs are only declared.")
    show(alpha, "capabilities")
    say("This model requires a GPU by its tags. Its engine is a stand-in that loads no weights and uses no GPU.")
    quote(MODEL)
    (mesh.workdir / "fake_engine.py").symlink_to(ROOT / "Tests/processes/support/fake_engine.py")
    (mesh.workdir / "big.yaml").write_text(MODEL)
    show(alpha, "apply", "-f", "big.yaml")

    def ready_nodes() -> list[str]:
        return [each["node"] for each in view(alpha, "/v1/serving/big")["replicas"] if each["state"] == "ready"]

    require(alpha.wait_until("the model is ready", ready_nodes) == ["gamma"], "the model runs on gamma")
    show(alpha, "models", "explain", "big")
    say("The model is placed on gamma, the only node whose GPU matches.")


def main() -> None:
    # A debug build needs many seconds to copy the usual 256 partitions. A release build ignores this variable.
    os.environ.setdefault("MESHLOCAL_PARTITIONS", "16")
    began = time.monotonic()
    try:
        with Mesh() as mesh:
            start_nodes(mesh)
            show_gossip(mesh)
            show_placement(mesh)
            message = show_mailboxes(mesh)
            show_migration(mesh, message)
            show_gpus(mesh)
    except Failure as failure:
        sys.exit(f"demo: failed: {failure}")
    say(f"All five parts were observed, in {time.monotonic() - began:.0f} s. Nothing is left running.")


if __name__ == "__main__":
    main()
