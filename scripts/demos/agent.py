"""An agent answers with a real model and a real tool on three nodes, and its node is killed in mid-answer.

Without --endpoint, SmolLM2-1.7B is downloaded once and served on this machine. Exits with 0 only if every claim at the
end was observed. `scripts/demo wordcount` runs a demo that needs no model.
"""

import argparse
import contextlib
import json
import os
import re
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import real_model
from agent_client import Event, apply, follow, start_run, streamed_text
from meshlocal import Failure, Mesh, Node

EXAMPLE = Path(__file__).resolve().parents[2] / "cluster" / "examples" / "support"
SESSION = "ann"
QUESTION = "Where is my order 1042?"
FOLLOW_UP = "Which carrier has that order?"
# The follow-up names neither of these, so the model can only know them from the session.
REMEMBERED = re.compile("1042|pelican", re.IGNORECASE)
CHUNKS_BEFORE_KILL = 4
MODEL_SECONDS = 900


def say(text: str) -> None:
    print(f"demo: {text}", flush=True)


def printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)


@dataclass
class Exchange:
    """One question, shown while it is answered."""

    nodes: list[Node]
    kills: bool
    events: list[Event] = field(default_factory=list)
    step_nodes: dict[str, str] = field(default_factory=dict)
    killed: str | None = None
    killed_at: float = 0
    has_tool_result: bool = False
    answer_chunks: int = 0
    is_in_line: bool = False

    def ask(self, question: str) -> dict[str, Any]:
        print(f"\n  you: {question}", flush=True)
        node = next(node for node in self.nodes if node.running)
        run = start_run(node, "support", {"input": question, "session": SESSION})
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
            print(("" if self.is_in_line else "  agent: ") + printable(event.data), end="", flush=True)
            self.is_in_line = True
            self.answer_chunks += self.has_tool_result
            if self.kills and not self.killed and self.answer_chunks >= CHUNKS_BEFORE_KILL:
                self.kill(self.step_nodes[event.fields["step"]])
        elif event.name == "reset":
            self.note("the unfinished text is withdrawn")
        elif event.name == "step":
            self.show_step(event.data)

    def show_step(self, step: dict[str, Any]) -> None:
        if step["ended"]:
            self.has_tool_result |= step["kind"] == "tool" and not step.get("error")
        elif self.step_nodes.get(step["key"]) != step["node"]:
            what = f"tool {printable(step['name'])}" if step["kind"] == "tool" else "model"
            delay = f", {time.monotonic() - self.killed_at:.1f} s after the kill" if self.killed else ""
            self.note(f"{step['node']} calls the {what}{delay}")
        self.step_nodes[step["key"]] = step["node"]

    def kill(self, name: str) -> None:
        self.killed, self.killed_at = name, time.monotonic()
        next(node for node in self.nodes if node.name == name).kill()
        self.note(f"kill -9 {name}")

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
        # A small local model calls the tool reliably only without sampling, and may not stop by itself.
        fields["parameters"] = {"temperature": 0, "max_tokens": 200}
    lines = "".join(f"      {name}: {json.dumps(value)}\n" for name, value in fields.items())
    return re.sub(r" +provider: .*\n +endpoint: .*\n +model: .*\n", lambda _: lines, text, count=1)


def start_nodes(mesh: Mesh, tool_log: Path) -> list[Node]:
    say("starting three nodes")
    environment = {"ORDERS_LOG": str(tool_log)}
    nodes = [mesh.create("alpha", environment=environment)]
    nodes += [mesh.join(name, environment=environment) for name in ("beta", "gamma")]
    mesh.wait_members(len(nodes))
    mesh.wait_replicas()
    say("alpha, beta and gamma each hold a replica of every partition")
    return nodes


def judge_crash(first: Exchange, run: dict[str, Any], executions: int) -> dict[str, str | None]:
    """Each claim about the first run, with the reason if it was not observed."""
    calls = sum(step["kind"] == "tool" and not step.get("error") for step in run["steps"])
    last = run["steps"][-1]
    moved = once = None
    if not first.killed:
        moved = "no node was killed, because the model streamed no answer after a tool result"
    elif last["node"] == first.killed:
        moved = f"the model finished before the kill reached {first.killed}; try a slower model"
    if (calls, executions) != (1, 1):
        once = f"the model made {calls} valid calls, and the tool ran {executions} times"
    is_exact = streamed_text(first.events, run["id"]).get(last["key"]) == run["output"]
    return {
        "the answer finished on another node": moved,
        "the tool ran once": once,
        "the streamed text equals the recorded answer": None if is_exact else f"recorded: {run['output']!r}",
    }


def run_demo(mesh: Mesh, agent: str) -> bool:
    tool_log = mesh.folder / "orders.log"
    tool_log.touch()
    nodes = start_nodes(mesh, tool_log)
    apply(nodes, "support", agent)
    say("applied cluster/examples/support/support.yaml; on a CPU, each model call can take a minute")

    first = Exchange(nodes, kills=True)
    run = first.ask(QUESTION)
    claims = judge_crash(first, run, executions=len(tool_log.read_text().splitlines()))

    answer = Exchange(nodes, kills=False).ask(FOLLOW_UP)["output"]
    survivor = next(node for node in nodes if node.running)
    messages = survivor.request("GET", f"/v1/agents/support/sessions/{SESSION}").json["messages"]
    questions = [message["content"] for message in messages if message["role"] == "user"]
    claims["the session holds each question once"] = None if questions == [QUESTION, FOLLOW_UP] else f"{questions}"
    claims["the follow-up used the first exchange"] = (
        None if REMEMBERED.search(answer) else "the model's answer names neither the order nor its carrier"
    )

    print(f"\n$ meshnode runs show {run['id']}\n{survivor.command('runs', 'show', run['id']).stdout}")
    for claim, reason in claims.items():
        print(f"  NOT SHOWN  {claim}: {reason}" if reason else f"  ok         {claim}")
    return not any(claims.values())


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/demo", description=__doc__)
    parser.add_argument("--endpoint", metavar="URL", help="your model server, such as http://127.0.0.1:8080/v1")
    parser.add_argument("--model", metavar="NAME", help="a model of that server that can call tools")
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
