"""Keeps runs of the testbed's agents going while faults are injected, and checks how they end.

    runs.py MODEL AGENT[,AGENT] NODE...

An address is HOST:PORT or the path of a socket. The program runs where it can reach them, and takes one method name of
`Runs` per line of standard input. `Remote` is the other end. cluster/compose/testbed/model.py explains the stamps.
"""

import collections
import contextlib
import http.client
import itertools
import json
import os
import random
import socket
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

DEADLINE_SECONDS = 400
HELD_PER_AGENT = 6
PAUSE_SECONDS = 2
OPEN_RUNS_MAX = 40
STEPS = 3


class Failure(Exception):
    """A promise that did not hold."""


def expect(condition, text):
    if not condition:
        raise Failure(text)


def wait_until(what, condition):
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        expect(time.monotonic() < deadline, f"not within {DEADLINE_SECONDS} s: {what()}")
        time.sleep(1)


def request(address, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection("localhost" if address.startswith("/") else address, timeout=10)
    headers = {"Content-Type": "application/json", **(headers or {})}
    with contextlib.closing(connection):
        if address.startswith("/"):
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(connection.timeout)
            connection.sock.connect(address)
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Runs:
    def __init__(self, model, agents, nodes):
        self.model, self.agents, self.nodes = model, agents, nodes
        self.label = uuid.uuid4().hex[:8]
        self.numbers = itertools.count()
        self.silent = None
        # By order: the id of its run, and the run as it was first seen to have ended.
        self.accepted, self.ended = {}, {}
        self.held = []
        self.stopped = threading.Event()
        self.load = ThreadPoolExecutor(1).submit(self.keep_starting)

    def ask(self, method, path, body=None, headers=None):
        """Tries nodes at random until one answers."""
        headers = dict(headers or {})
        if token := os.environ.get("MESHNODE_ADMIN_TOKEN"):
            headers["Authorization"] = f"Bearer {token}"
        deadline = time.monotonic() + DEADLINE_SECONDS
        while True:
            # A frozen node would cost a timeout at each of its turns.
            node = random.choice([each for each in self.nodes if each != self.silent] or self.nodes)
            try:
                status, text = request(node, method, path, body, headers)
            except (OSError, http.client.HTTPException) as error:
                if isinstance(error, TimeoutError):
                    self.silent = node
                status, text = None, repr(error)
            if status in (200, 202):
                return text
            expect(status in (None, 429, 503, 504) and time.monotonic() < deadline, f"{method} {path}: {status} {text}")
            time.sleep(0.2)

    def start(self, agent, kind):
        order = f"{kind}-{agent}-{self.label}-{next(self.numbers)}"
        body = {"input": order}
        headers = {"Prefer": "respond-async", "Idempotency-Key": order}
        self.accepted[order] = json.loads(self.ask("POST", f"/v1/agents/{agent}/run", body, headers))["id"]
        return order

    def read(self, order):
        run = json.loads(self.ask("GET", f"/v1/runs/{self.accepted[order]}"))
        if run["ended"]:
            expect(run["status"] == "completed", f"{order} did not complete: {run}")
            self.ended.setdefault(order, run)
        return run

    def open(self, orders):
        return [order for order in orders if order not in self.ended and not self.read(order)["ended"]]

    def keep_starting(self):
        orders = []
        while not self.stopped.wait(PAUSE_SECONDS):
            if len(orders) >= OPEN_RUNS_MAX:
                orders = self.open(orders)
            else:
                orders += [self.start(agent, "free") for agent in self.agents]

    def calls(self):
        """The model's stamped texts, by order and number of the step."""
        found = collections.defaultdict(list)
        for text in json.loads(request(self.model, "GET", "/calls")[1]):
            order, *stamps = text.split()
            found[order, len(stamps)].append(text)
        return found

    def wait_ended(self, orders):
        wait_until(lambda: f"runs end: {[self.read(o) for o in self.open(orders)[:3]]}", lambda: not self.open(orders))

    def hold(self):
        """Starts runs that stay in their last step, and returns once their other steps are recorded."""
        self.silent = None
        request(self.model, "POST", "/hold")
        self.held = [self.start(agent, "held") for agent in self.agents for _ in range(HELD_PER_AGENT)]

        def early():
            calls = self.calls()
            return [
                order
                for order in self.held
                if not calls[order, STEPS] or sum(bool(step["ended"]) for step in self.read(order)["steps"]) < STEPS - 1
            ]

        wait_until(lambda: f"runs reach their last step: {[self.read(o) for o in early()[:3]]}", lambda: not early())
        self.recorded = self.calls()
        return f"{len(self.held)} runs held"

    def release(self):
        request(self.model, "POST", "/release")
        return "released"

    def settle(self):
        """Waits for the held runs. A step that was recorded before the fault must not have been executed since."""
        self.wait_ended(self.held)
        calls = self.calls()
        for key in itertools.product(self.held, range(1, STEPS)):
            expect(calls[key] == self.recorded[key], f"a recorded step was repeated: {calls[key]}")
        resumed = sum(self.ended[order]["attempts"] > 1 for order in self.held)
        return f"{len(self.held)} held runs completed, {resumed} in a later attempt; no recorded step was repeated"

    def listed(self):
        runs, after = [], ""
        while True:
            page = json.loads(self.ask("GET", f"/v1/runs?limit=100{after}"))
            runs += [(run["input"], run["id"]) for run in page["runs"] if self.label in str(run["input"])]
            if not page["next"]:
                return sorted(runs)
            after = f"&after={page['next']}"

    def check(self, order, calls):
        first, run = self.ended[order], self.read(order)
        expect(all(run[field] == first[field] for field in ("ended", "output")), f"ended twice: {first}, then {run}")
        words = run["output"].split()
        expect(words[0] == order and len(words) == STEPS + 1, f"wrong output: {run}")
        for step in range(1, STEPS + 1):
            texts = calls[order, step]
            expect(" ".join(words[: step + 1]) in texts, f"{run['output']} is not made of the calls {texts}")
            # A step may be executed again, but only ever with the one recorded result of the step before it.
            expect(all(text.split()[:step] == words[:step] for text in texts), f"a result was replaced: {texts}")
        expect(len(run["steps"]) == STEPS, f"wrong steps: {run}")
        return sum(len(calls[order, step]) - 1 for step in range(1, STEPS + 1))

    def finish(self):
        self.stopped.set()
        self.load.result()
        self.wait_ended(self.accepted)
        calls = self.calls()
        repeated = sum(self.check(order, calls) for order in self.accepted)
        wanted = sorted(self.accepted.items())
        wait_until(lambda: f"one run per order: {set(self.listed()) ^ set(wanted)}", lambda: self.listed() == wanted)
        return (
            f"{len(wanted)} runs of {' and '.join(self.agents)} accepted, each completed once with the right output; "
            f"{repeated} interrupted steps were executed again"
        )


class Remote:
    """Calls the methods of `Runs` in a process that `command` starts; `command` ends with a Python interpreter."""

    def __init__(self, command, *arguments, env=None):
        with open(__file__) as source:
            command = [*command, "-c", source.read(), *arguments]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)

    def __call__(self, method):
        print(method, file=self.process.stdin, flush=True)
        # Every wait at the other end has a deadline.
        answer = self.process.stdout.readline().strip()
        expect(answer.startswith("ok "), f"{method}: {answer or 'the process has ended'}")
        return answer.removeprefix("ok ")

    def close(self):
        self.process.kill()
        self.process.communicate()


def main():
    model, agents, *nodes = sys.argv[1:]
    runs = Runs(model, agents.split(","), nodes)
    try:
        for line in sys.stdin:
            if runs.load.done():
                runs.load.result()
            print("ok", getattr(runs, line.strip())(), flush=True)
    except Failure as failure:
        print(" ".join(str(failure).split()), flush=True)
    finally:
        runs.stopped.set()


if __name__ == "__main__":
    main()
