"""Measures the Swift library in one process, beside everything-is-an-actor and, on the actor rows, Erlang.

Each figure is operations per second or a latency, from a process of its own. Exits with 1 if a target is missed: ahead
of everything-is-an-actor on every row, five times on most, and at most 1 KiB for an idle actor.
"""

import argparse
import os
import pathlib
import shutil
import statistics
import subprocess
import sys

HERE = pathlib.Path(__file__).parent
ACTOR_ROWS = ("tell", "ask", "chain", "fan-out", "spawn")
AGENT_ROWS = ("agent-ask", "sequence", "traverse", "stream", "run")
# The programs report the inverse of a latency, so that more is better in every row.
LATENCY_ROWS = ("ask-p50", "ask-p99", "agent-ask-p50", "agent-ask-p99")
ROWS = (*ACTOR_ROWS, "middleware", *AGENT_ROWS, *LATENCY_ROWS)


def output(*command: str) -> list[str]:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=300).stdout.split()


def figure(row: str, rate: int) -> str:
    return f"{1e6 / rate:.2f} µs" if row in LATENCY_ROWS else f"{rate:,}"


def middleware_cost(rates: dict[str, dict[str, int]], program: str) -> str:
    plain, wrapped = (1e6 / rates[row][program] for row in ("ask", "middleware"))
    return f"{wrapped - plain:+.2f} µs ({wrapped / plain - 1:+.0%})"


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench library", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one short run of each row")
    parser.add_argument("--only", action="append", choices=ROWS, help="measure only this row")
    options = parser.parse_args()
    runs, seconds = (1, "0.1") if options.quick else (3, "0.3")

    ours = os.environ["MESHLIBBENCH"]
    programs = {"ours": [ours], "peer": [sys.executable, str(HERE / "library_peer.py")]}
    if shutil.which("escript"):
        programs["erlang"] = ["escript", str(HERE / "peers" / "actors.escript")]
    else:
        print("Erlang is not measured; install Debian's erlang-base")

    print(f"{'per second':<14}{'meshnode':>12}{'everything-is-an-actor':>24}{'ratio':>8}{'Erlang':>12}")
    ratios = []
    measured = {}
    available = output(ours, "--list")
    for row in options.only or ROWS:
        takes_part = {"ours": row in available, "peer": True, "erlang": row in ACTOR_ROWS}
        samples: dict[str, list[int]] = {name: [] for name in programs if takes_part[name]}
        for _ in range(runs):
            for name, rates in samples.items():
                rates.append(int(output(*programs[name], row, seconds)[1]))
        rate = {name: statistics.median_low(rates) for name, rates in samples.items()}
        measured[row] = rate
        ratios.append(rate.get("ours", 0) / rate["peer"])
        text = {name: figure(row, rate[name]) if name in rate else "-" for name in takes_part}
        print(f"{row:<14}{text['ours']:>12}{text['peer']:>24}{ratios[-1]:>8.1f}{text['erlang']:>12}", flush=True)

    if {"ask", "middleware"} <= measured.keys():
        own, peer = (middleware_cost(measured, program) for program in ("ours", "peer"))
        print(f"one middleware changes an ask by {own}, and in everything-is-an-actor by {peer}")
    idle_bytes = int(output(ours, "idle-bytes")[1])
    print(f"an idle actor takes {idle_bytes} bytes")
    targets = {
        "ahead on every row": min(ratios) > 1,
        "five times on most rows": 2 * sum(ratio >= 5 for ratio in ratios) > len(ratios),
        "an idle actor within 1 KiB": idle_bytes <= 1024,
    }
    for target, is_met in targets.items():
        print(f"{target}: {'met' if is_met else 'MISSED'}")
    return 0 if all(targets.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
