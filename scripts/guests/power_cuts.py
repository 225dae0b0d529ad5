"""Cuts the power of one machine and then of all three, and checks the runs, their effects and `status`."""

import itertools
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from guest import FAKETIME, PATIENCE, Guest, enter_own_network
from guest_image import guest_image
from ledger import STEPS
from meshlocal import Failure, wait_until
from production import ROOT, Production, say
from real_model import run

# Each program, with its Debian package.
PROGRAMS = {
    "debootstrap": "debootstrap",
    "ip": "iproute2",
    "mke2fs": "e2fsprogs",
    "nbdkit": "nbdkit",
    "openssl": "openssl",
    "qemu-img": "qemu-utils",
    "qemu-system-x86_64": "qemu-system-x86",
}
ORDERS_AT_ONCE = 6


class PowerCuts:
    def __init__(self, production: Production) -> None:
        self.production, self.ledger, self.guests = production, production.ledger, production.guests
        # By order: the id of its accepted run, and the output with which that was first seen to complete.
        self.runs: dict[str, str] = {}
        self.outputs: dict[str, dict[str, Any]] = {}

    def order(self, guest: Guest, held_step: str | None = None) -> str:
        order = f"order-{len(self.runs)}"
        if held_step:
            self.ledger.held[order] = held_step

        def accepted() -> Any:
            headers = {"Prefer": "respond-async", "Idempotency_Key": order}
            answer = self.production.request(guest, "/v1/agents/sell/run", {"input": order}, **headers)
            if answer and answer.status not in (200, 202, 429, 503, 504):
                raise Failure(f"{guest.name} answers {answer.status} to {order}: {answer.body!r}")
            return answer and answer.json.get("id")

        self.runs[order] = wait_until(f"{guest.name} accepts {order}", accepted, PATIENCE, poll=1)
        return order

    def order_several(self, guests: list[Guest]) -> list[str]:
        return [self.order(guest) for guest in itertools.islice(itertools.cycle(guests), ORDERS_AT_ONCE)]

    def output(self, guest: Guest, order: str) -> dict[str, Any]:
        def ended() -> Any:
            answer = self.production.request(guest, f"/v1/runs/{self.runs[order]}")
            if answer and answer.status == 404:
                raise Failure(f"the accepted run of {order} is lost: {answer.body!r}")
            return answer and answer.json.get("ended") and answer.json

        view = wait_until(f"the run of {order} ends", ended, PATIENCE, poll=2)
        if view["status"] != "completed" or self.outputs.setdefault(order, view["output"]) != view["output"]:
            raise Failure(f"the run of {order} has failed, or its output was {self.outputs.get(order)} before: {view}")
        return self.outputs[order]

    def check_runs(self, guest: Guest) -> None:
        outputs = {order: self.output(guest, order) for order in self.runs}
        if problems := [text for order, output in outputs.items() for text in self.ledger.problems(order, output)]:
            raise Failure("\n".join([*problems, *map(str, self.ledger.effects)]))
        repeats = sum(len(self.ledger.executions(order, step)[1:]) for order in outputs for step in STEPS)
        unknown = sum(output["charge"] is None for output in outputs.values())
        say(f"all {len(outputs)} accepted runs have completed, and no effect is lost or repeated")
        say(f"steps that executed again with the same key: {repeats}; charges with an unknown outcome: {unknown}")

    def check_version(self, version: int) -> None:
        if {self.output(self.guests[0], order)["version"] for order in self.order_several(self.guests)} != {version}:
            raise Failure(f"new runs do not take version {version}: {self.outputs}")

    def check_status_names(self, missing: Guest) -> None:
        def warning(guest: Guest) -> list[str]:
            output = guest.attempt("meshnode status")[1]
            return re.findall(rf".*{missing.name} at .*", output) if "degraded" in output else []

        for guest in self.guests:
            if guest is not missing:
                what = f"the status of {guest.name} names {missing.name}"
                lines = wait_until(what, lambda guest=guest: warning(guest), PATIENCE, poll=15)
                say(f"{guest.name} says: {lines[0].strip()}")

    def stop_inside_steps(self) -> Guest:
        """Starts runs that wait inside each kind of step. Returns a machine on which a charge waits."""
        self.ledger.held.clear()
        self.ledger.released.clear()
        orders = {self.order(guest, step): step for guest in self.guests for step in STEPS}
        wait_until(
            "the runs are inside their steps",
            lambda: all(self.ledger.executions(*each) for each in orders.items()),
            PATIENCE,
            poll=1,
        )
        charges = [self.ledger.executions(order, step)[0] for order, step in orders.items() if step == "charge"]
        return next(guest for guest in self.guests if guest.address == charges[0].sender)

    def cut(self, victims: list[Guest]) -> None:
        """The power fails just after the victims have accepted runs."""
        for guest in victims:
            guest.shell("echo flushed >probe; sync probe .")
        self.order_several(victims)
        for guest in victims:
            guest.shell("echo unflushed >>probe")
        self.order(victims[0])
        for guest in victims:
            guest.cut_power()
        say(f"cut the power of {', '.join(guest.name for guest in victims)}")
        self.ledger.released.set()

    def check_recovery(self, victims: list[Guest]) -> None:
        self.production.wait_replicated()
        for guest in victims:
            guest.shell("journalctl --boot --unit meshnode | grep 'did not stop in order'")
            # A line that is not flushed may survive, since the kernel also writes by itself.
            if "unflushed" not in guest.shell("grep -aqx flushed probe; cat probe"):
                say(f"{guest.name} has lost a line that it had not flushed, and kept one that it had")
        self.order_several(self.guests)
        self.check_runs(victims[0])
        say(victims[0].shell("meshnode partitions --verify").splitlines()[-1])

    def cut_one(self) -> None:
        victim = self.stop_inside_steps()
        self.cut([victim])
        self.check_status_names(victim)
        others = [guest for guest in self.guests if guest is not victim]
        self.order_several(others)
        self.check_runs(others[0])
        self.production.boot([victim])
        self.check_recovery([victim])

    def cut_all(self) -> None:
        self.stop_inside_steps()
        self.cut(self.guests)
        # The machine that has accepted the last run returns last, so the others must have that run on their disks.
        late, *others = self.guests
        self.production.boot(others)
        self.check_status_names(late)
        self.check_runs(others[0])
        self.production.boot([late])
        self.check_recovery(self.guests)

    def run(self) -> None:
        self.production.create_machines()
        self.production.open_to_clients()
        self.production.deploy()
        self.check_version(1)
        self.cut_one()
        self.cut_all()
        self.production.update()
        self.check_version(2)
        self.production.roll_back()
        self.check_version(1)
        self.check_runs(self.guests[0])


def rehearse(package: Path | None, scratch: Path, logs: Path) -> None:
    if package is None:
        run(ROOT / "scripts/package", scratch / "packages")
        (package,) = scratch.glob("packages/*.deb")
    image = guest_image()
    enter_own_network()
    production = Production(package, image, scratch, logs)
    try:
        PowerCuts(production).run()
    finally:
        for guest in production.guests:
            guest.save_journal()
        for guest in production.guests:
            guest.cut_power()


def main(arguments: list[str], usage: str) -> int:
    if len(arguments) > 1 or any(each.startswith("-") for each in arguments):
        print(usage, file=sys.stderr)
        return 0 if arguments == ["--help"] else 2
    package, logs = Path(arguments[0]).resolve() if arguments else None, ROOT / ".build/machines"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        if package and not (package.is_file() and package.suffix == ".deb"):
            raise Failure(f"{package} is no Debian package; scripts/package builds one")
        if os.geteuid() != 0 or platform.machine() != "x86_64":
            raise Failure("this needs root on an amd64 machine, for debootstrap and a network namespace")
        missing = [name for program, name in PROGRAMS.items() if not shutil.which(program)]
        if missing := missing + ([] if FAKETIME.exists() else ["libfaketime"]):
            raise Failure(f"programs are missing; run: apt-get install --no-install-recommends {' '.join(missing)}")
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        with tempfile.TemporaryDirectory(prefix="meshnode-machines-", dir="/var/tmp") as scratch:
            rehearse(package, Path(scratch), logs)
    except (Failure, OSError, subprocess.TimeoutExpired) as error:
        print(f"machines: failed: {error}", file=sys.stderr)
        return 1
    say(f"every check passed; the logs are in {logs}")
    return 0
