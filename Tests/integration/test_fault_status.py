"""Injects faults that the manual names, in a seeded order. Within a minute, `status` must name each cause.

MESHNODE_TEST_SEED chooses the order, the victims and the node that is asked. FAULTS=low_memory,cut_off injects only
those faults. Needs root, loop devices and network namespaces.
"""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from fault_support import DAY, WrongClock, apply_flows, flow, warns
from freezable_disk import freezable_node
from namespaces import Wire, unavailable
from support import MeshCase

SEED = int(os.environ.get("MESHNODE_TEST_SEED", "1"))
MINUTE = 60
# Each of these strikes one machine, and at another time two.
OF_MACHINES = ["killed", "stopped", "paused", "hung_disks", "low_disks", "wrong_clocks", "low_memory", "cut_off"]
OF_MACHINES += ["damaged_replicas", "corrupt_databases"]
OF_ONE = ["slow_disk", "lost_packets", "blocked_udp", "evicted", "paused_queue", "failing_agent", "no_fitting_node"]
FAULTS = [(name, count) for name in OF_MACHINES for count in (1, 2)] + [(name, 1) for name in OF_ONE]
FAULTS += [("broken_link", 2)]


def chosen_faults():
    known = sorted({name for name, _ in FAULTS})
    names = os.environ["FAULTS"].split(",") if os.environ.get("FAULTS") else known
    if unknown := sorted(set(names) - set(known)):
        raise ValueError(f"FAULTS has {', '.join(unknown)}; choose among {', '.join(known)}")
    return [(name, count) for name, count in FAULTS if name in names]


class FaultsAndStatus(MeshCase):
    def setUp(self):
        self.faults = chosen_faults()
        if reason := unavailable():
            self.skipTest(f"NOT TESTED HERE: {reason}")
        wire = Wire(3)
        self.addCleanup(wire.close)
        super().setUp()
        self.random, self.disks, self.clocks, self.completed = random.Random(SEED), {}, {}, {}
        self.nodes, self.hosts = [], dict(zip(("alpha", "beta", "gamma"), wire.hosts, strict=True))
        for name, host in self.hosts.items():
            self.disks[name], node = freezable_node(self, name, mib=1024)
            node.host = SimpleNamespace(address=host.address, prefix=host.prefix + self.disks[name].prefix)
            meminfo = self.leave_memory(node, mib=900)
            self.succeed(self.disks[name].command("mount", "--bind", meminfo, "/proc/meminfo"))
            self.clocks[name] = WrongClock(self.mesh, name=name)
            node.environment |= {**self.clocks[name].environment, "MESHLOCAL_PARTITIONS": "16"}
            if self.nodes:
                node.start("--join", self.nodes[0].address, "--token-file", self.mesh.token_file)
            else:
                self.mesh.keep_token(node.start())
            node.flags += ["--bind", node.address]
            self.nodes.append(node)
        self.mesh.wait_settled()
        apply_flows(self.nodes, echo={"map": "input"})
        self.agent = "echo"

    def leave_memory(self, node, mib):
        """Of 1 GiB. The node reads the file meanwhile, so it keeps its length."""
        meminfo = self.mesh.folder / f"{node.name}.meminfo"
        meminfo.touch()
        with meminfo.open("r+b", buffering=0) as file:
            file.write(f"MemTotal: {1 << 20} kB\nMemAvailable: {mib << 10:9} kB\n".encode())
        return meminfo

    @contextlib.contextmanager
    def dropping(self, victims, peers, packets=""):
        """Both directions between each victim and each peer lose these packets."""
        for victim in victims:
            for peer in set(peers) - {victim}:
                self.hosts[victim.name].drop(f"ip saddr {peer.host.address} {packets}")
                self.hosts[peer.name].drop(f"ip saddr {victim.host.address} {packets}")
        yield
        for host in self.hosts.values():
            host.heal()

    # Each fault lasts for its `with` block. It yields what the status must say, and whether work must go on.

    @contextlib.contextmanager
    def killed(self, victims):
        for node in victims:
            node.kill()
        yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1
        for node in victims:
            node.start()

    @contextlib.contextmanager
    def stopped(self, victims):
        for node in victims:
            node.stop()
        yield [f"{node.name} at .* was stopped" for node in victims], len(victims) == 1
        for node in victims:
            node.start()

    @contextlib.contextmanager
    def paused(self, victims):
        for node in victims:
            node.process.send_signal(signal.SIGSTOP)
        yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1
        for node in victims:
            node.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def hung_disks(self, victims):
        for node in victims:
            self.disks[node.name].freeze()
        yield [f"the disk of {node.name} hangs" for node in victims], len(victims) == 1
        for node in victims:
            self.disks[node.name].thaw()

    @contextlib.contextmanager
    def low_disks(self, victims):
        for node in victims:
            disk = self.disks[node.name]
            with (disk.inside / "filler").open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, disk.free - (16 << 20))
        yield [f"on {node.name}, the disk of .* left" for node in victims], len(victims) == 1
        for node in victims:
            self.disks[node.name].empty()

    @contextlib.contextmanager
    def wrong_clocks(self, victims):
        for node in victims:
            self.clocks[node.name].set(400 * DAY)
        yield [f"the clock of {victims[0].name} is .* ahead" if len(victims) == 1 else "has jumped forward"], True
        for node in victims:
            self.clocks[node.name].set(0)

    @contextlib.contextmanager
    def low_memory(self, victims):
        for node in victims:
            self.leave_memory(node, mib=50)
        yield [f"on {node.name}, .* of memory left" for node in victims], len(victims) == 1
        for node in victims:
            self.leave_memory(node, mib=900)

    @contextlib.contextmanager
    def cut_off(self, victims):
        with self.dropping(victims, self.nodes):
            yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1

    @contextlib.contextmanager
    def broken_link(self, victims):
        first, second = sorted(node.name for node in victims)
        with self.dropping(victims[:1], victims[1:]):
            yield [f"the link between {first} and {second} is broken"], True

    @contextlib.contextmanager
    def blocked_udp(self, victims):
        with self.dropping(victims, self.nodes, "meta l4proto udp"):
            yield [f"UDP to {victims[0].name} at .* is blocked"], True

    @contextlib.contextmanager
    def lost_packets(self, victims):
        with self.dropping(victims, self.nodes, "numgen inc mod 10 == 0"):
            yield [], True

    @contextlib.contextmanager
    def slow_disk(self, victims):
        (node,) = victims
        logged = len(node.log.read_text())
        with ThreadPoolExecutor(1) as pool:
            self.disks[node.name].freeze()
            load = pool.submit(self.works, node)
            time.sleep(3)  # The length of the stall.
            self.disks[node.name].thaw()
            load.result()
        node.wait_until("it logs the slow write", lambda: "a slow write" in node.log.read_text()[logged:])
        yield [], True

    @contextlib.contextmanager
    def damaged_replicas(self, victims):
        """With a quorum of intact replicas the node rebuilds its own, so there may be nothing left to name."""
        for node in victims:
            node.kill()
            shutil.rmtree(node.data / "db")
        for node in victims:
            node.start()
        if len(victims) == 1:
            yield [], True
        else:
            yield [f"on {node.name}, .* damaged and stopped" for node in victims], False
            (intact,) = set(self.nodes) - set(victims)
            self.succeed(intact.command("recover", "--accept-loss"))

    @contextlib.contextmanager
    def corrupt_databases(self, victims):
        """Only the node's own log can say why it does not start."""
        intact = {}
        for node in victims:
            node.kill()
            for file in node.data.glob("db/MANIFEST-*"):
                intact[file] = file.read_bytes()
                file.write_bytes(intact[file][:16] + bytes(byte ^ 0xFF for byte in intact[file][16:]))
            self.assertEqual(node.start(wait=False).wait_exit(), 1)
            self.assertRegex(node.log.read_text(), "(?i)corrupt")
        yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1
        for file, content in intact.items():
            file.write_bytes(content)
        for node in victims:
            node.start()

    @contextlib.contextmanager
    def evicted(self, victims):
        (node,) = victims
        seed = next(each for each in self.nodes if each is not node)
        node.kill()
        seed.wait_until("it evicts the node", lambda: seed.command("evict", node.name).returncode == 0, poll=1)
        node.start(wait=False).wait_api()
        node.wait_until("it says that it is shut out", lambda: warns(node, "shut this node out"), MINUTE, poll=1)
        yield ["have fewer than 3 replicas"], True
        node.kill()
        shutil.rmtree(node.data)
        node.start("--join", seed.address, "--token-file", self.mesh.token_file)

    @contextlib.contextmanager
    def paused_queue(self, victims):
        self.succeed(victims[0].command("queue", "pause", "echo"))
        yield ["the queue of echo is paused"], False
        self.succeed(victims[0].command("queue", "resume", "echo"))

    @contextlib.contextmanager
    def failing_agent(self, victims):
        apply_flows(self.nodes, broken={"fail": "no"})
        self.agent = "broken"
        yield ["runs of broken .* have failed"], False
        self.agent = "echo"

    @contextlib.contextmanager
    def no_fitting_node(self, victims):
        definition = flow("picky", {"map": "input"})
        definition["spec"]["requires"] = 'zone == "moon"'
        self.assertLess(victims[0].request("POST", "/v1/definitions", json.dumps(definition)).status, 300)
        self.agent = "picky"
        yield ["of picky .* waited .* for a node that meets its requirements"], False
        self.agent = "echo"

    def works(self, node):
        """Whether 16 runs complete, which takes most of the partitions."""

        def run(key):
            body = json.dumps({"input": key, "session": key})
            try:
                answer = node.request("POST", f"/v1/agents/{self.agent}/run", body, {"Idempotency-Key": key}, timeout=5)
            except OSError:
                return False
            if answer.status == 200 and answer.json["status"] == "completed":
                self.completed[key] = answer.json["id"]
            return key in self.completed

        with ThreadPoolExecutor(16) as pool:
            return all(list(pool.map(run, [str(uuid.uuid4()) for _ in range(16)])))

    def check(self, fault, count):
        *others, witness = self.random.sample(self.nodes, 3)
        with fault(others[:count]) as (causes, is_survivable):
            deadline, unnamed, works = time.monotonic() + MINUTE, causes, False
            while (unnamed or (is_survivable and not works)) and time.monotonic() < deadline:
                works = self.works(witness)
                warnings = witness.status()["node"]["warnings"]
                unnamed = [cause for cause in causes if not any(re.search(cause, text) for text in warnings)]
                time.sleep(1)  # The load is 16 runs a second at most.
            context = f"seed {SEED}: {fault.__name__} of {count}, seen from {witness.name}: {warnings}"
            self.assertEqual(unnamed, [], context)
            self.assertTrue(works or not is_survivable, context)
        for node in self.nodes:
            node.wait_until(
                f"{node.name} is healthy and works after {fault.__name__} of {count}",
                lambda node=node: node.status()["mesh"]["health"] == "healthy" and self.works(node),
                poll=1,
            )
        self.mesh.wait_replicas()

    def test_status_names_the_cause_and_no_completed_run_is_lost(self):
        self.random.shuffle(self.faults)
        for name, count in self.faults:
            print(f"seed {SEED}: {name} of {count}", flush=True)
            self.check(getattr(self, name), count)
        for key, run in self.completed.items():
            self.assertEqual(self.nodes[0].request("GET", f"/v1/runs/{run}").json.get("output"), key)
