"""Runs the examples of a guide in order, in one shell, as a reader would.

A Python or YAML block whose first line names a file is saved under that name. A command that ends with `# shows TEXT`
is repeated until it prints that text, and the shell waits for each worker to attach.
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
PROMISE = re.compile(r"^(.*?) +# shows (.*)$", re.MULTILINE)
WORKER = re.compile(r"^(meshnode worker \S+) &(.*)$", re.MULTILINE)
SHOWS = """
shows() {
    for _ in {1..150}; do
        output=$(set +x; eval "$2" 2>&1) || { echo "$output"; return 1; }
        [[ "$output" != *"$1"* ]] || return 0
        sleep 0.1
    done
    echo "$output"
    return 1
}
"""


def guide(name):
    return (ROOT / "docs" / "guides" / name).read_text()


def kill_group(group):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


def type_page(case, page, node, folder):
    """Fails the test unless every command succeeds. Returns what the workers have printed."""
    (folder / "bin").mkdir(parents=True)
    (folder / "bin" / "meshnode").symlink_to(case.mesh.binary)
    for name, source in FILE.findall(page):
        (folder / name).write_text(source)
    script = "".join(BLOCK.findall(page))
    script = PROMISE.sub(lambda match: shlex.join(["shows", match[2], match[1]]), script)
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
            ["bash", "-eux", "-c", SHOWS + script],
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
