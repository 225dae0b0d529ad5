"""Test cases whose node runs as it is deployed, such as under our systemd unit."""

import os
import shutil
import subprocess
import unittest

from deployment_support import require_sandbox
from one_node_cluster import own_cgroups
from sandbox_support import SandboxCase, require_namespaces
from support import ROOT, Mesh, wait_until

# Process 1 sees only the test's cgroup, and cannot change the kernel's settings.
BOOT = """
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --bind -o ro /proc/sys /proc/sys
exec env -i container=test SYSTEMD_UNIT_PATH=/run/units /lib/systemd/systemd --unit=meshnode.service
"""
# Nothing else is started, and the node's port is a free one.
DROP_IN = """
[Unit]
DefaultDependencies=no
[Service]
Environment=MESHNODE_BIND={address}:0 MESHNODE_HTTP=none MODEL_KEY=unused
StandardOutput=append:/var/lib/log
"""


class HostCase(SandboxCase):
    @classmethod
    def setUpClass(cls):
        require_sandbox()
        require_namespaces()
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.start_node()
        cls.nodes = [cls.node]
        cls.node.wait_until("the node is ready", lambda: cls.node.request("GET", "/readyz").status == 200)


class UnitCase(HostCase):
    """systemd is process 1 of new namespaces, with this machine's files read-only."""

    drop_ins = ("sandbox.conf",)

    @classmethod
    def start_node(cls):
        folder = cls.mesh.folder
        command = cls.container(folder.name, cls.addClassCleanup)
        for name in "units/meshnode.service.d", "lib":
            (folder / name).mkdir(parents=True)
        shutil.copy(ROOT / "cluster/systemd/meshnode.service", folder / "units")
        drop_in = DROP_IN.format(address=cls.mesh.address)
        (folder / "units/meshnode.service.d/test.conf").write_text(drop_in)
        for name in cls.drop_ins:
            shutil.copy(ROOT / "cluster/systemd" / name, folder / "units/meshnode.service.d")
        (folder / "passwd").write_text("root:x:0:0::/root:/bin/sh\nmeshnode:x:7946:7946::/:/bin/false\n")
        (folder / "group").write_text("root:x:0:\nmeshnode:x:7946:\n")
        command += ["--cap-add", "ALL", "--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc"]
        for path in "/run", "/tmp", "/var/tmp", "/usr/local/bin":
            command += ["--tmpfs", path]
        command += ["--bind", folder / "lib", "/var/lib", "--ro-bind", folder / "units", "/run/units"]
        command += ["--ro-bind", folder / "passwd", "/etc/passwd", "--ro-bind", folder / "group", "/etc/group"]
        command += ["--ro-bind", cls.mesh.binary, "/usr/local/bin/meshnode", "sh", "-euc", BOOT]
        node = cls.mesh.node("alpha")
        node.data, node.log = folder / "lib" / ("meshnode" if cls.drop_ins else "private/meshnode"), folder / "lib/log"
        node.output = node.log
        node.log.touch()
        node.process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        cls.addClassCleanup(node.kill)
        node.wait_until("the unit is ready", lambda: "\nready" in "\n" + node.log.read_text())
        return node

    @classmethod
    def container(cls, name, add_cleanup):
        """The start of a bubblewrap command, whose program is process 1 in a cgroup of its own."""
        own = next((path for _, kind, _, path in own_cgroups() if kind == "cgroup2"), None)
        if own is None or not os.access(own, os.W_OK):
            raise unittest.SkipTest("NOT TESTED HERE: systemd needs a cgroup of version 2")
        group = own / name
        group.mkdir()
        add_cleanup(cls.remove, group)
        command = ["sh", "-euc", f'echo 0 >{group}/cgroup.procs; exec "$@"', "sh", "bwrap", "--die-with-parent"]
        command += ["--unshare-pid", "--unshare-uts", "--unshare-ipc", "--unshare-cgroup", "--as-pid-1"]
        return command

    @staticmethod
    def remove(group):
        wait_until("systemd has ended", lambda: "populated 0" in (group / "cgroup.events").read_text())
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
