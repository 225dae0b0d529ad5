"""The exit status of a benchmark that has measured all its figures."""

import os

MISSED_STATUS_VARIABLE = "MESHNODE_BENCH_MISSED_STATUS"


def exit_status(is_missed: bool) -> int:
    """scripts/bench figures sets the variable, because it must tell a missed target from a failure."""
    return int(os.environ.get(MISSED_STATUS_VARIABLE, "1")) if is_missed else 0
