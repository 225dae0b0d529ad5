"""Clients that keep a mix of runs going while a test disturbs the mesh, and the checks of what was promised to them."""

import collections
import contextlib
import http.client
import itertools
import json
import math
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sdk_support import sockets, spawn_python
from support import PATIENCE, Failure, Mesh, Node, Spawned, wait_until

# isort: split
from agent_client import FINAL_EVENTS, apply, list_runs

WORKER = Path(__file__).with_name("load_agents.py")
LIMIT, BURST, REQUEST_SECONDS = 2, 3, 2
FLOW = [{"map": "{name: input, tokens: {}}"}, *[{"flow": "link"}] * 3, {"map": "tokens"}]
# For each agent, the ends of its steps' names, and the agents of its children.
KINDS = {
    "steps": (["/0", "/1", "/2", "/3", "/4"], []),
    "once": (["/once", "/after"], []),
    "parent": (["/first", "/left", "/right", "/own"], ["leaf", "leaf", "limited"]),
    "sleeper": (["/before", "/after"], []),
    "asker": (["/before", "/answered"], []),
    "limited": ([""], []),
    "chat": ([""], []),
    "chain": (["/0", "/1", "/2"], ["link"] * 3),
}
# What each client starts in turn, all runs of one list at once.
CLIENTS = [
    [["steps"], ["once"]],
    [["parent"], ["chain"]],
    [["sleeper", "asker"], ["limited"] * (LIMIT + 1)],
    [["chat"] * BURST],
]


@dataclass
class Accepted:
    agent: str
    name: str
    id: str
    view: Any = None
    seen_ended: float = math.inf


class RunLoad:
    def __init__(self, mesh: Mesh, nodes: list[Node], seed: int, is_deployed: bool = False, **environment: str) -> None:
        """Starts a worker at each node, with this environment, unless a project has deployed `WORKER`."""
        self.mesh, self.nodes, self.seed, self.environment = mesh, nodes, seed, environment
        self.accepted: list[Accepted] = []
        self.errors: list[str] = []
        self.freezes: list[float] = []
        """When a node or a worker was frozen."""
        self.other_agents: set[str] = set()
        """The agents whose runs the test starts and checks itself."""
        self.rounds = [0] * len(CLIENTS)
        self.numbers, self.stopped = itertools.count(), threading.Event()
        self.workers = [] if is_deployed else [self.start_worker(node) for node in nodes]
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "chain"}, "spec": {"flow": FLOW}}
        apply(nodes, "chain", json.dumps(flow))
        self.clients = [threading.Thread(target=self.client, args=(each,), daemon=True) for each in range(len(CLIENTS))]

    def start_worker(self, node: Node) -> Spawned:
        arguments = ["-m", "meshnode", "worker", WORKER]
        worker = spawn_python(self.mesh, *arguments, MESHNODE_NODE=sockets([node]), **self.environment)
        node.wait_until("a worker is attached", lambda: "serving" in worker.text())
        return worker

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Afterwards every run has ended. Some wait for their answers from before the block until after it."""
        generator = random.Random(self.seed)
        parked = [self.start(generator, "asker") for _ in range(3)]
        for client in self.clients:
            client.start()
        try:
            self.wait_for_progress()
            yield
        finally:
            self.stopped.set()
        for client in self.clients:
            client.join()
        for run in parked:
            self.finish(generator, run)

    def wait_for_progress(self) -> None:
        """Returns when the runs that are open now have ended."""
        goals = [count + 1 for count in self.rounds]

        def is_reached() -> bool:
            if self.errors:
                raise Failure("\n".join([f"seed {self.seed}", *self.errors, *(node.tail() for node in self.nodes)]))
            return all(count >= goal for count, goal in zip(self.rounds, goals, strict=True))

        wait_until("every client goes on", is_reached, 3 * PATIENCE)

    # The clients

    def client(self, number: int) -> None:
        generator = random.Random(f"{self.seed}/{number}")
        try:
            for agents in itertools.cycle(CLIENTS[number]):
                if self.stopped.is_set():
                    return
                for run in [self.start(generator, agent) for agent in agents]:
                    self.finish(generator, run)
                self.rounds[number] += 1
        except Exception as error:
            self.errors.append(repr(error))

    def request(self, generator: random.Random, method: str, path: str, body: Any = None, **headers: str) -> Any:
        """Repeats the request at any node until one gives an answer that is final."""
        deadline, failure, seconds = time.monotonic() + PATIENCE, "", REQUEST_SECONDS
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        while time.monotonic() < deadline:
            node = generator.choice(self.nodes)
            try:
                response = node.request(method, path, body and json.dumps(body), headers, seconds)
                if response.status not in (429, 503, 504):
                    return response
                failure = f"{node.name} answers {response.status} {response.body!r}"
            except (OSError, http.client.HTTPException) as error:
                failure = f"{node.name}: {error!r}"
                # The node may be frozen, or only slow.
                seconds += isinstance(error, TimeoutError)
            time.sleep(0.05)
        raise Failure(f"no node answers {method} {path}; {failure}")

    def start(self, generator: random.Random, agent: str) -> Accepted:
        name = f"{agent}{next(self.numbers)}"
        body = {"input": name, **({"session": "ordered"} if agent == "chat" else {})}
        ids = set()
        # A client also repeats a request whose answer it has lost.
        for _ in range(generator.choice([1, 1, 2])):
            path = f"/v1/agents/{agent}/run"
            response = self.request(generator, "POST", path, body, Prefer="respond-async", Idempotency_Key=name)
            if response.status != 202:
                raise Failure(f"the start of {name} is answered with {response.status} {response.body!r}")
            ids.add(response.json["id"])
        if len(ids) != 1:
            raise Failure(f"the key of {name} has started the runs {ids}")
        self.accepted.append(run := Accepted(agent, name, ids.pop()))
        return run

    def finish(self, generator: random.Random, run: Accepted) -> None:
        deadline, path = time.monotonic() + PATIENCE, f"/v1/runs/{run.id}"
        while time.monotonic() < deadline:
            response = self.request(generator, "GET", path)
            if response.status != 200:
                raise Failure(f"the accepted run {run.name} is lost: {response.status} {response.body!r}")
            run.view = response.json
            if run.view["status"] in FINAL_EVENTS:
                run.seen_ended = time.monotonic()
                return
            if question := run.view["question"]:
                response = self.request(
                    generator, "POST", f"{path}/resume", {"input": "answered", "question": question["id"]}
                )
                # 409 says that an earlier try has arrived.
                if response.status not in (200, 409):
                    raise Failure(f"the answer to {run.name} is refused: {response.status} {response.body!r}")
            time.sleep(0.2)
        raise Failure(f"{run.name} does not end: {run.view}")

    # The promises

    def broken_promises(self) -> list[str]:
        log = self.log()
        checks = [self.results(log), self.executions(log), self.session_order(), self.limit(log)]
        return [*self.errors, *itertools.chain(*checks), *settled(self.listing), *settled(lambda: self.usage(log))]

    def log(self) -> list[Any]:
        return [json.loads(line) for line in (self.mesh.folder / "steps.log").read_text().splitlines()]

    def completed(self) -> list[Accepted]:
        return [run for run in self.accepted if run.view and run.view["status"] == "completed"]

    def tokens(self, run: Accepted) -> dict[str, str | None]:
        return run.view["output"]["tokens"] if run.agent == "chat" else run.view["output"]

    def results(self, log: list[Any]) -> Iterator[str]:
        """Every run completes, with the one result of each step that all its attempts have seen."""
        seen, produced = (
            collections.defaultdict(set),
            {(each["step"], each["token"]) for each in log if each["what"] == "ended"},
        )
        for entry in log:
            if entry["what"] == "recorded":
                seen[entry["step"]].add(entry["token"])
        for run in self.accepted:
            if not run.view or run.view["status"] != "completed":
                yield f"{run.name} has not completed: {run.view}"
        for run in self.completed():
            tokens = self.tokens(run)
            if sorted(tokens) != sorted(run.name + end for end in KINDS[run.agent][0]):
                yield f"{run.name} has a wrong output: {tokens}"
            for step, token in tokens.items():
                is_produced = (step, token) in produced or (token is None and step.endswith("/once"))
                if seen[step] != {token} or not is_produced:
                    yield f"{step} has the result {token}, and its attempts have seen {seen[step]}"
            for step in run.view["steps"]:
                if step["error"] and (run.agent, step["error"]["code"]) != ("once", "outcome_unknown"):
                    yield f"{run.name} has recorded a failure of the platform: {step}"

    def executions(self, log: list[Any]) -> Iterator[str]:
        ended = {run.name: run.seen_ended for run in self.accepted}
        recorded: dict[str, float] = {}
        begun = collections.Counter[str]()
        for entry in log:
            step, began = entry["step"], entry["time"]
            if entry["what"] == "recorded" and entry["token"]:
                recorded.setdefault(step, began)
            if entry["what"] != "began":
                continue
            begun[step] += 1
            if step.endswith("/once") and begun[step] > 1:
                yield f"{step} was executed twice"
            # A process can freeze after a step was permitted and before it begins. No fence prevents that.
            if any(entry["asked"] <= frozen <= began for frozen in self.freezes):
                continue
            if began > ended.get(step.split("/")[0], math.inf):
                yield f"{step} began after its run had completed"
            elif began > recorded.get(step, math.inf):
                yield f"{step} was executed again after it had been recorded"

    def session_order(self) -> Iterator[str]:
        order = [run.name for run in self.accepted if run.agent == "chat"]
        for run in self.completed():
            if run.agent == "chat" and run.view["output"]["order"] != order[: order.index(run.name) + 1]:
                yield f"the session's runs were accepted as {order}, and {run.name} saw {run.view['output']['order']}"
                break
        if (found := self.user_messages("chat", "ordered")) != order:
            yield f"the session's runs were accepted as {order}, and its conversation has {found}"

    def user_messages(self, agent: str, session: str) -> list[str]:
        messages, after = [], ""
        while after is not None:
            page = self.nodes[0].request("GET", f"/v1/agents/{agent}/sessions/{session}{after}").json
            messages, after = messages + page["messages"], page["next"] and f"?after={page['next']}"
        return [message["content"] for message in messages if message["role"] == "user"]

    def limit(self, log: list[Any]) -> Iterator[str]:
        """Only the executions that were recorded count, since a stale one may outlast its place."""
        kept, executing = {entry["token"] for entry in log if entry["what"] == "recorded"}, set()
        for entry in log:
            if entry["agent"] == "limited" and entry["token"] in kept and entry["what"] != "recorded":
                executing ^= {entry["step"]}
                if len(executing) > LIMIT:
                    yield f"{sorted(executing)} executed at once, with a max_concurrency of {LIMIT}"

    def listing(self) -> Iterator[str]:
        expected = collections.Counter((run.agent, run.id, None) for run in self.accepted)
        expected.update((child, None, run.id) for run in self.accepted for child in KINDS[run.agent][1])
        for node in self.nodes:
            runs = [run for run in list_runs(node, limit=70) if run["agent"] not in self.other_agents]
            found = collections.Counter(
                (run["agent"], None if run["parent"] else run["id"], run["parent"]) for run in runs
            )
            if found != expected:
                yield f"the list of {node.name} lacks {list(expected - found)}, and adds {list(found - expected)}"
            if others := [run["id"] for run in runs if run["status"] != "completed"]:
                yield f"the list of {node.name} has runs that have not completed: {others}"

    def usage(self, log: list[Any]) -> Iterator[str]:
        steps = {(entry["agent"], entry["step"]) for entry in log if entry["what"] == "recorded" and entry["token"]}
        counts = collections.Counter(agent for agent, _ in steps)
        expected = {agent: (count, count, 2 * count, count / 4) for agent, count in counts.items()}
        for node in self.nodes:
            rows = node.request("GET", "/v1/usage?by=agent").json["rows"]
            rows = [row for row in rows if row["agent"] not in self.other_agents]
            found = {row["agent"]: (row["steps"], row["tokens_in"], row["tokens_out"], row["cost"]) for row in rows}
            if found != expected:
                yield f"the usage at {node.name} is {found}, not {expected}"


def settled(check: Callable[[], Iterator[str]]) -> list[str]:
    """The list and the usage may follow a run's end by a moment."""
    with contextlib.suppress(Failure):
        wait_until("the check passes", lambda: not list(check()), 20, poll=0.5)
        return []
    return list(check())
