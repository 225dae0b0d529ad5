"""A server that takes the requests of sandboxed commands, for the tests of the journal of network writes."""

import threading
from pathlib import Path

from agent_support import NUMBERS
from sandbox_support import RUN_CODE, shell
from scripted import Status
from service_mocks import Service
from support import PATIENCE, wait_until

# Its agent `borrow` chats with the tools of the agent that the context names as `lender`.
WORKER = Path(__file__).with_name("tools_of_agents.py")
STATUSES = {"GET": 200, "POST": 201, "PUT": 503, "DELETE": 404}


class Hold:
    """Keeps back the answer to the first request for a path."""

    def __init__(self):
        self.reached, self.released = threading.Event(), threading.Event()

    def wait(self):
        wait_until("the server has the request", self.reached.is_set)


class Target(Service):
    request_queue_size = 64

    def __init__(self):
        super().__init__(self.respond)
        self.holds = {}

    def __exit__(self, *_):
        self.release()
        super().__exit__()

    def handle_error(self, *_):
        """The tests kill its clients."""

    def respond(self, request):
        if (hold := self.holds.get(request.path)) and not hold.reached.is_set():
            hold.reached.set()
            hold.released.wait(5 * PATIENCE)
        return Status(STATUSES[request.method])

    def release(self):
        for hold in self.holds.values():
            hold.released.set()

    def tool(self, **fields):
        config = {"memory": "64MiB", "network": [{"url": f"{self.url}/api", "write": True}]}
        return {**RUN_CODE, "timeout": 10 * PATIENCE, "config": config, **fields}


class Command:
    """Creates a file, and sends one request for each method, each to a path of its own.

    A method that ends in & does not wait for its answer. Each request says when its execution has begun.
    """

    def __init__(self, target, *methods, then=":"):
        self.target, self.name = target, f"command{next(NUMBERS)}x"
        self.methods = [method.rstrip("&") for method in methods]
        self.paths = [f"/api/{self.name}/{index}" for index in range(len(methods))]
        self.urls = [target.url + path for path in self.paths]
        self.last_line = f"end of {self.name}"
        lines = [
            f'curl -sS -H "X-Began: $began" {url} -X {method}' for url, method in zip(self.urls, methods, strict=True)
        ]
        first, last = f"began=$(date +%s.%N); echo text >{self.name}", f"echo end of '{self.name}'"
        self.call = shell("\n".join([first, *lines, "wait", then, last]))

    def hold(self, index):
        return self.target.holds.setdefault(self.paths[index], Hold())

    @property
    def requests(self):
        return [request for request in self.target.requests if request.path in self.paths]

    @property
    def arrived(self):
        """The index of each request that the server has got."""
        return [self.paths.index(request.path) for request in self.requests]

    def entry(self, index, outcome="answered"):
        """A write as a step shows it."""
        status = {"status": STATUSES[self.methods[index]]} if outcome == "answered" else {}
        return {"method": self.methods[index], "url": self.urls[index], "outcome": outcome, **status}


def in_words(write):
    outcome = f"answered with {write['status']}" if "status" in write else "outcome unknown"
    return f"{write['method']} {write['url']}: {outcome}"


def all_steps(node, run):
    """With those of the run's descendants."""
    answer = node.wait_until(
        f"run {run} is readable", lambda: (got := node.request("GET", f"/v1/runs/{run}")).status == 200 and got
    )
    for step in answer.json["steps"]:
        yield step
        if step["child"]:
            yield from all_steps(node, step["child"])


def writes_of(node, run):
    return [write for step in all_steps(node, run) for write in step.get("writes", [])]


def host_of_command(nodes, run):
    """The node that is executing the run's open call of run_code."""

    def names():
        return [step["node"] for step in all_steps(nodes[0], run) if step["name"] == "run_code" and not step["ended"]]

    name = wait_until("the call is in the journal", names)[0]
    return next(node for node in nodes if node.name == name)
