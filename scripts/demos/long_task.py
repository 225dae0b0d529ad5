"""An agent works through a directory of messages with a real model, and its node is killed in the middle of the task.

Without --endpoint, SmolLM2-1.7B is downloaded once and served on this machine. Exits with 0 only if every claim at the
end was observed. `scripts/demo wordcount` runs a demo that needs no model.
"""

import argparse
import contextlib
import json
import os
import re
import subprocess
import sys
import time
import tomllib
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import real_model
from agent_client import Event, apply, follow, start_run, streamed_text
from meshlocal import MARK, Failure, Mesh, Node, Spawned, wait_until

EXAMPLE = Path(__file__).resolve().parent / "support"
SDK = EXAMPLE.parents[2] / "cluster/sdk/python"
ORDERS = sorted(file.stem for file in (EXAMPLE / "inbox").iterdir())
AGENT, SESSION = "replies", "monday"
REPLIES_BEFORE_KILL = 2
MODEL_SECONDS = 900


def say(text: str) -> None:
    print(f"demo: {text}", flush=True)


def printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)


def command(node: Node, *arguments: str | Path) -> str:
    """Shows a command, runs it, and returns its output."""
    print(f"\n$ meshnode {' '.join(map(str, arguments))}", flush=True)
    result = node.command(*arguments)
    if result.returncode != 0:
        raise Failure(f"it exited with {result.returncode}: {result.stderr}")
    return str(result.stdout)


@dataclass
class Task:
    """The run, shown while it works. Its node and that node's worker are killed during the third reply."""

    nodes: list[Node]
    workers: dict[str, Spawned]
    events: list[Event] = field(default_factory=list)
    step_nodes: dict[str, str] = field(default_factory=dict)
    recorded: dict[str, str] = field(default_factory=dict)
    """When each step that was recorded before the kill ended."""
    replies: int = 0
    killed: str | None = None
    killed_at: float | None = None
    """None again once another node has taken over."""
    is_in_line: bool = False

    def run(self) -> dict[str, Any]:
        run = start_run(self.nodes[0], AGENT, {"input": None, "session": SESSION})
        for event in follow(self.nodes, run, MODEL_SECONDS):
            self.events.append(event)
            self.show(event)
        self.end_line()
        result: dict[str, Any] = self.events[-1].data
        if result["status"] != "completed":
            raise Failure(f"the run ended as {result['status']}: {json.dumps(result['error'])}")
        return result

    def show(self, event: Event) -> None:
        if event.name == "chunk":
            print(("" if self.is_in_line else "  model: ") + printable(event.data), end="", flush=True)
            self.is_in_line = True
            if not self.killed and self.replies == REPLIES_BEFORE_KILL:
                self.kill(self.step_nodes[event.fields["step"]])
        elif event.name == "reset":
            self.note("the unfinished text is withdrawn")
        elif event.name == "step":
            self.show_step(event.data)

    def show_step(self, step: dict[str, Any]) -> None:
        self.step_nodes[step["key"]] = step["node"]
        if self.killed_at is not None and step["node"] != self.killed:
            self.note(f"{step['node']} continues the run, {time.monotonic() - self.killed_at:.1f} s after the kill")
            self.killed_at = None
        if not step["ended"]:
            return
        if not self.killed:
            self.recorded[step["key"]] = step["ended"]
        if step["kind"] == "model":
            self.replies += 1
        else:
            self.note(f"{step['node']}: {step['name']}")

    def kill(self, name: str) -> None:
        self.killed, self.killed_at = name, time.monotonic()
        next(node for node in self.nodes if node.name == name).kill()
        self.workers[name].process.kill()
        self.note(f"kill -9 {name} and its worker")

    def note(self, text: str) -> None:
        self.end_line()
        print(f"    [{text}]", flush=True)

    def end_line(self) -> None:
        if self.is_in_line:
            print(flush=True)
        self.is_in_line = False


def definition(server: real_model.Server, api_key_env: str | None) -> str:
    """The example's YAML, pointed at this server."""
    text = (EXAMPLE / "support.yaml").read_text()
    fields = asdict(server) | ({"api_key_env": api_key_env} if api_key_env else {})
    if not api_key_env:
        # A small local model keeps to the facts best without sampling, and may not stop by itself.
        fields["parameters"] = {"temperature": 0, "max_tokens": 80}
        text = text.replace("\nspec:\n", "\nspec:\n  partial_answers: true\n", 1)
    lines = "".join(f"      {name}: {json.dumps(value)}\n" for name, value in fields.items())
    return re.sub(r" +provider: .*\n +endpoint: .*\n +model: .*\n", lambda _: lines, text, count=1)


def start_nodes(mesh: Mesh) -> list[Node]:
    say("starting three nodes")
    nodes = [mesh.create("alpha"), mesh.join("beta"), mesh.join("gamma")]
    mesh.wait_members(len(nodes))
    mesh.wait_replicas()
    say("alpha, beta and gamma each hold a replica of every partition")
    return nodes


def start_worker(mesh: Mesh, node: Node, lookups: Path) -> Spawned:
    """A worker that knows only this node, as if both were on one machine."""
    dependencies = tomllib.loads((SDK / "pyproject.toml").read_text())["project"]["dependencies"]
    python = real_model.python_with("demo-worker", *dependencies)
    environment = {
        **os.environ,
        "PYTHONPATH": str(SDK),
        "MESHNODE_NODE": f"unix:{node.data / 'api.sock'}",
        "ORDERS_LOG": str(lookups),
        MARK: str(mesh.folder),
    }
    log = mesh.folder / f"{node.name}.worker"
    with log.open("wb") as file:
        arguments = [str(python), "-m", "meshnode", "worker", "replies.py"]
        process = subprocess.Popen(arguments, cwd=EXAMPLE, env=environment, stdout=file, stderr=file)
    worker = Spawned(process, log)
    mesh.spawned.append(worker)

    def is_serving() -> bool:
        if process.poll() is not None:
            raise Failure(f"the worker of {node.name} exited with {process.returncode}:\n{worker.text()}")
        return bool(node.request("GET", f"/v1/agents/{AGENT}").status == 200 and "serving" in worker.text())

    wait_until(f"the worker of {node.name} serves its agent", is_serving)
    return worker


def judge(task: Task, run: dict[str, Any], lookups: list[str], files: dict[str, str]) -> dict[str, str | None]:
    """Each claim, with the reason if it was not observed."""
    calls = [step for step in run["steps"] if step["kind"] == "model"]
    moved = None
    if not task.killed:
        moved = "no node was killed, because the model streamed no third reply"
    elif run["steps"][-1]["node"] == task.killed:
        moved = f"the task ended before the kill reached {task.killed}; try a slower model"

    # The order of the interrupted reply had been looked up too.
    is_once = all(lookups.count(order) == 1 for order in ORDERS[: REPLIES_BEFORE_KILL + 1])
    ends = {step["key"]: step["ended"] for step in run["steps"]}
    repeated = [key for key, end in task.recorded.items() if ends.get(key) != end]
    text = streamed_text(task.events, run["id"])
    streamed = {order: text.get(call["key"], "") for order, call in zip(ORDERS, calls, strict=True)}
    return {
        "the task finished on another node": moved,
        "the steps from before the kill were kept": f"{repeated} ended again" if repeated else None,
        "none of their lookups executed twice": None if is_once else f"the lookups were {lookups}",
        "the workspace has every reply, as it was streamed": None if files == streamed else f"it has {files}",
    }


def run_demo(mesh: Mesh, agent: str) -> bool:
    lookups, result = mesh.folder / "orders.log", mesh.folder / "result"
    nodes = start_nodes(mesh)
    apply(nodes, "support", agent)
    say("starting a worker for scripts/demos/support/replies.py beside each node")
    workers = {node.name: start_worker(mesh, node, lookups) for node in nodes}

    session = ("--agent", AGENT, "--session", SESSION)
    print(command(nodes[0], "files", "put", "inbox", "--path", "inbox", *session))
    say(f"the agent answers {len(ORDERS)} messages; on a CPU, each model call can take a minute")
    task = Task(nodes, workers)
    run = task.run()

    survivor = next(node for node in nodes if node.running)
    print(command(survivor, "runs", "show", run["id"]), end="")
    print(command(survivor, "files", "get", result, *session))
    files = {file.stem: file.read_text() for file in sorted(result.glob("replies/*"))}
    for order, reply in files.items():
        print(f"  replies/{order}.txt: {printable(reply)}")
    print()

    claims = judge(task, run, lookups.read_text().split(), files)
    for claim, reason in claims.items():
        print(f"  NOT SHOWN  {claim}: {reason}" if reason else f"  ok         {claim}")
    return not any(claims.values())


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/demo", description=__doc__)
    parser.add_argument("--endpoint", metavar="URL", help="your model server, such as http://127.0.0.1:8080/v1")
    parser.add_argument("--model", metavar="NAME", help="a chat model of that server")
    parser.add_argument("--provider", choices=["openai_compat", "ollama"], default="openai_compat")
    parser.add_argument("--api-key-env", metavar="VARIABLE", help="the environment variable that holds its API key")
    parser.add_argument("--check-options", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if bool(options.endpoint) != bool(options.model):
        parser.error("give both --endpoint and --model, or neither")
    if options.api_key_env and not os.environ.get(options.api_key_env):
        parser.error(f"the environment variable {options.api_key_env} is not set")
    return options


def main() -> None:
    options = parse_options()
    if options.check_options:
        return
    model: contextlib.AbstractContextManager[real_model.Server]
    try:
        with Mesh(workdir=EXAMPLE) as mesh:
            if options.endpoint:
                model = contextlib.nullcontext(real_model.Server(options.provider, options.endpoint, options.model))
            else:
                model = real_model.serve(real_model.WITH_TOOLS)
            with model as server:
                say(f"using {server.model} at {server.endpoint}")
                is_shown = run_demo(mesh, definition(server, options.api_key_env))
    except Failure as failure:
        sys.exit(f"demo: failed: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
    sys.exit(0 if is_shown else 1)


if __name__ == "__main__":
    main()
