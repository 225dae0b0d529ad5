"""Nodes are killed and frozen around the network writes of generated commands.

Every write that the server has seen is in the journal and known to the model, and no command that has written executes
again. SEED chooses the commands and the moments, and ROUNDS says how often each fault occurs. `scripts/stress chaos`
sets both.
"""

import json
import math
import os
import random
import signal
import time
import unittest
from dataclasses import dataclass
from pathlib import Path

from agent_support import AgentCase, agent_tool
from sandbox_support import obey, require_namespaces, rounds
from sdk_support import start_worker
from support import PATIENCE, Mesh, wait_until
from write_support import WORKER, Command, Hold, Target, host_of_command, in_words, writes_of

# isort: split
from agent_client import apply

SEED, ROUNDS = int(os.environ.get("SEED", "1")), int(os.environ.get("ROUNDS", "1"))
KINDS = ["worker", "plain", "approved", "child", "approved_child"]
# Where a command is at the fault. A racing one is released just before it, and is then anywhere among its writes.
MOMENTS = ["before", "during", "after", "racing", "racing"]
WRITES = ["POST", "PUT", "DELETE"]
PLANTED = {"repeated_write": "has executed again", "late_write_record": "is not in the journal"}


@dataclass
class Job:
    kind: str
    moment: str
    commands: list[Command]
    hold: Hold
    run: str
    # A node that thaws may still start a command that it has lost. Its reads pass, but its writes must not.
    thawed: float = math.inf


class WriteFaults(AgentCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()

    def prepare(self, names, bug=""):
        self.mesh, self.target = self.enterContext(Mesh()), self.enterContext(Target())
        self.chance = random.Random(SEED)
        if bug and b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build has the planted bugs")
        environment = {"MESHLOCAL_PLANTED": bug, "MESHLOCAL_PARTITIONS": "8"}
        self.node = self.mesh.create(names[0], environment=environment)
        self.nodes = [self.node, *(self.mesh.join(name, environment=environment) for name in names[1:])]
        self.mesh.wait_replicas()
        model, definitions = self.model(obey), []
        for name in names:
            tools = {
                "plain": self.target.tool(),
                "approved": self.target.tool(requires_approval=True),
                "child": agent_tool(f"plain.{name}"),
                "approved_child": {**agent_tool(f"approved.{name}"), "workspace": True},
            }
            prefers = [{"weight": 100, "when": f'name == "{name}"'}]
            for kind, tool in tools.items():
                definitions.append(self.definition(f"{kind}.{name}", model, tools=[tool], prefers=prefers))
        apply(self.nodes, f"{KINDS[-1]}.{names[-1]}", "\n---\n".join(definitions))
        self.workers = {node.name: start_worker(self.mesh, [node], WORKER) for node in self.nodes[:2]}

    def generate(self):
        others = self.chance.choices([*WRITES, "GET", "POST&", "PUT&"], k=self.chance.randint(0, 4))
        return Command(self.target, "GET", self.chance.choice(WRITES), *others, "GET")

    def begin(self, kind, moment, node):
        commands = [self.generate() for _ in range(self.chance.randint(1, 2))]
        held = self.chance.choice(commands)
        write = self.chance.choice([index for index, method in enumerate(held.methods) if method != "GET"])
        hold = held.hold({"before": 0, "during": write, "after": -1, "racing": self.chance.choice((0, write))}[moment])
        calls = [command.call for command in commands]
        text = self.chance.choice((rounds(*calls), rounds(tuple(calls))))
        fields = self.chance.choice(({}, {"session": held.name}))
        if kind == "worker":
            lender = f"{self.chance.choice(('plain', 'approved'))}.{node.name}"
            run = self.start("borrow", text, context={"lender": lender}, **fields)
        else:
            text = rounds(["delegate", {"query": text}]) if "child" in kind else text
            run = self.start(f"{kind}.{node.name}", text, **fields)
        return Job(kind, moment, commands, hold, run)

    def approve_until(self, what, jobs, condition):
        def holds_for(job):
            view = self.node.request("GET", f"/v1/runs/{job.run}").json
            for question in view.get("questions") or []:
                body = json.dumps({"input": True, "question": question["id"]})
                self.node.request("POST", f"/v1/runs/{job.run}/resume", body, {"Content-Type": "application/json"})
            return condition(job, view)

        wait_until(what, lambda: sum(map(holds_for, jobs)) == len(jobs), 2 * PATIENCE, poll=0.2)

    def reach(self, jobs):
        self.approve_until("the commands have reached their moments", jobs, lambda job, _: job.hold.reached.is_set())

    def finish(self, jobs):
        self.target.release()
        self.approve_until("the runs have ended", jobs, lambda _, view: bool(view.get("ended")))

    def kill_node(self, node, jobs):
        address = node.address
        node.kill()
        if self.chance.random() < 0.5 and node is not self.node:
            self.finish(jobs)
        node.start("--bind", address)

    def freeze_node(self, node, jobs, seconds=None):
        """Its sandboxes go on, so their next requests are waiting for it when it thaws."""
        node.process.send_signal(signal.SIGSTOP)
        try:
            self.target.release()
            self.finish(jobs) if seconds is None else time.sleep(seconds)
        finally:
            for job in jobs:
                job.thawed = time.time()
            node.process.send_signal(signal.SIGCONT)

    def pause_node(self, node, jobs):
        """It thaws at about the time at which it loses its runs."""
        self.freeze_node(node, jobs, self.chance.uniform(1, 6))

    def kill_worker(self, node, _):
        self.workers[node.name].process.kill()
        self.workers[node.name] = start_worker(self.mesh, [node], WORKER)

    def suffer(self, fault):
        """The mesh chooses the node of the worker's run, and the other runs prefer that node."""
        first, *others = zip(KINDS, self.chance.sample(MOMENTS, len(MOMENTS)), strict=True)
        self.reach(jobs := [self.begin(*first, self.node)])
        victim = host_of_command(self.nodes, jobs[0].run)
        self.node = next((node for node in self.nodes if node is not victim), victim)
        jobs += [self.begin(*each, victim) for each in others]
        self.reach(jobs)
        for job in jobs:
            if job.moment == "racing":
                job.hold.released.set()
                time.sleep(self.chance.uniform(0, 0.04))
        fault(victim, jobs)
        self.finish(jobs)
        self.mesh.wait_members(len(self.nodes))
        interrupted = sum("was interrupted" in self.wait_run(job.run)["output"] for job in jobs)
        print(f"seed {SEED}: {fault.__name__} {victim.name} has interrupted {interrupted} writing commands", flush=True)
        return jobs

    def broken_promises(self, job):
        told, journal = self.wait_run(job.run)["output"], writes_of(self.node, job.run)
        for command in job.commands:
            recorded = [write for write in journal if write["url"] in command.urls]
            for index, url in enumerate(command.urls):
                count, entries = command.arrived.count(index), [write for write in recorded if write["url"] == url]
                if command.methods[index] != "GET" and count > len(entries):
                    yield f"a write to {url} is not in the journal"
                if entries not in ([], [command.entry(index, "unknown")], [command.entry(index)][:count]):
                    yield f"the server got {count} requests for {url}, and the journal has {entries}"
            began = [(request.method, float(request.headers["X-Began"])) for request in command.requests]
            writers = {at for method, at in began if method != "GET"}
            if len(writers) > 1 or any(writer < at < job.thawed for writer in writers for _, at in began):
                yield f"{command.name} has executed again after a write"
            if not recorded:
                yield f"{command.name} has not written, and was not repeated: {told}"
            yield from (f"the model was not told of {write}" for write in recorded if in_words(write) not in told)

    def search(self, faults):
        """It checks at the end, so that it also sees what a thawed node sends late."""
        jobs = [job for fault in faults for job in self.suffer(fault)]
        self.assertEqual([node.name for node in self.nodes if not node.running], [])
        return "\n".join(f"{job.kind}, {job.moment}: {text}" for job in jobs for text in self.broken_promises(job))

    def test_no_write_is_hidden_or_repeated(self):
        self.prepare(["alpha", "beta", "gamma"])
        faults = [self.freeze_node, self.pause_node, self.kill_node, self.kill_worker] * ROUNDS
        self.assertFalse(self.search(faults), f"SEED={SEED} ROUNDS={ROUNDS}")

    def test_the_search_finds_planted_bugs(self):
        for bug, finding in PLANTED.items():
            self.prepare(["alpha"], bug)
            self.assertIn(finding, self.search([self.kill_node]), bug)


if __name__ == "__main__":
    unittest.main()
