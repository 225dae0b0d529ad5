"""A node of each package takes deploys of Python and TypeScript, with the SDKs that the package has brought.

Tests/testbed/deploys.py does the same for the image.
"""

import subprocess
import unittest

from deployment_support import run
from host_support import BOOT, UnitCase
from package_support import PackageCase, python_root, shell
from real_model import cached
from scripted import Call, ModelHandler, ScriptedServer, echo
from support import wait_until
from typescript_support import NODE, needs_typescript

# Under the unit, the node cannot see these directories.
DEPLOY = """
for project in shop 'store --typescript'; do meshnode new project $project >&2; done
eventually meshnode status --ready >&2
for name in shop store; do
    meshnode deploy $name >&2
    rm -r $name
    meshnode run $name 'Where is it?'
done
"""
DROP_IN = "[Unit]\nDefaultDependencies=no\n[Service]\nStandardOutput=append:/var/log/meshnode.log\n"


def systemd_root():
    def install(directory, _):
        run("cp", "-a", python_root(), directory)
        (directory / ".complete").unlink()
        shell(directory, "apt-get update; apt-get install --yes --no-install-recommends systemd procps tzdata")

    return cached("debian-12-systemd", install)


@needs_typescript
class ShippedDeploys(PackageCase):
    def prepare(self, base):
        """Makes a root with Node, and with a package index that lacks our SDK. Returns the node's settings."""
        self.enter(base)
        self.mounts = [(self.packages, "/mnt/packages"), (self.wheels, "/mnt/wheels"), (NODE.parents[1], "/opt/node")]
        (self.root / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /mnt/wheels\n")
        for name in "node", "npm":
            # Conda's Node looks for OpenSSL's settings where it was installed.
            program = self.root / "usr/local/bin" / name
            program.write_text(f'#!/bin/sh\nOPENSSL_CONF=/dev/null exec /opt/node/bin/{name} "$@"\n')
            program.chmod(0o755)
        model = ScriptedServer(ModelHandler, [[Call("order_status", {"order": 7})], echo] * 2)
        self.addCleanup(model.close)
        return f"MESHNODE_BIND=127.0.0.1:0\nMESHNODE_HTTP=none\nOPENAI_BASE_URL={model.url}/v1\nOPENAI_API_KEY=unused\n"

    def assert_both_answer(self, before=""):
        output = shell(self.root, before + DEPLOY, self.mounts).stdout
        self.assertEqual(output.splitlines(), ["re: Order 7 left the warehouse today."] * 2)

    def boot(self, drop_ins):
        """Installs the Debian package, and starts systemd with the package's unit and no other."""
        settings = self.prepare(systemd_root())
        self.shell(f"""
            dpkg --install /mnt/packages/*.deb
            echo '{settings}' >>/etc/meshnode/meshnode.env
            mkdir -p /units/meshnode.service.d && cp -r /lib/systemd/system/meshnode.service{"*" * drop_ins} /units
            echo '{DROP_IN}' >/units/meshnode.service.d/test.conf
            touch /var/log/meshnode.log
        """)
        command = UnitCase.container(f"meshnode-{self.root.parent.name}", self.addCleanup)
        command += ["--cap-add", "ALL", "--bind", self.root, "/", "--dev", "/dev", "--proc", "/proc", "--tmpfs", "/run"]
        for source, target in [*self.mounts, ("/sys", "/sys"), (self.root / "units", "/run/units")]:
            command += ["--ro-bind", source, target]
        systemd = self.enterContext(subprocess.Popen([*command, "sh", "-euc", BOOT], stdin=subprocess.DEVNULL))
        self.addCleanup(systemd.kill)
        log = self.root / "var/log/meshnode.log"
        self.addCleanup(lambda: print(log.read_text()))
        wait_until("the unit is ready", lambda: "\nready" in "\n" + log.read_text())

    def test_the_debian_package_under_systemd(self):
        self.boot(drop_ins=True)
        self.assert_both_answer()

    def test_the_unit_without_the_drop_in_of_the_sandbox(self):
        self.boot(drop_ins=False)
        self.assert_both_answer()

    def test_the_wheel(self):
        settings = self.prepare(python_root())
        self.assert_both_answer(f"""
            python3 -m venv /opt/env && /opt/env/bin/pip install --quiet /mnt/packages/*manylinux*.whl
            ln -s /opt/env/bin/meshnode /usr/local/bin/
            env {" ".join(settings.split())} meshnode start >/tmp/node.log 2>&1 &
        """)


if __name__ == "__main__":
    unittest.main()
