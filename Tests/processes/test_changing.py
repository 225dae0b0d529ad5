"""Runs the examples of docs/guides/changing.md in order, in one shell, as a reader would.

A Python block is saved under the name in its first line. A command that ends with `# shows TEXT` is repeated until it
prints that text, and the shell waits for each worker to attach.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys

from support import MARK, PATIENCE, ROOT, MeshCase

PAGE = (ROOT / "docs" / "guides" / "changing.md").read_text()
FILE = re.compile(r"^```python\n# (\S+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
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
    return 1
}
"""


def kill_group(group):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


class Changing(MeshCase):
    def test_the_examples_work_as_typed(self):
        node, folder = self.mesh.create("alpha"), self.mesh.folder
        files = FILE.findall(PAGE)
        self.assertEqual(len(files), PAGE.count("```python"))
        for name, source in files:
            (folder / name).write_text(source)
        script = "".join(BLOCK.findall(PAGE))
        script = PROMISE.sub(lambda match: shlex.join(["shows", match[2], match[1]]), script)
        script = WORKER.sub(r"log=$(mktemp -p . worker.XXXX)\n\1 >$log 2>&1 &\2\nshows serving 'cat $log'", script)
        (folder / "bin").mkdir()
        (folder / "bin" / "meshnode").symlink_to(self.mesh.binary)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE")}
        environment |= {
            "PATH": os.pathsep.join([str(folder / "bin"), os.path.dirname(sys.executable), os.environ["PATH"]]),
            "MESHNODE_DATA": str(node.data),
            "MESHNODE_PYTHON": sys.executable,
            MARK: str(folder),
        }
        with (folder / "transcript").open("w") as output:
            command = ["bash", "-eux", "-c", SHOWS + script]
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=folder,
                env=environment,
                process_group=0,
            )
        self.addCleanup(process.wait)
        # The workers are in the shell's process group.
        self.addCleanup(kill_group, process.pid)
        try:
            status = process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            status = "timed out"
        runs = node.command("runs", "list").stdout
        logs = "".join(file.read_text() for file in folder.glob("worker.*"))
        self.assertEqual(status, 0, (folder / "transcript").read_text()[-3000:] + logs[-3000:] + runs)
        self.assertEqual(re.findall("refunded .*", logs), ["refunded the receipt for chair"])
