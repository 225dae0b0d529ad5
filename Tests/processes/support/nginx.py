"""A real nginx on loopback in front of one node."""

import os
import re
import shutil
import socket
import subprocess
import unittest
from contextlib import suppress

from support import MARK, ROOT, Mesh, Node, Spawned, wait_until

PROGRAM = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
DEFAULTS = "server { listen 8080; location / { proxy_pass http://127.0.0.1:7950; } }"
(OF_THE_MANUAL,) = re.findall(r"(?ms)^```nginx\n(.*?)^```$", (ROOT / "docs/guides/production.md").read_text())
# CI must run the tests.
needs_nginx = unittest.skipUnless(PROGRAM or os.environ.get("CI"), "NOT TESTED HERE: scripts/setup installs nginx")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def http_node(mesh: Mesh) -> tuple[Node, int]:
    """A first node that keeps its HTTP port when it restarts."""
    port = free_port()
    return mesh.create("alpha", "--http", f"127.0.0.1:{port}"), port


class Nginx:
    """`http` is the content of that block, with the ports 8080 and 7950. The mesh ends the process."""

    def __init__(self, node: Node, node_port: int, http: str) -> None:
        port = free_port()
        self.url, self.token = f"http://127.0.0.1:{port}", (node.data / "admin.token").read_text().strip()
        self.environment = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": self.token, "no_proxy": "*"}
        self.folder = node.mesh.folder / f"nginx-{port}"
        self.folder.mkdir()
        assert "listen 8080;" in http and "127.0.0.1:7950;" in http
        http = http.replace("listen 8080;", f"listen 127.0.0.1:{port};").replace(":7950;", f":{node_port};")
        paths = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        top = "daemon off; master_process off; pid pid; events {}"
        (self.folder / "conf").write_text(f"{top} http {{ access_log access; {paths}\n{http}\n}}")
        with (self.folder / "output").open("wb") as output:
            command = [str(PROGRAM), "-p", str(self.folder), "-c", "conf", "-e", "stderr"]
            process = subprocess.Popen(command, stdout=output, stderr=output, env={MARK: str(node.mesh.folder)})
        node.mesh.spawned.append(spawned := Spawned(process, self.folder / "output"))

        def listens() -> bool:
            assert process.poll() is None, spawned.text()
            with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                return True
            return False

        wait_until("nginx listens", listens)

    def wait_502(self, *paths: str) -> None:
        """Waits until a request that begins with each path has got 502."""
        for path in paths:
            pattern = rf'"\w+ {re.escape(path)}[^"]*" 502 '
            wait_until(f"{path} has got 502", lambda: re.search(pattern, (self.folder / "access").read_text()))  # noqa: B023
