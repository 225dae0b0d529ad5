"""Runs the `sh` blocks of docs/getting-started.md in order, in one shell, as a reader would.

Only the loopback addresses are replaced. A line that ends with `# prints TEXT` must print exactly that text.
"""

import contextlib
import os
import re
import shlex
import signal
import socket
import subprocess

from support import PATIENCE, ROOT, MeshCase

PAGE = ROOT / "docs" / "getting-started.md"
BLOCK = re.compile(r"^```sh\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ADDRESS = re.compile(r"127\.0\.0\.1:\d+")
# A command with its continuation lines, and the output that its comment promises.
PROMISE = re.compile(r"^((?:.*\\\n)*.*?) +# prints (.*)$", re.MULTILINE)


def with_free_ports(script, host):
    with contextlib.ExitStack() as held:
        free = {}
        for address in set(ADDRESS.findall(script)):
            listener = held.enter_context(socket.create_server((host, 0)))
            free[address] = f"{host}:{listener.getsockname()[1]}"
    return ADDRESS.sub(lambda match: free[match[0]], script)


def with_checked_output(script):
    return PROMISE.subn(lambda match: f'output=$({match[1]})\ntest "$output" = {shlex.quote(match[2])}', script)


class GettingStarted(MeshCase):
    def test_the_commands_work_as_typed(self):
        script, promises = with_checked_output("".join(BLOCK.findall(PAGE.read_text())))
        self.assertGreater(promises, 0, "the page promises no output")
        folder = self.mesh.folder
        (folder / "bin").mkdir()
        (folder / "bin" / "meshnode").symlink_to(self.mesh.binary)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE")}
        environment |= {
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "TMPDIR": str(folder),
            "no_proxy": "*",
        }
        transcript = folder / "transcript"
        with transcript.open("w") as output:
            shell = subprocess.Popen(
                ["bash", "-eux", "-c", with_free_ports(script, self.mesh.address)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=folder,
                env=environment,
                start_new_session=True,
            )
        try:
            status = shell.wait(3 * PATIENCE)
        except subprocess.TimeoutExpired:
            status = "timed out"
        finally:
            # After a failure the daemons still run, in the shell's process group.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        tails = [f"-- {file.name}\n{file.read_text()[-3000:]}" for file in [transcript, *folder.glob("*/*.log")]]
        self.assertEqual(status, 0, "\n".join(tails))
