"""Typed actors in several languages exchange money through faults and a rolling deploy, and nothing is lost.

Each fault also strikes a burst of calls, sends and reads on journals, whose histories must be linearizable, and
one on a shelf, which has a table and destroys itself.

ACTOR_SEEDS=FIRST:COUNT chooses the seeds, and ROUNDS says how often each kind of fault occurs. With more than one
round, any node may freeze too. `scripts/stress actors` sets both. A seed fixes the requests and faults, but not their
timing.
"""

import contextlib
import os
import random
import signal
import subprocess
import time
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ThreadPoolExecutor

from bank_audit import Transfer
from bank_clients import BURSTS, Bank
from bank_workers import SWIFT_WORKER, Workers
from journal_audit import Attempt, JournalAudit, Operation
from journal_clients import Journal
from shelf_clients import Shelf
from support import Mesh, NodeCase, wait_until
from typescript_support import needs_typescript

FIRST, COUNT = map(int, os.environ.get("ACTOR_SEEDS", "1:1").split(":"))
ROUNDS = int(os.environ.get("ROUNDS", "1"))
# The clients of the hot journal, and the operations of each in a burst.
WRITERS, WRITES = 6, 5
SHELF_CLIENTS = 3


@contextlib.contextmanager
def frozen(process: subprocess.Popen[bytes]) -> Iterator[None]:
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


class Search:
    """Each fault strikes while a few clients submit transfers."""

    def __init__(self, mesh: Mesh, languages: list[str], seed: int) -> None:
        self.mesh, self.languages, self.seed, self.chance = mesh, languages, seed, random.Random(seed)
        self.nodes = [mesh.create("alpha"), mesh.join("beta"), mesh.join("gamma")]
        mesh.wait_replicas()
        self.workers = Workers(mesh, languages, 2)
        self.bank = Bank(self.nodes, [f"/{language}-accounts/{name}" for language in languages for name in "ab"])
        self.journals = [
            Journal(self.nodes, f"/{language}-journals/{language}", self.workers.markers)
            for language in languages
            if language != "swift"
        ]
        self.shelf = Shelf(self.nodes, "/shelves/a")
        self.hot, self.leader = self.journals[0], self.nodes[0]

    def note(self, text: str) -> None:
        print(f"seed {self.seed}, {time.strftime('%T')}, up to t{len(self.bank.transfers) - 1}: {text}", flush=True)

    def any_worker(self) -> subprocess.Popen[bytes]:
        worker = self.chance.choice(self.workers.replicas).worker
        self.note(f"the worker is {worker.output.name}")
        return worker.process

    def kill_worker(self) -> None:
        self.any_worker().kill()

    def freeze_worker(self) -> None:
        """It thaws after the deadline of its turns, which it then still answers."""
        with frozen(self.any_worker()):
            time.sleep(self.chance.uniform(3, 7))

    def kill_leader(self) -> None:
        node = self.leader
        self.note(f"the node is {node.name}")
        address = node.address
        node.kill()
        time.sleep(self.chance.uniform(0, 3))
        node.start("--bind", address)

    def freeze_node(self) -> None:
        node = self.chance.choice(self.nodes)
        self.note(f"the node is {node.name}")
        with frozen(node.process):
            time.sleep(self.chance.uniform(1, 6))

    def depose_leader(self) -> None:
        """It thaws with a read in its socket, which began after its successor had acknowledged a write."""
        node = self.leader
        self.note(f"the node is {node.name}")
        with frozen(node.process):
            self.hot.complete("call", [each for each in self.nodes if each is not node])
            self.hot.attempt(self.hot.new("read"), node, on_sent=lambda: node.process.send_signal(signal.SIGCONT))

    def upgrade_half(self) -> None:
        """One worker of each language. Until the other follows, a fault can return an actor to the old code."""
        old = [each for each in self.workers.replicas if each.version == "1"]
        self.workers.upgrade(old[: len(self.languages)], "2")
        self.bank.migrations = ["m:2"]

    def write_journals(self, clients: Executor) -> list[Future[None]]:
        """The hot journal has turns in its pipeline. The other has one client, so its calls find it idle."""
        journals = [self.hot] * (WRITERS - 1) + self.journals + [self.shelf] * SHELF_CLIENTS
        return [
            clients.submit(each.submit, each.plan(self.chance, WRITES), random.Random(self.chance.random()))
            for each in journals
        ]

    def strike(self, fault: Callable[[], None], clients: Executor) -> None:
        """One burst on the journals is under way when the fault begins, and another begins when it ends."""
        begun = len(self.hot.operations) + self.chance.randrange(WRITERS, WRITERS * WRITES // 2)
        bursts = self.write_journals(clients)
        wait_until("the burst is under way", lambda: len(self.hot.operations) >= begun, poll=0.002)
        self.note(f"{fault.__name__}, at {self.hot.operations[-1].name} of {self.hot.path}")
        fault()
        for burst in bursts + self.write_journals(clients):
            burst.result()

    def run(self) -> str:
        """Returns what is wrong at the end."""
        faults = [self.kill_worker, self.freeze_worker, self.kill_leader, self.depose_leader] * ROUNDS
        faults += [self.freeze_node] * (ROUNDS - 1) + [self.upgrade_half] * 2
        self.chance.shuffle(faults)
        agents = [f"{language}-transfer" for language in self.languages if language != "swift"]
        self.bank.touch("open")
        for journal in self.journals:
            journal.complete("call")
        with ThreadPoolExecutor(BURSTS + 2 * (WRITERS + 1 + SHELF_CLIENTS)) as clients:
            for number, fault in enumerate(faults):
                self.hot = self.chance.choice(self.journals)
                self.leader = self.hot.leader()
                bursts = self.bank.plan(self.chance, agents, "-exit" if number % 2 else "-hang")
                chances = [random.Random(self.chance.random()) for _ in bursts]
                submitted = clients.map(self.bank.submit, bursts, chances, [0.5] * BURSTS)
                time.sleep(self.chance.uniform(0, 0.7))
                self.strike(fault, clients)
                list(submitted)
        self.note("the faults have ended")
        self.workers.wait_retired()
        self.bank.touch("close")
        problems = [
            self.bank.settle().report(),
            self.shelf.report(),
            *(each.audit().report() for each in self.journals),
        ]
        problems += (f"{each.output.name} has exited:\n{each.text()[-1000:]}" for each in self.workers.crashes())
        problems += (f"{node.name} has exited:\n{node.tail()}" for node in self.nodes if not node.running)
        self.note("the audit has ended")
        return "\n".join(filter(None, problems))


@needs_typescript
class ActorFaults(unittest.TestCase):
    def search(self, *languages: str) -> None:
        for seed in range(FIRST, FIRST + COUNT):
            with contextlib.closing(Mesh()) as mesh:
                search = Search(mesh, list(languages), seed)
                try:
                    problems = search.run()
                finally:
                    search.workers.stop_supervising()
                if problems:
                    self.fail(f"ACTOR_SEEDS={seed}:1 ROUNDS={ROUNDS}\n{problems}")

    def test_two_languages(self) -> None:
        self.search("python", "typescript")

    @unittest.skipUnless(SWIFT_WORKER, "it needs the Swift worker, which scripts/test test_actor_faults.py builds")
    def test_three_languages(self) -> None:
        self.search("python", "typescript", "swift")


class PlantedBugs(NodeCase):
    """The audits find each bug of bank_flaws.py and journal_flaws.py, and nothing else."""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.workers = Workers(cls.mesh, ["python"], 1, "bank_flaws.py", "journal_flaws.py")
        cls.addClassCleanup(cls.workers.stop_supervising)

    def open(self, flaw: str) -> Bank:
        source, target = accounts = [f"/python-accounts/{flaw}-{name}" for name in "ab"]
        bank = Bank([self.node], accounts)
        bank.touch("open")
        bank.transfers = [Transfer(name, "call", source, target, 5) for name in ("t1", "t2", "t3-refuse", "t4")]
        bank.submit(bank.transfers, random.Random(1))
        return bank

    def expect(self, bank: Bank, *findings: tuple[str, str]) -> str:
        audit = bank.settle(set(findings))
        self.assertEqual({each[:2] for each in audit.findings()}, set(findings), audit.report())
        return audit.report()

    def test_no_bug(self) -> None:
        self.expect(self.open("none"))

    def test_a_lost_send(self) -> None:
        report = self.expect(self.open("drop"), ("lost", "t1"), ("money", "bank"))
        self.assertIn("/python-accounts/drop-a has d:t1", report)

    def test_a_repeated_send(self) -> None:
        self.expect(self.open("duplicate"), ("repeated", "t1"), ("money", "bank"))

    def test_swapped_sends(self) -> None:
        self.expect(self.open("swap"), ("reordered", "t1"))

    def test_a_changed_amount(self) -> None:
        self.expect(self.open("alter"), ("balance", "/python-accounts/alter-b"), ("money", "bank"))

    def test_the_state_of_a_refused_turn_is_kept(self) -> None:
        self.expect(self.open("keep"), ("unexpected", "t3-refuse"), ("money", "bank"))

    def test_a_refusal_does_not_reach_the_sender(self) -> None:
        self.expect(self.open("no-callback"), ("lost", "t3-refuse"), ("dead letter", "t3-refuse"), ("money", "bank"))

    def test_a_repeated_migration(self) -> None:
        bank = self.open("migrate")
        self.workers.upgrade(self.workers.replicas, "2")
        self.workers.wait_retired()
        bank.migrations = ["m:2"]
        bank.touch("close")
        self.expect(bank, *(("migration", path) for path in bank.accounts))

    def write(self, flaw: str) -> JournalAudit:
        """The audit adds the read j8."""
        journal = Journal([self.node], f"/flawed-journals/{flaw}", self.workers.markers)
        steps = [("call", ""), ("read", ""), ("send", "-slow"), ("read", ""), ("call", "-raise"), ("call", "-refuse")]
        burst = [journal.new(kind, ending) for kind, ending in [*steps, ("send", "-arm")]]
        journal.submit([*burst, Operation("j7-disarm", "send")], random.Random(1))
        return journal.audit()

    def expect_in(self, audit: JournalAudit, *findings: tuple[str, str]) -> None:
        self.assertEqual({each[:2] for each in audit.findings()}, set(findings), audit.report())

    def test_a_journal_without_a_bug(self) -> None:
        self.expect_in(self.write("none"))

    def test_reads_miss_an_acknowledged_send_and_calls(self) -> None:
        self.expect_in(self.write("stale"), ("stale", "j4"), ("stale", "j8"))

    def test_a_read_sees_a_turn_that_is_lost(self) -> None:
        self.expect_in(self.write("uncommitted"), ("uncommitted", "j2"), ("stale", "j3-slow"))

    def test_a_key_has_two_ids(self) -> None:
        self.expect_in(self.write("id"), ("id", "j5-raise"))

    def test_a_canceled_timer_fires(self) -> None:
        self.expect_in(self.write("tick"), ("tick", "j7-arm"))

    def test_a_shelf_shows_wrong_rows(self) -> None:
        """Only a node can have these bugs, so they are planted in the history."""
        shelf = Shelf([self.node], "/shelves/planted")
        shelf.submit(["a", "b-destroy", "c-raise", "d-refuse", "e-look"], random.Random(1))
        self.assertEqual((shelf.visits[-1].view, list(shelf.findings())), ([["c-raise"]] * 2, []))
        for rows, kind in (["c-raise", "d-refuse"], "rows"), (["a", "c-raise"], "revived"), ([], "lost"):
            shelf.visits[-1].view = [rows, rows]
            self.assertEqual([each[0] for each in shelf.findings()], [kind])

    def test_a_call_that_a_handler_has_seen_is_declined(self) -> None:
        """Only a node can have this bug, so it is planted in the history."""
        audit = self.write("declined")
        audit.operations[5].attempts = [Attempt("alpha", 504, "the deadline has passed", accepted="no")]
        self.expect_in(audit, ("declined", "j6-refuse"))


if __name__ == "__main__":
    unittest.main()
