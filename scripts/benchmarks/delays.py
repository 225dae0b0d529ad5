"""Three hosts with a delay between them, made of the fault tests' network namespaces and cables."""

import contextlib
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from agents import Host
from meshlocal import Failure
from namespaces import Wire, unavailable

CABLE = Path(__file__).resolve().parents[2] / "Tests/faults/chaos_cable.py"
# The median milliseconds of a TCP handshake that a host refuses, which takes one round trip.
PING = """
import socket, statistics, sys, timeit
def ping():
    with socket.socket() as probe:
        probe.connect_ex((sys.argv[1], 1))
print(1000 * statistics.median(timeit.repeat(ping, number=1, repeat=51)))
"""


@contextlib.contextmanager
def distant_hosts(round_trip_ms: float) -> Iterator[list[Host]]:
    with adjustable_hosts(round_trip_ms) as (hosts, _):
        yield hosts


@contextlib.contextmanager
def adjustable_hosts(round_trip_ms: float) -> Iterator[tuple[list[Host], Callable[[float], None]]]:
    """Also yields a function that sets another round trip."""
    cables: list[subprocess.Popen[bytes]] = []

    def set_round_trip_ms(milliseconds: float) -> None:
        for cable in cables:
            assert cable.stdin is not None
            cable.stdin.write(f"{milliseconds / 4000}\n".encode())

    if reason := unavailable():
        raise Failure(reason)
    with contextlib.closing(Wire(3)) as wire, contextlib.ExitStack() as stack:
        for host in wire.hosts:
            ends = stack.enter_context(host.spliced())
            # A round trip passes two cables twice.
            cable = ["ip", "netns", "exec", wire.name, sys.executable, CABLE, *ends, "0", str(round_trip_ms / 4000)]
            cables.append(stack.enter_context(subprocess.Popen(cable, stdin=subprocess.PIPE, bufsize=0)))
        yield [Host(host.address, host.prefix) for host in wire.hosts], set_round_trip_ms


def measure_round_trip_ms(hosts: list[Host]) -> float:
    """The cables are programs, so they add some time of their own."""
    return float(subprocess.check_output([*hosts[0].prefix, sys.executable, "-c", PING, hosts[1].address], timeout=60))
