"""What the tests of restoring share."""

import re
import subprocess

from support import PATIENCE


def gauge(node, name):
    return float(re.search(rf"^{name} (\S+)$", node.request("GET", "/metrics").body.decode(), re.MULTILINE)[1])


def binary(mesh, *arguments, **options):
    """A command whose input and output are bytes."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
    result = subprocess.run([mesh.binary, *map(str, arguments)], timeout=PATIENCE, **options)
    result.stderr = result.stderr.decode()
    return result
