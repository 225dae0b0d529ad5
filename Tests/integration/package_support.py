"""A test case that installs the packages in a bare Debian 12 root."""

import json
import os
import sys
import tempfile
import unittest
from pathlib import Path

from deployment_support import require_sandbox, run
from real_model import cached
from scripted import ModelHandler, ScriptedServer, echo
from support import ROOT

# For every script. The root shares this machine's network, so nodes take free ports on loopback.
PRELUDE = """
export MESHNODE_BIND=127.0.0.1:0 MESHNODE_HTTP=none DEBIAN_FRONTEND=noninteractive
eventually() {
    for _ in $(seq 600); do "$@" 2>/tmp/error && return; sleep 0.2; done
    cat /tmp/error /tmp/*.log >&2
    return 1
}
"""


def shell(root, script, mounts=(), check=True):
    """Runs a script in the root. Whatever it has started ends with it."""
    sandbox = ["bwrap", "--bind", root, "/", "--dev", "/dev", "--proc", "/proc", "--ro-bind", "/sys", "/sys"]
    sandbox += ["--ro-bind", "/etc/resolv.conf", "/etc/resolv.conf", "--unshare-pid", "--die-with-parent"]
    for source, target in mounts:
        sandbox += ["--ro-bind", source, target]
    environment = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "HOME": "/root"}
    command = [*sandbox, "--cap-add", "ALL", "--chdir", "/root", "bash", "-euc", PRELUDE + script]
    return run(*command, check=check, env=environment)


def bare_root():
    def install(directory, _):
        run("nice", "debootstrap", "--variant=minbase", "bookworm", directory)

    return cached("debian-12", install)


def python_root():
    def install(directory, _):
        run("cp", "-a", bare_root(), directory)
        (directory / ".complete").unlink()
        shell(directory, "apt-get update; apt-get install --yes --no-install-recommends python3-venv git")

    return cached("debian-12-python", install)


class PackageCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        require_sandbox(debootstrap="debootstrap")
        cls.scratch = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        cls.packages = Path(os.environ.get("MESHNODE_PACKAGES") or cls.scratch / "packages").resolve()
        if not os.environ.get("MESHNODE_PACKAGES"):
            run(ROOT / "scripts/package", cls.packages)
        # Downloaded outside the root, where pip has this machine's configuration.
        cls.wheels = cls.scratch / "wheels"
        (sdk,) = cls.packages.glob("*-any.whl")
        download = ["download", "--only-binary=:all:", "--python-version", "3.11", "--dest", cls.wheels]
        run(sys.executable, "-m", "pip", *download, sdk, "setuptools<85")
        (cls.wheels / sdk.name).unlink()

    def enter(self, base):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory(dir=self.scratch))) / "root"
        run("cp", "-a", "--reflink=auto", base, self.root)
        self.assertEqual(self.shell(r"find /usr /opt -name '*swift*.so*' -o -name 'librocksdb*'"), "")

    def attempt(self, script, check=False):
        mounts = [(self.packages, "/mnt/packages"), (self.wheels, "/mnt/wheels"), (ROOT, "/mnt/repository")]
        return shell(self.root, "export PIP_NO_INDEX=1 PIP_FIND_LINKS=/mnt/wheels\n" + script, mounts, check)

    def shell(self, script):
        return self.attempt(script, check=True).stdout

    def assert_refuses(self, script, pattern):
        result = self.attempt(script)
        self.assertEqual(result.returncode, 1, result.stderr)
        self.assertRegex(result.stderr, rf"\Ameshnode: .*{pattern}.*\n\Z")

    def save_agent(self, path):
        model = ScriptedServer(ModelHandler, [echo])
        self.addCleanup(model.close)
        spec = {"model": {"primary": {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "any"}}}
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "support"}, "spec": spec}
        (self.root / path).write_text(json.dumps(agent))
