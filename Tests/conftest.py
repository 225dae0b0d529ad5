"""Schedules the files of Tests/processes and Tests/integration under pytest.

It also records the CPU time of each file, and keeps the logs of failed tests.
"""

import contextlib
import faulthandler
import fcntl
import gc
import os
import shlex
import shutil
import signal
import tempfile
import unittest
from collections import Counter, defaultdict
from pathlib import Path

import pytest

import cpu_times
import quick_tests
from meshlocal import Mesh, processes_with

ROOT = Path(__file__).resolve().parent.parent
LOGS = ROOT / ".build/test-logs"
# Each file holds this lock while it runs. scripts/test shares it while it builds beside the tests.
MACHINE_LOCK = ROOT / ".build/tests.lock"
# In the environment of every process that this run of pytest starts.
RUN_MARK = "MESHLOCAL_TEST_RUN"
# How long a test may take to clean up after its timeout.
CLEANUP_SECONDS = 180
# The CPU time that is assumed for each test of a file that Tests/cpu-times.txt lacks.
USUAL_CPU_SECONDS = 1.5

# These keep a mesh of debug builds busy. With less than two cores its leaders miss heartbeats, and so do those of a
# mesh beside it, so they run when all other files have ended.
ALONE = {"test_agents_mesh", "test_run_costs", "test_run_faults", "test_status", "test_tutorial"}
ALONE |= {"test_mesh_faults", "test_network_faults"}
# The released builds are slower still.
ALONE |= {"test_upgrade_actors", "test_upgrade_deployed", "test_upgrade_stopped"}
# These take minutes, but CI does not run them, so Tests/cpu-times.txt may lack them.
SLOW = {"test_large_state", "test_swift_library", "test_tutorial_real_model"}
# The tests of placement, of faults and of released data have all 256 partitions. The others ask a debug build for 32,
# which is still enough for each of three nodes to lead some.
ALL_PARTITIONS = ALONE - {"test_run_costs"}
ALL_PARTITIONS |= {"test_doctor", "test_membership", "test_partitions", "test_readiness", "test_relay"}
ALL_PARTITIONS |= {"test_backup_runs", "test_damage", "test_data", "test_disk", "test_low_disk", "test_resources"}
# On two cores, four or five debug builds need minutes to spread 256 partitions.
MANY_NODES = {"test_member_roles", "test_bases_members", "test_upgrade_joins", "test_upgrade_refusals"}


def partitions_of(file):
    if file.stem in MANY_NODES:
        return "32"
    is_released = file.stem.startswith("test_released_")
    return "256" if is_released or file.stem in ALL_PARTITIONS or file.parent.name == "integration" else "32"


def logs_of(test):
    return LOGS.joinpath(*test.rpartition("/")[2].split("::"))


def pytest_addoption(parser):
    parser.addoption("--without-quick", action="store_true", help="omit the tests that Tests/quick.txt names")


def pytest_configure(config):
    config.pluginmanager.register(Supervisor())
    if hasattr(config, "workerinput"):
        return
    if program := os.environ.get("MESHNODE"):
        os.environ["MESHNODE"] = os.path.abspath(program)
    # A node would ask this machine's llama-server for GPUs. A test that wants a lister says so.
    os.environ["MESHNODE_GPU_LISTER"] = "none"
    descriptor, lock = tempfile.mkstemp(prefix="meshnode-tests-")
    os.close(descriptor)
    os.environ["MESHNODE_TEST_LOCK"] = os.environ[RUN_MARK] = lock
    config.add_cleanup(lambda: os.unlink(lock))
    config.add_cleanup(lambda: kill_leftover_processes(lock))


def kill_leftover_processes(run):
    for process in processes_with(RUN_MARK, run):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)


def pytest_collection_modifyitems(config, items):
    if config.getoption("--without-quick"):
        quick = quick_tests.entries()
        omitted = {item for item in items if quick_tests.covers(quick, f"Tests/{item.nodeid}")}
        items[:] = [item for item in items if item not in omitted]
        config.hook.pytest_deselected(items=list(omitted))

    counts = Counter(item.path.name for item in items)
    times = {file: count * USUAL_CPU_SECONDS for file, count in counts.items()} | cpu_times.table()

    # The heaviest files begin first, so that all processes end at about the same time.
    def place(item):
        name, seconds = item.path.stem, times[item.path.name]
        return name in ALONE, name not in SLOW, -seconds, item.nodeid.split("::")

    items.sort(key=place)
    # Otherwise each full collection would visit everything that the files have imported.
    gc.freeze()


@pytest.fixture(autouse=True, scope="module")
def file_environment(request):
    """The next file runs in the same process, and must find it as this one did."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(request.path.parent)
        # pytest imports readline, which exports the terminal's size. The commands would cut their tables to it.
        for name in "COLUMNS", "LINES":
            patch.delenv(name, raising=False)
            os.unsetenv(name)
        patch.setenv("MESHLOCAL_PARTITIONS", os.environ.get("MESHLOCAL_PARTITIONS", partitions_of(request.path)))
        yield
        try:
            unittest.doModuleCleanups()  # pytest does not call them
        finally:
            while Mesh.unclosed:
                Mesh.unclosed[-1].close()


class Supervisor:
    """Surrounds each test, in the process that runs it."""

    def __init__(self):
        MACHINE_LOCK.parent.mkdir(exist_ok=True)
        self.lock = os.open(MACHINE_LOCK, os.O_RDONLY | os.O_CREAT)
        self.stderr = os.dup(2)  # pytest redirects the original during tests
        self.has_failed = False
        self.meter = cpu_times.Meter()

    # This is the outermost wrapper, so the wait for the lock does not count towards the test's timeout.
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item, nextitem):
        fcntl.flock(self.lock, fcntl.LOCK_EX if item.path.stem in ALONE else fcntl.LOCK_SH)
        logs = Mesh.logs = logs_of(item.nodeid)
        shutil.rmtree(logs, ignore_errors=True)
        self.has_failed = False
        self.meter.lap()
        # The timeout raises an exception in the test. If even that does not end it, the process exits.
        if seconds := float(item.config.getini("timeout")):
            faulthandler.dump_traceback_later(seconds + CLEANUP_SECONDS, exit=True, file=self.stderr)
        try:
            return (yield)
        finally:
            faulthandler.cancel_dump_traceback_later()
            Mesh.logs = None
            if not self.has_failed:
                shutil.rmtree(logs, ignore_errors=True)
                with contextlib.suppress(OSError):
                    logs.parent.rmdir()
                    logs.parent.parent.rmdir()
            if nextitem is None or nextitem.path != item.path:
                fcntl.flock(self.lock, fcntl.LOCK_UN)

    # A shared node counts when it has ended, so only the sum for a file has a meaning.
    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call):
        report = yield
        if call.when == "teardown":
            report.cpu_seconds = self.meter.lap()
        return report

    def pytest_runtest_logreport(self, report):
        if report.failed and Mesh.logs:
            self.has_failed = True
            for mesh in Mesh.unclosed:
                mesh.save_logs(Mesh.logs)


def report_cpu_times(terminal: pytest.TerminalReporter, reports: list[pytest.TestReport]) -> None:
    files: dict[str, list[float]] = defaultdict(list)
    for report in reports:
        if hasattr(report, "cpu_seconds"):
            files[Path(report.fspath).name].append(report.cpu_seconds)
    for file, tests in files.items():
        cpu_times.record(file, len(tests), sum(tests))
    if files:
        terminal.section(f"the heaviest files, of {sum(map(sum, files.values())):.0f} s of CPU time")
    for file in sorted(files, key=lambda file: -sum(files[file]))[:10]:
        terminal.line(f"{sum(files[file]):5.0f} s  {file}")


def pytest_terminal_summary(terminalreporter):
    reports = [report for reports in terminalreporter.stats.values() for report in reports]
    report_cpu_times(terminalreporter, reports)
    failed = sorted({report.nodeid for report in reports if getattr(report, "failed", False)})
    if failed:
        terminalreporter.section("to run a failed test again")
    given = [name for name in ("MESHNODE", "MESHNODE_TEST_SWIFT_WORKER") if name in os.environ]
    variables = "".join(f"{name}={shlex.quote(os.environ[name])} " for name in given)
    for test in failed:
        script = "integration" if test.startswith("integration/") else "test"
        terminalreporter.line(f"{variables}scripts/{script} {test.rpartition('/')[2]}")
        if logs_of(test).exists():
            terminalreporter.line(f"    the logs of its nodes are in {logs_of(test)}")
