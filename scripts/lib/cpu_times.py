"""The CPU time of each file of process tests. Tests/conftest.py records it, and begins with the heaviest files.

As a program, it copies the times that were recorded in this clone to Tests/cpu-times.txt.
"""

import contextlib
import functools
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import quick_tests
from meshlocal import Mesh, Node

ROOT = Path(__file__).resolve().parents[2]
TABLE, RECORDS = ROOT / "Tests/cpu-times.txt", ROOT / ".build/cpu-times.txt"
HEADING = "# Seconds of CPU time, by which Tests/conftest.py orders the files. Written by scripts/lib/cpu_times.py.\n"


def descendants(process: int) -> Iterator[int]:
    with contextlib.suppress(OSError):  # it has ended
        for thread in Path(f"/proc/{process}/task").iterdir():
            with contextlib.suppress(OSError):
                for child in map(int, (thread / "children").read_text().split()):
                    yield child
                    yield from descendants(child)


def seconds_of(process: int) -> float:
    """The CPU time of a process, and of the children for which it has waited."""
    try:
        fields = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return 0
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


class Meter:
    """Measures this process and all that it starts.

    A parent gets the time of a child by waiting for it. A killed node cannot wait, so its workers are read first.
    """

    def __init__(self) -> None:
        self.orphans = self.previous = 0.0
        Node.kill = self.counting_orphans(Node.kill, lambda node: [node])
        Mesh.close = self.counting_orphans(Mesh.close, lambda mesh: mesh.nodes + mesh.spawned)

    def counting_orphans(self, kill: Callable[[Any], None], victims: Callable[[Any], Iterable[Any]]) -> Any:
        @functools.wraps(kill)
        def count_and_kill(owner: Any) -> None:
            for victim in victims(owner):
                if victim.process and victim.process.returncode is None:
                    self.orphans += sum(map(seconds_of, descendants(victim.process.pid)))
            kill(owner)

        return count_and_kill

    def lap(self) -> float:
        """The seconds since the previous call."""
        previous, self.previous = self.previous, seconds_of(os.getpid()) + self.orphans
        return self.previous - previous


def table() -> dict[str, int]:
    rows = [line.split() for line in TABLE.read_text().splitlines() if line and not line.startswith("#")]
    return {file: int(seconds) for file, seconds in rows}


def record(file: str, tests: int, seconds: float) -> None:
    with RECORDS.open("a") as records:
        records.write(f"{file} {tests} {seconds:.0f}\n")


def update_table() -> None:
    """Takes for each file the latest of the runs that had all of its tests. Other files keep their times."""
    rows = [line.split() for line in RECORDS.read_text().splitlines()]
    counts = Counter(Path(test.partition("::")[0]).name for test in quick_tests.process_tests())
    whole = sorted((row for row in rows if int(row[1]) >= counts[row[0]]), key=lambda row: int(row[1]))
    times = table() | {file: int(seconds) for file, _, seconds in whole}
    files = sorted(times.keys() & {file.name for file in (ROOT / "Tests").rglob("test_*.py")})
    TABLE.write_text(HEADING + "".join(f"{file} {times[file]}\n" for file in files))


if __name__ == "__main__":
    if not RECORDS.exists():
        raise SystemExit("cpu_times.py: no times are recorded; run process tests first, such as scripts/test processes")
    update_table()
