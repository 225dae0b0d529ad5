"""Faults of a chaos run: what, to whom, and for how long is drawn from the seed. Several may be on at a time."""
import http.client
import random
import shutil
import signal
import subprocess
import sys
import time

import chaos_cable
from namespaces import run

QUIET_SECONDS = (0.5, 5)
# Most are short, for what begins is what breaks; some are longer than any timeout.
LENGTHS = ((0.6, (0.3, 4)), (0.3, (4, 15)), (0.1, (15, 60)))
CLOCK_SECONDS = 7200


class Faults:
    """Each kind is a generator: what it does before its `yield` begins the fault, what it does after ends it."""

    def __init__(self, chaos, kinds):
        self.chaos, self.random = chaos, random.Random(f"{chaos.seed} faults")
        self.kinds = kinds
        self.count = dict.fromkeys(kinds, 0)
        self.on = []  # (until, names, generator, line)
        self.drops = {}  # number of a fault: (from, to) whose packets are lost
        self.lossy = []  # nodes that lose some of theirs
        self.down = set()  # names of nodes that do not run because we want it so
        self.may_end = set()  # and of those that may end by themselves

    def run(self, seconds):
        deadline = time.monotonic() + seconds
        begin = 0
        while time.monotonic() < deadline and not self.chaos.over.wait(0.05):
            self.look()
            for fault in [fault for fault in self.on if fault[0] <= time.monotonic()]:
                self.end(fault)
            if time.monotonic() >= begin:
                self.begin(deadline)
                begin = time.monotonic() + self.random.uniform(*QUIET_SECONDS)
        for fault in list(self.on):
            self.end(fault)
        self.look()

    def begin(self, deadline):
        """Never more than a minority of the nodes at a time, but now and then all of them at once."""
        harmed = {name for _, names, _, _ in self.on for name in names}
        kind = self.random.choice(self.kinds)
        length = self.length()
        nodes = [node for node in self.chaos.mesh.nodes if node.name not in harmed]
        if kind in ("killall", "split"):
            if harmed:
                return
            node = None
        else:
            if kind in ("full", "nearly_full"):
                nodes = [node for node in nodes if node.host.disk]
            if kind == "clock":
                nodes = [node for node in nodes if node is self.chaos.astray]
            if kind in ("wipe", "evict") and not (nodes and self.can_lose_a_disk(nodes[0])):
                return
            if len(harmed) >= (len(self.chaos.mesh.nodes) - 1) // 2 or not nodes:
                return
            node = self.random.choice(nodes)
        self.count[kind] += 1
        fault = getattr(self, kind)(node) if node else getattr(self, kind)()
        line = {"type": "fault", "kind": kind, "call": self.chaos.history.now()}
        line["nodes"] = next(fault) or [node.name]
        self.on.append((min(time.monotonic() + length, deadline), line["nodes"], fault, line))

    def length(self):
        draw = self.random.random()
        for share, bounds in LENGTHS:
            if draw < share:
                break
            draw -= share
        return min(self.random.uniform(*bounds), self.chaos.longest)

    def end(self, fault):
        self.on.remove(fault)
        next(fault[2], None)
        fault[3]["return"] = self.chaos.history.now()
        self.chaos.history.add(fault[3])

    def look(self):
        """Nobody ends by itself, unless its disk is full."""
        for node in self.chaos.mesh.nodes:
            if node.process.poll() is not None and node.name not in self.down | self.may_end:
                raise self.chaos.failure(f"{node.name} ended by itself with {node.process.returncode}\n{node.tail()}")

    # Processes

    def kill(self, node):
        self.down.add(node.name)
        node.kill()
        yield
        self.start(node)

    def killall(self):
        for node in self.chaos.mesh.nodes:
            self.down.add(node.name)
            node.kill()
        yield [node.name for node in self.chaos.mesh.nodes]
        for node in self.chaos.mesh.nodes:
            self.start(node)

    def stop(self, node):
        """As a service manager does it: SIGTERM, and SIGKILL for who takes too long."""
        self.down.add(node.name)
        node.process.send_signal(signal.SIGTERM)
        yield
        try:
            status = node.process.wait(30)
        except subprocess.TimeoutExpired:
            node.kill()
            self.chaos.troubles.append(f"{node.name} did not end within 30 s of SIGTERM")
        else:
            # One that was started just before does not listen yet.
            if status < 0 and status != -signal.SIGTERM:
                self.chaos.troubles.append(f"{node.name} ended with {status} on SIGTERM")
        self.start(node)

    def pause(self, node):
        node.process.send_signal(signal.SIGSTOP)
        yield
        node.process.send_signal(signal.SIGCONT)

    def start(self, node):
        node.start("--bind", node.bound, wait=False)
        self.down.discard(node.name)

    # Machines

    def can_lose_a_disk(self, witness):
        """The mesh itself says so, and no earlier loss is still waiting for its end."""
        if any(line["kind"] in ("wipe", "evict") for _, _, _, line in self.on):
            return False
        try:
            return witness.request("GET", "/readyz?replicated=true", timeout=2).status == 200
        except (OSError, http.client.HTTPException):
            return False

    def wipe(self, node):
        self.down.add(node.name)
        node.kill()
        yield
        self.join_anew(node)

    def evict(self, node):
        """The mesh may refuse, while it has not noticed the death or other faults cost it a quorum. Then this is a wipe."""
        self.down.add(node.name)
        node.kill()
        yield
        harmed = {name for _, names, _, _ in self.on for name in names}
        witness = next(other for other in self.others(node) if other.name not in harmed)
        for _ in range(10):
            if witness.command("evict", node.name).returncode == 0:
                self.count["evicted"] = self.count.get("evicted", 0) + 1
                break
            time.sleep(0.5)
        self.join_anew(node)

    def join_anew(self, node):
        for entry in node.data.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        # Also for later starts: another fault may end the node before it has joined.
        if "--join" not in node.flags:
            seeds = ",".join(other.bound for other in self.others(node))
            node.flags += ["--join", seeds, "--token-file", str(self.chaos.mesh.token_file)]
        self.start(node)

    # Networks

    def isolate(self, node):
        return self.cut([(node, other) for other in self.others(node)], both=True)

    def partial(self, node):
        others = self.others(node)
        return self.cut([(node, other) for other in self.random.sample(others, self.random.randint(1, len(others) - 1))], both=True)

    def oneway(self, node):
        """It hears some of the others no more, or they do not hear it."""
        others = self.others(node)
        pairs = [(node, other) for other in self.random.sample(others, self.random.randint(1, len(others)))]
        return self.cut(pairs if self.random.random() < 0.5 else [(b, a) for a, b in pairs], both=False)

    def split(self):
        nodes = self.random.sample(self.chaos.mesh.nodes, len(self.chaos.mesh.nodes))
        half = len(nodes) // 2
        return self.cut([(a, b) for a in nodes[:half] for b in nodes[half:]], both=True, names=[node.name for node in nodes[:half]])

    def others(self, node):
        return [other for other in self.chaos.mesh.nodes if other is not node]

    def cut(self, pairs, both, names=None):
        key = object()
        self.drops[key] = pairs + [(b, a) for a, b in pairs] if both else pairs
        self.filter()
        yield names
        del self.drops[key]
        self.filter()

    def filter(self):
        """All rules anew: what one fault ends another may still want."""
        for node in self.chaos.mesh.nodes:
            node.host.network.heal()
            silent = {source.host.address for pairs in self.drops.values() for source, target in pairs if target is node}
            for address in sorted(silent):
                node.host.network.drop(f"ip saddr {address}")
            for other in self.lossy:
                node.host.network.drop(f"{'' if other is node else f'ip saddr {other.host.address} '}numgen random mod 100 < 15")

    def loss(self, node):
        """One packet in seven, both ways: streams repeat them, late and out of order."""
        self.lossy.append(node)
        self.filter()
        yield
        self.lossy.remove(node)
        self.filter()

    def netem(self, node):
        run(*node.host.network.prefix, "tc", "qdisc", "add", "dev", "eth0", "root", "netem",
            "delay", "20ms", "10ms", "loss", "10%", "duplicate", "2%", "reorder", "5%")
        yield
        run(*node.host.network.prefix, "tc", "qdisc", "delete", "dev", "eth0", "root")

    def cable(self, node):
        """What netem does, by a program."""
        with node.host.network.spliced() as ends:
            command = ["ip", "netns", "exec", node.host.network.wire, sys.executable, chaos_cable.__file__]
            carrier = subprocess.Popen([*command, *ends, str(self.random.random())], stdin=subprocess.PIPE)
            yield
            carrier.stdin.close()
            if carrier.wait(30) != 0:
                self.chaos.troubles.append(f"the cable of {node.name} ended with {carrier.returncode}")

    # Disks and clocks

    def full(self, node):
        self.may_end.add(node.name)
        node.host.disk.fill(until=0)
        yield
        node.host.disk.empty()
        # It ends when a write has failed, which may be now.
        time.sleep(0.2)
        if node.process.poll() is not None:
            self.start(node)
        self.may_end.discard(node.name)

    def nearly_full(self, node):
        """No more messages are taken here."""
        node.host.disk.fill(until=20 << 20)
        yield
        node.host.disk.empty()

    def clock(self, node):
        offset = self.random.choice([-1, 1]) * self.random.choice([0.2, 5, 600, CLOCK_SECONDS])
        node.host.set_clock(offset)
        yield
        node.host.set_clock(0)


def loss_is_there(host):
    """Its kernel can draw packets by chance."""
    try:
        host.drop("numgen random mod 100 < 1")
        host.heal()
        return True
    except RuntimeError:
        return False


def netem_is_there(host):
    try:
        run(*host.prefix, "tc", "qdisc", "add", "dev", "eth0", "root", "netem", "delay", "1ms")
        run(*host.prefix, "tc", "qdisc", "delete", "dev", "eth0", "root")
        return True
    except (RuntimeError, FileNotFoundError):
        return False
