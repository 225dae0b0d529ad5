"""Runs the examples of a guide in order, in one shell, as a reader would.

A Python or YAML block whose first line names a file is saved under that name. The shell waits for each worker to
attach. The pages have no markers for tests: a test lists what their commands must print, with `shows`, `prints`
and `fails`.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys

from support import MARK, PATIENCE, ROOT

FILE = re.compile(r"^```(?:python|yaml)\n# (\S+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
BLOCK = re.compile(r"^```sh\n(.*?)^```$", re.MULTILINE | re.DOTALL)
WORKER = re.compile(r"^(meshnode worker \S+) &(.*)$", re.MULTILINE)
CHECKS = """
shows() {
    for _ in {1..150}; do
        status=0
        output=$(set +x; eval "$2" 2>&1) || status=$?
        [[ "$output" != *"$1"* || "$status" != "${3:-0}" ]] || return 0
        [[ "$status" == 0 || "$status" == "${3:-0}" ]] || break
        sleep 0.1
    done
    echo "$output"
    return 1
}
prints() { output=$(eval "$2") && test "$output" = "$1"; }
fails() { ! output=$(eval "$1") && test -z "$output"; }
"""


def shows(command, text, status=0):
    """The command is repeated until its output contains the text."""
    return command, shlex.join(["shows", text, command, str(status)])


def prints(command, text):
    """The command's whole standard output is the text, at the first try."""
    return command, shlex.join(["prints", text, command])


def fails(command):
    """The command fails, and has no standard output."""
    return command, shlex.join(["fails", command])


def script_of(page, expected):
    """The page's commands. Each expectation applies to the next line that is exactly its command."""
    lines, position = "".join(BLOCK.findall(page)).splitlines(), 0
    for command, check in expected:
        assert command in lines[position:], f"the page lacks this command, or has it earlier: {command}"
        position = lines.index(command, position)
        lines[position] = check
    return CHECKS + "\n".join(lines)


def guide(name):
    return (ROOT / "docs" / "guides" / name).read_text()


def kill_group(group):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


def type_page(case, page, node, folder, expected=()):
    """Fails the test unless every command succeeds. Returns what the workers have printed."""
    (folder / "bin").mkdir(parents=True)
    (folder / "bin" / "meshnode").symlink_to(case.mesh.binary)
    for name, source in FILE.findall(page):
        (folder / name).write_text(source)
    script = script_of(page, expected)
    script = WORKER.sub(r"log=$(mktemp -p . worker.XXXX)\n\1 >$log 2>&1 &\2\nshows serving 'cat $log'", script)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE")}
    environment |= {
        "PATH": os.pathsep.join([str(folder / "bin"), os.path.dirname(sys.executable), os.environ["PATH"]]),
        "MESHNODE_DATA": str(node.data),
        "MESHNODE_PYTHON": sys.executable,
        MARK: str(case.mesh.folder),
    }
    with (folder / "transcript").open("w") as output:
        process = subprocess.Popen(
            ["bash", "-eux", "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=folder,
            env=environment,
            process_group=0,
        )
    case.addCleanup(process.wait)
    # The workers are in the shell's process group.
    case.addCleanup(kill_group, process.pid)
    try:
        status = process.wait(3 * PATIENCE)
    except subprocess.TimeoutExpired:
        status = "timed out"
    runs = node.command("runs", "list").stdout
    logs = "".join(file.read_text() for file in folder.glob("worker.*"))
    case.assertEqual(status, 0, (folder / "transcript").read_text()[-3000:] + logs[-3000:] + runs)
    return logs
