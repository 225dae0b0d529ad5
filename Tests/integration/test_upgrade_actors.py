"""A mesh of 0.7.0 with 256 partitions is upgraded under a load of actors, runs and requests to a served model.

No message, timer or step may be lost or repeated. Actors are judged by their state, which commits with each turn.
The deployed workers get the SDK of their node. Those of the tills keep the SDKs of 0.7.0, and are never restarted.
Those SDKs can interrupt a step when their node stops, so a few sales may be in doubt. These are charged at most once.
"""

import concurrent.futures
import contextlib
import itertools
import json
import random
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from api_support import document
from deployed_upgrade import SHOP, TIMERS, DeployedUpgradeCase
from fixture_workers import LAST_RELEASE, start_typescript
from sdk_support import sockets, spawn_python
from serving_support import QUESTION
from support import PATIENCE, ROOT, Failure, Node, Spawned, wait_until
from typescript_support import needs_typescript

# isort: split
import agent_client
import real_model

ACTORS = """
from meshnode import ActorContext

def note(ctx: ActorContext, key: str, value: int) -> int:
    ctx.state[key] = [*ctx.state.get(key, []), value]
    return len(ctx.state[key])

@mesh.actor("/ledgers/{name}")
class Ledger:
    async def on_receive(self, message: dict, ctx: ActorContext) -> object:
        match message:
            case {"book": number, "seconds": seconds}:
                ctx.send(ctx.path, {"copy": number}, after=seconds)
                ctx.send("/shelves/" + ctx.params["name"], number)
                ctx.set_timer(f"timer-{number}", number, after=seconds)
                return note(ctx, "booked", number)
            case {"copy": number}:
                return note(ctx, "copied", number)
            case {"tick": seconds}:
                return ctx.set_timer("tick", every=seconds)
        return dict(ctx.state)

    async def on_timer(self, name: str, body: object, ctx: ActorContext) -> None:
        if name == "tick":
            ctx.state["ticks"] = ctx.state.get("ticks", 0) + 1
        else:
            note(ctx, "fired", body)
"""
# Its worker is away during the upgrade, so all its messages wait.
SHELF = """
from meshnode import ActorContext, Mesh

mesh = Mesh()

@mesh.actor("/shelves/{name}")
class Shelf:
    async def on_receive(self, message: int | str, ctx: ActorContext) -> list[int]:
        if message != "read":
            ctx.state["numbers"] = [*ctx.state.get("numbers", []), message]
        return ctx.state.get("numbers", [])
"""
TYPED = """
from pydantic import BaseModel
from meshnode import Actor, method

class Count(BaseModel):
    total: int = 0

@mesh.actor("/counts/{name}")
class Counter(Actor[Count]):
    @method
    async def add(self, amount: int) -> int:
        self.state.total += amount
        return self.state.total
"""
LEDGERS = [f"ledger-{number}" for number in range(24)]
TILLS = [f"{language}/{number}" for number in range(3) for language in ("python", "typescript")]
BOOKING_PAUSE, SALE_PAUSE, QUESTION_PAUSE, TIMER_SECONDS = 0.1, 0.3, 2, 3
DOUBTS_PER_RESTART_MAX = 5


@needs_typescript
class UpgradeActors(DeployedUpgradeCase):
    variable = "MESHNODE_6AEA89E"

    # The actors

    def call(self, path: str, body: Any, key: str | None = None) -> Any:
        headers = {"Idempotency_Key": key} if key else {}
        response = self.load.request(random.Random(f"{path} {key}"), "POST", f"/v1/call{path}", body, **headers)
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def ledger(self, name: str) -> dict[str, Any]:
        return self.call(f"/ledgers/{name}", {"read": True})

    def book(self, name: str, number: int, seconds: int = TIMER_SECONDS) -> None:
        """A repeated booking gets its first reply."""
        self.assertEqual(self.call(f"/ledgers/{name}", {"book": number, "seconds": seconds}, f"book-{number}"), number)

    def count(self, name: str) -> None:
        """A typed actor counts the bookings of each ledger."""
        number = self.booked[name]
        self.assertEqual(self.call(f"/counts/{name}?method=add", {"amount": 1}, f"count-{number}"), number)

    def keep_booking(self) -> None:
        for name in itertools.cycle(LEDGERS):
            if self.load.stopped.wait(BOOKING_PAUSE):
                return
            self.book(name, self.booked[name] + 1)
            self.booked[name] += 1
            self.count(name)

    def start_old_worker(self, name: str, source: str) -> Spawned:
        """It has the SDK of 0.7.0, also after the upgrade."""
        (file := self.mesh.folder / f"{name}.py").write_text(source)
        environment = {"MESHNODE_NODE": sockets(self.nodes), "PYTHONPATH": str(self.old_sdks / "python")}
        worker = spawn_python(self.mesh, "-m", "meshnode", "worker", file, **environment)
        wait_until(f"the {name} have a worker", lambda: "serving" in worker.text())
        return worker

    def set_alarms(self) -> None:
        """Timers and delayed messages of 0.7.0, of which some come due only after the upgrade."""
        for number, seconds in enumerate(TIMERS, 1):
            self.book("alarms", number, seconds)
        self.call("/ledgers/alarms", {"tick": 1})

    def check_alarms(self, upgrade_seconds: float) -> None:
        due = 1 + sum(each <= upgrade_seconds for each in TIMERS)
        ticks = self.ledger("alarms")["ticks"]

        def have_rung() -> bool:
            state = self.ledger("alarms")
            return state["ticks"] > ticks and all(due in state.get(key, []) for key in ("fired", "copied"))

        wait_until("the alarms ring", have_rung, TIMERS[due - 1] + PATIENCE, poll=1)
        for numbers in map(self.ledger("alarms").get, ("fired", "copied")):
            self.assertEqual(sorted(numbers), list(range(1, len(numbers) + 1)))

    def check_ledger(self, name: str) -> None:
        numbers = list(range(1, self.booked[name] + 1))
        self.book(name, 1)
        wait_until(f"the timers of {name} fire", lambda: numbers[-1] in self.ledger(name).get("fired", []))
        wait_until(f"the copies of {name} arrive", lambda: numbers[-1] in self.ledger(name).get("copied", []))
        state = self.ledger(name)
        self.assertEqual([state["booked"], sorted(state["fired"]), sorted(state["copied"])], 3 * [numbers], name)
        self.assertEqual(self.call(f"/shelves/{name}", "read"), numbers, name)
        self.assertEqual(self.call(f"/counts/{name}?method=add", {"amount": 0}), len(numbers), name)

    # The workers with the old SDKs

    def start_tills(self) -> None:
        """The two workers begin at different nodes, and move on when their node stops."""
        source, nodes = Path(__file__).with_name("upgrade_tills.ts"), sockets(self.nodes[1:] + self.nodes[:1])
        self.start_old_worker("tills", source.with_suffix(".py").read_text())
        start_typescript(self.mesh, self.node, "", LAST_RELEASE, str(source), MESHNODE_NODE=nodes)

    def keep_selling(self) -> None:
        for till in itertools.cycle(TILLS):
            if self.load.stopped.wait(SALE_PAUSE):
                return
            number = self.sold[till] + 1
            self.assertEqual(self.call(f"/tills/{till}?method=sell", {"number": number}, f"sell-{number}"), number)
            self.sold[till] = number
            self.effects.append(f"{till}/{number}")

    def sales(self, till: str) -> dict[str, list[int]]:
        return {field: sorted(found) for field, found in self.call(f"/tills/{till}?method=read", None).items()}

    def check_new_doubts(self) -> None:
        """At most one restart lies between two calls."""
        doubted = [f"{till}/{number}" for till in TILLS for number in self.sales(till)["doubted"]]
        self.assertEqual(len(doubted), len(set(doubted)), doubted)
        self.assertLessEqual(len(doubted) - len(self.doubted), DOUBTS_PER_RESTART_MAX, doubted)
        self.doubted = doubted

    def check_till(self, till: str) -> None:
        numbers = list(range(1, self.sold[till] + 1))

        def read() -> dict[str, list[int]]:
            return {field: found for field, found in self.sales(till).items() if field != "doubted"}

        with contextlib.suppress(Failure):
            wait_until("the last sale is complete", lambda: all(len(each) >= len(numbers) for each in read().values()))
        self.assertEqual(read(), dict.fromkeys(["sold", "fired", "called", "replied"], numbers), till)

    def check_effects(self) -> None:
        """Only a sale that is in doubt may lack its charge."""
        self.check_new_doubts()
        uncharged = set(self.doubted) - set(self.charges.read_text().split())
        print(f"{len(self.doubted)} sales in doubt, of which {len(uncharged)} were not charged")
        self.effects = [each for each in self.effects if each not in uncharged]
        super().check_effects()

    # The model

    def serve_model(self) -> None:
        program = real_model.find_llama_server() or self.skipTest("there is neither llama-server nor a conda client")
        engine = {"engine": "llama.cpp", "program": program, "args": ["--threads", "1", "--ctx-size", "1024"]}
        model = {**engine, "source": str(real_model.model_file(real_model.SMALL)), "replicas": {"min": 2}}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(document("Model", "small", model))))
        # The answer must be whole, since the previous release has no `partial_answers`.
        parameters = {"temperature": 0, "max_tokens": 24, "stop": ["."]}
        primary = {"provider": "mesh", "model": "small", "parameters": parameters}
        agent_client.apply(self.nodes, "guide", json.dumps(document("Agent", "guide", {"model": {"primary": primary}})))
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        def states() -> list[str]:
            view = self.load.request(random.Random(1), "GET", "/v1/serving/small").json
            return [replica["state"] for replica in view.get("replicas", [])]

        wait_until("the model has two replicas", lambda: states() == ["ready", "ready"], 3 * PATIENCE, poll=0.5)

    def keep_asking(self) -> None:
        while not self.load.stopped.wait(QUESTION_PAUSE):
            self.assertIn("Paris", self.end(self.begin("guide", f"question-{self.answers}", QUESTION)))
            self.answers += 1

    # The upgrade

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        with concurrent.futures.ThreadPoolExecutor() as pool, super().under_load():
            self.clients = [pool.submit(each) for each in (self.keep_booking, self.keep_selling, self.keep_asking)]
            yield
        for client in self.clients:
            client.result()

    def restart(self, node: Node, program: str) -> None:
        self.check_new_doubts()
        super().restart(node, program)
        self.wait_for_replicas()

    def wait_for_progress(self) -> None:
        bookings, answers = sum(self.booked.values()) + len(LEDGERS), self.answers + 1
        sales = sum(self.sold.values()) + len(TILLS)
        super().wait_for_progress()
        self.wait_for_clients("every till goes on", lambda: sum(self.sold.values()) > sales)
        self.wait_for_clients("every ledger goes on", lambda: sum(self.booked.values()) > bookings)
        self.wait_for_clients("the model goes on", lambda: self.answers > answers)

    def wait_for_clients(self, what: str, condition: Callable[[], bool]) -> None:
        wait_until(what, lambda: condition() or any(client.done() for client in self.clients), 3 * PATIENCE)
        for client in self.clients:
            if client.done():
                client.result()

    def check_deploy(self) -> None:
        self.deploy({"shop.py": (SHOP + ACTORS + TYPED).replace("TAG", "second")})
        self.check_version("second", ROOT / "cluster/sdk")

    def test_from_6aea89e_under_load(self) -> None:
        alpha, _, gamma = self.nodes
        self.assertEqual(len(self.get("/v1/partitions")["partitions"]), 256)
        first = self.deploy_project(SHOP + ACTORS + TYPED)
        self.check_version("first", self.old_sdks)
        self.prepare_load()
        self.load.other_agents |= {"guide", "python-receipt", "typescript-receipt"}
        self.booked, self.sold, self.answers = dict.fromkeys(LEDGERS, 0), dict.fromkeys(TILLS, 0), 0
        self.doubted: list[str] = []
        self.serve_model()
        self.start_old_worker("shelves", SHELF).process.kill()
        wait_until("the shelves have no worker", lambda: len(self.get("/v1/workers")["workers"]) == 4)
        self.start_tills()

        with self.under_load():
            *early, late = map(self.fail_order, ["at-old", "at-new", "late"])
            refund, began = self.ask_for_refund(), time.monotonic()
            timers = self.start_timers()
            self.set_alarms()
            self.wait_for_progress()

            for _, failed in zip(self.upgrade_all(), early, strict=True):
                self.retry(alpha, failed)
            seconds = time.monotonic() - began
            print(f"upgraded in {seconds:.0f} s", flush=True)

            self.assertEqual(list(self.deploys()), [first])
            self.check_version("first", ROOT / "cluster/sdk")
            self.retry(gamma, late)
            self.succeed(gamma.command("runs", "resume", refund.id, "--approve"))
            self.assertEqual(json.loads(self.end(refund)), ["before-refund", "refund"])
            self.check_deploy()
            self.wait_for_replicas()
            self.wait_for_progress()
        self.end_timers(timers, began, seconds)
        self.check_alarms(seconds)
        self.start_old_worker("shelves", SHELF)
        for name in LEDGERS:
            self.check_ledger(name)
        for till in TILLS:
            self.check_till(till)
        self.assertEqual(self.get("/v1/deadletters")["dead_letters"], [])
        print(f"{sum(self.booked.values())} bookings, {sum(self.sold.values())} sales, {self.answers} answers")
        self.check_effects()
        self.check_health()


if __name__ == "__main__":
    unittest.main()
