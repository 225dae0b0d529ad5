"""The tests of a task that outgrows its model's window, for any number of tool calls."""

import bisect
import contextlib
import itertools
import json
import socket
import sys
import threading
import unittest

from agent_support import read_until
from conversation_support import WORKERS, Talking, calls_in, look, page, text_of
from scripted import Call

# isort: split
from agent_client import EventStream

WINDOW = 32_000
CORRECTION = "From now on, add the note 'checked'."


class Meter:
    """A socket in front of a node's, which counts the bytes in both directions."""

    def __init__(self, node, directory):
        directory.mkdir()
        self.data, self.target, self.sizes = directory, f"{node.data}/api.sock", []
        self.listener = socket.create_server(f"{directory}/api.sock", family=socket.AF_UNIX)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, worker):
        with worker, socket.socket(socket.AF_UNIX) as node, contextlib.suppress(OSError):
            node.connect(self.target)
            threading.Thread(target=self.copy, args=(worker, node), daemon=True).start()
            self.copy(node, worker)

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                self.sizes.append(len(data))
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def common_length(first, second):
    return bisect.bisect(range(len(first)), False, key=lambda end: not second.startswith(first[: end + 1]))


def repeated_share(requests):
    """Of all bytes of these prompts, those that repeat the start of the one before. Tools come first in a prompt."""
    prompts = [json.dumps([request.body.get("tools"), request.body["messages"]]) for request in requests]
    return sum(itertools.starmap(common_length, itertools.pairwise(prompts))) / sum(map(len, prompts))


class LongTaskTests(Talking):
    """For an AgentCase."""

    node_names = ("alpha", "beta", "gamma")
    calls, killed_at, corrected_at = 80, 64, 70

    def setUp(self):
        for node in self.nodes:
            if not node.running:
                node.start("--bind", node.address)
        self.mesh.wait_members(len(self.nodes))
        self.mesh.wait_replicas()
        self.meters, self.traffic = [], {}
        self.pauses = {order: (threading.Event(), self.gate()) for order in (self.killed_at, self.corrected_at)}

    def reply(self, request):
        """The model knows only what the request says."""
        name, last, result = [("look", 0, ""), *calls_in(request.body["messages"])][-1]
        if name == "recall":
            return [result]
        self.traffic[last] = sum(sum(meter.sizes) for meter in self.meters)
        if last == self.calls:
            return [Call("recall", {"query": "the code of 3 is"})]
        # After a cut, a notice follows the correction.
        is_corrected = any(text.startswith(CORRECTION) for text in request.contents("user"))
        call = look(last + 1, note="checked" if is_corrected else "")
        if last not in self.pauses:
            return [call]
        reached, gate = self.pauses[last]
        reached.set()
        return [gate, call]

    def wait_pause(self, order, run):
        reached, gate = self.pauses[order]
        self.node.wait_until(f"call {order}", lambda: reached.is_set() or self.get(f"/v1/runs/{run}")["ended"], 400, 1)
        self.assertTrue(reached.is_set(), self.get(f"/v1/runs/{run}")["error"])
        return gate

    def kill_host(self, run):
        with contextlib.closing(EventStream(self.node, f"/v1/runs/{run}/events")) as stream:
            last = f"model#{self.killed_at}"
            step = read_until(stream, lambda event: event.name == "step" and event.data["key"].endswith(last))[-1]
        host, self.node, _ = sorted(self.nodes, key=lambda node: node.name != step.data["node"])
        host.kill()

    def check_task(self, kind):
        talk = self.talk(kind, self.reply, window=WINDOW)
        talk.results = {order: [page(order)] for order in range(1, self.calls + 1)}
        run = talk.start("Read all pages.")
        gate = self.wait_pause(self.killed_at, run)
        self.kill_host(run)
        gate.set()
        gate = self.wait_pause(self.corrected_at, run)
        correction = talk.start(CORRECTION, on_busy="steer")
        gate.set()
        self.node.wait_until("the task ends", lambda: self.get(f"/v1/runs/{correction}")["ended"], 400, 1)

        view, model, orders = self.wait_run(run), talk.model, range(1, self.calls + 1)
        self.assertGreater(view["attempts"], 1)
        self.assertEqual(self.wait_run(correction)["joined"], run)
        self.assertEqual(talk.executed, [("look", order) for order in orders])
        self.assertNotIn("K23757Z", text_of(model.requests[-2]))
        self.assertIn("the code of 3 is K23757Z", view["output"])
        messages = talk.messages()
        self.assertTrue(calls_in(messages)[:-1] == [("look", order, page(order)) for order in orders])
        checked = [call for each in messages for call in each.get("tool_calls", []) if "checked" in call["arguments"]]
        self.assertEqual(len(checked), self.calls - self.corrected_at - 1)
        self.assertEqual(talk.said("user"), ["Read all pages.", CORRECTION])

        share = repeated_share(model.received)
        self.report(kind, f"{share:.1%} repeated, {len(model.refused)} refused, {len(model.summaries)} summaries")
        self.assertGreaterEqual(share, 0.9)
        self.assertLessEqual(len(model.refused), 3)

    def check_worker(self, kind):
        self.meters = [Meter(node, self.mesh.folder / f"{kind}.{node.name}") for node in self.nodes]
        for meter in self.meters:
            self.addCleanup(meter.close)
        self.need_worker(kind, self.meters)
        self.addCleanup(self.kill_worker, kind)
        self.check_task(kind)
        count = self.calls - self.corrected_at - 1
        early, late = ((self.traffic[end] - self.traffic[end - count]) // count for end in (count, self.calls))
        self.report(kind, f"{early} bytes a round at first, {late} at last, {self.traffic[self.calls]} in all")
        self.assertLess(late, early * 1.2)
        # The replay after the kill sends the earlier rounds once more.
        self.assertLess(self.traffic[self.calls], early * self.calls * 2)

    def report(self, kind, figures):
        print(f"\n{kind}: {figures}", file=sys.stderr)

    def test_yaml(self):
        self.check_task("yaml")

    def test_python(self):
        self.check_worker("python")

    @unittest.skipUnless("typescript" in WORKERS, "NOT TESTED HERE: run scripts/setup --typescript")
    def test_typescript(self):
        self.check_worker("typescript")
