"""Measures the figures of docs/reference/benchmarks.md on one optimized build, by running other benchmarks in turn.

Each part's output goes to PART.txt in the output directory, and its result and duration to summary.txt. Keep the
machine free of other work meanwhile. Exits with 1 if a part fails. A missed target is reported, but is no failure.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from targets import MISSED_STATUS_VARIABLE

PART_SECONDS, CLEANUP_SECONDS = 1200, 120
MISSED_STATUS, TIMEOUT_STATUS = 3, 124
RESULTS = {0: "ok", MISSED_STATUS: "missed a target", TIMEOUT_STATUS: f"FAILED to end within {PART_SECONDS} s"}


@dataclass(frozen=True)
class Part:
    subject: str
    arguments: str
    """Of scripts/bench."""
    quick: str
    """The options that --quick appends, which override earlier ones."""
    programs: tuple[str, ...] = ()
    needs_root: bool = False

    def missing(self) -> list[str]:
        rights = ["root"] if self.needs_root and os.geteuid() != 0 else []
        return rights + [program for program in self.programs if not shutil.which(program)]


PARTS = {
    "actors": Part(
        "durable calls beside PostgreSQL and JetStream, and the memory of an actor",
        "actors --only speed memory",
        "--repeat 1 --seconds 0.2 --sweep 100",
        programs=("pg_config",),
    ),
    "tables": Part("the tables of actors, beside PostgreSQL", "tables", "--quick", programs=("pg_config",)),
    "interfaces": Part("common operations through each interface, at two sizes", "interfaces", "--quick"),
    "listeners": Part("connections that listen to actors, beside aiohttp", "listeners", "--quick"),
    "failover": Part(
        "the pause of actors after a fault", "failover --trials 6", "--trials 1 --kinds kill", needs_root=True
    ),
    "round": Part(
        "an agent's round and the storage of a run, beside LangGraph",
        "round",
        "--repeat 1 --seconds 0.1 --calls 5",
        programs=("pg_config",),
    ),
    "runs": Part(
        "runs and steps beside DBOS",
        "workers --only runs --no-temporal --repeat 3 --seconds 1.5",
        "--repeat 1 --seconds 0.1",
        programs=("pg_config",),
    ),
    "agents": Part(
        "the first token, the memory of streaming runs, and their failover",
        "agents --only latency --only memory --only failover",
        "--rounds 2 --runs 10",
    ),
    "membership": Part(
        "joins, detection of a crash and the cost of a member, beside serf",
        "membership --nodes 5,50 --trials 3 --idle 30",
        "--nodes 3 --trials 1 --idle 1 --settle 1",
        needs_root=True,
    ),
    "idle": Part("the CPU time and traffic of three idle nodes", "idle --rounds 1", "--seconds 1"),
    "traffic": Part("the traffic of 3 and of 15 idle nodes", "idle --workers --seconds 15", "--nodes 4 --seconds 1"),
}


def run(arguments: list[str], output: Path) -> str:
    """Returns the result in words. On SIGINT a benchmark stops the servers that it has started."""
    timeout = ["timeout", "--foreground", "--signal=INT", f"--kill-after={CLEANUP_SECONDS}", str(PART_SECONDS)]
    environment = os.environ | {MISSED_STATUS_VARIABLE: str(MISSED_STATUS), "PYTHONUNBUFFERED": "1"}
    command = ["scripts/bench", *arguments]
    with output.open("w") as file:
        print("$", *command, file=file, flush=True)
        status = subprocess.call([*timeout, *command], stdout=file, stderr=subprocess.STDOUT, env=environment)
    return RESULTS.get(status, f"FAILED with status {status}; see {output}")


def measure(name: str, options: argparse.Namespace) -> str:
    part = PARTS[name]
    if missing := part.missing():
        return f"SKIPPED, because it needs {' and '.join(missing)}"
    arguments = part.arguments.split() + (part.quick.split() if options.quick else [])
    return run(arguments, options.output / f"{name}.txt")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench figures",
        description=__doc__,
        epilog="parts:\n" + "\n".join(f"  {name:<12}{part.subject}" for name, part in PARTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--only", choices=list(PARTS), nargs="+", action="extend", metavar="PART", help="default: all")
    parser.add_argument("--output", type=Path, default=Path(".build/figures"), help="default: .build/figures")
    parser.add_argument("--quick", action="store_true", help="only check that the parts work, on any build")
    options = parser.parse_args()
    binary = Path(os.environ["MESHNODE"])
    if not (binary.is_file() and os.access(binary, os.X_OK)):
        parser.error(f"MESHNODE={binary} is not a program; unset it to build one")
    if not options.quick and b"MESHLOCAL_PLANTED" in binary.read_bytes():
        parser.error(f"MESHNODE={binary} is a debug build; unset it to build the release, or pass --quick")
    return options


def main() -> None:
    options, has_failed = parse_options(), False
    options.output.mkdir(parents=True, exist_ok=True)
    version = subprocess.check_output([os.environ["MESHNODE"], "version", "--verbose"], text=True, timeout=60)
    # It grows with each command, so that repeating one part keeps the record of the others.
    with (options.output / "summary.txt").open("a") as summary:

        def report(line: str) -> None:
            for file in sys.stdout, summary:
                print(line, file=file, flush=True)

        report(f"{', '.join(version.splitlines())}, on {os.cpu_count()} cores{', --quick' if options.quick else ''}")
        for name in options.only or PARTS:
            began = time.monotonic()
            result = measure(name, options)
            report(f"{name:<12}{time.monotonic() - began:5.0f} s  {result}")
            has_failed |= result.startswith("FAILED")
    print(f"The figures are in {options.output}.")
    sys.exit(1 if has_failed else 0)


if __name__ == "__main__":
    main()
