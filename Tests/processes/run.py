"""Runs the process tests, three files at a time, since most of what they do is wait.

usage: MESHNODE=.build/debug/meshnode Tests/processes/run.py [--integration | --main] [FILE...]

With --integration the files are those of Tests/integration, and two run at a time. With --main, the files about
administering a mesh and about programs as actors are left out.

What the tests of a file say comes in one piece when they have ended, and at the end how long each file took, and the
failures again.
"""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

IS_INTEGRATION = sys.argv[1:2] == ["--integration"]
IS_MAIN = sys.argv[1:2] == ["--main"]
FOLDER = pathlib.Path(__file__).resolve().parents[1] / ("integration" if IS_INTEGRATION else "processes")
LANES = 2 if IS_INTEGRATION else 3
REPORT_END = 1500
FILE_SECONDS = 3600 if IS_INTEGRATION else 900
# These keep a mesh of debug builds busy. With less than two cores its leaders miss heartbeats, and so do those of a
# mesh beside it, so they run when all other files have ended.
ALONE = {"test_agents_mesh", "test_run_costs", "test_run_faults", "test_status", "test_tutorial"}
ALONE |= {"test_upgrade", "test_upgrade_runs"}  # the released builds are slower still
ALONE |= {"test_mesh_faults", "test_network_faults"}
# Short files whose tests take minutes, with the slowest last.
SLOW = ["test_large_state", "test_swift_library", "test_tutorial_real_model"]
# The tests of placement, of faults and of released data have all 256 partitions. The others ask a debug build for 32,
# which is still enough for each of three nodes to lead some.
ALL_PARTITIONS = ALONE - {"test_run_costs"} | {f"test_{name}" for name in """
    backup_runs damage data disk doctor low_disk membership partitions readiness relay released_api
    released_conversations released_data released_features released_runs released_workspaces resources
""".split()}
# These test a mesh's administration and programs as actors. CI leaves them to `scripts/test processes`, to save time.
ADMINISTRATION = {f"test_{name}" for name in """
    clients completion connections damage data deadletters disk doctor events hardware living mistakes partitions
    paths refusals relay resources retries service status writing
""".split()}


def environment_of(file):
    has_all = IS_INTEGRATION or file.stem in ALL_PARTITIONS
    return {"MESHLOCAL_PARTITIONS": "256" if has_all else "32", **os.environ}


def descendants(process):
    found = []
    for listing in pathlib.Path(f"/proc/{process}").glob("task/*/children"):
        with contextlib.suppress(OSError):
            for child in map(int, listing.read_text().split()):
                found += [child, *descendants(child)]
    return found


def run_file(file):
    """Its exit status and output. After its deadline, it is ended and prints where its threads wait."""
    # With a pipe, a process that the tests leave behind would keep us waiting.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        process = subprocess.Popen(
            [sys.executable, "-X", "faulthandler", "-m", "unittest", "--verbose", file.stem], cwd=FOLDER,
            stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, env=environment_of(file))
        try:
            process.wait(FILE_SECONDS)
        except subprocess.TimeoutExpired:
            print(f"\n{'=' * 70}\n{file.name} has not ended within {FILE_SECONDS} s", file=output, flush=True)
            left = descendants(process.pid)
            process.send_signal(signal.SIGABRT)
            for each in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(each, signal.SIGKILL)
        status = process.wait()
        output.seek(0)
        return status, output.read()


class Lanes:
    def __init__(self, files):
        # Long files have long tests; the longest begin first, so that all lanes end at about the same time.
        self.waiting = sorted(
            files, key=lambda file: (SLOW.index(file.stem) if file.stem in SLOW else -1, file.stat().st_size))
        self.lock = threading.Lock()
        self.took, self.failed, self.count = [], {}, 0

    def run(self):
        while True:
            with self.lock:
                if not self.waiting:
                    return
                file = self.waiting.pop()
            began = time.monotonic()
            status, output = run_file(file)
            with self.lock:
                print(f"-- {file.name}\n{output}", flush=True)
                self.took.append((time.monotonic() - began, file.name))
                ran = re.search(r"^Ran (\d+) tests?", output, re.MULTILINE)
                self.count += int(ran.group(1)) if ran else 0
                if status != 0 or not ran:
                    self.failed[file.name] = output[max(output.find("=" * 70), 0):]


def main():
    names = sys.argv[2 if IS_INTEGRATION or IS_MAIN else 1:]
    files = [FOLDER / pathlib.Path(name).name for name in names] or list(FOLDER.glob("test_*.py"))
    if IS_MAIN:
        files = [file for file in files if file.stem not in ADMINISTRATION]
    lock = tempfile.NamedTemporaryFile(prefix="meshnode-tests-")
    os.environ["MESHNODE_TEST_LOCK"] = lock.name
    lanes = Lanes(file for file in files if file.stem not in ALONE)
    threads = [threading.Thread(target=lanes.run) for _ in range(LANES)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    lanes.waiting = [file for file in files if file.stem in ALONE]
    lanes.run()
    for seconds, name in sorted(lanes.took, reverse=True):
        print(f"{name:28s} {seconds:5.0f} s")
    print("== results")
    for name, report in lanes.failed.items():
        if len(report) > 2 * REPORT_END:
            report = f"{report[:REPORT_END]}\n...\n{report[-REPORT_END:]}"
        print(f"-- {name}\n{report}")
    print(f"{lanes.count} tests in {len(files)} files; failed: {', '.join(sorted(lanes.failed)) or 'none'}")
    sys.exit(1 if lanes.failed else 0)


if __name__ == "__main__":
    main()
