"""The sandbox's promises where a node is deployed: as an ordinary user, under our systemd unit, and in our image."""

import json
import os
import secrets
import shutil
import subprocess
import types
import unittest
from pathlib import Path

import toolchain_projects as projects
from deployment_support import require_sandbox, run
from one_node_cluster import PLUGINS, own_cgroups
from sandbox_support import RUN_CODE, Promises, SandboxCase, require_namespaces, shell
from support import ROOT, Mesh, wait_until
from test_kubernetes import IMAGE, SMALL, ChartCase, build_images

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
# Runs the agent, while it serves a model that makes one call and answers with its result.
ASK = """
import http.server, json, subprocess, sys, threading
class Model(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        last = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"][-1]
        call = {"index": 0, "id": "a", "function": {"name": "run_code", "arguments": sys.argv[1]}}
        delta = {"content": last["content"]} if last["role"] == "tool" else {"tool_calls": [call]}
        self.send_response(200), self.send_header("Content-Type", "text/event-stream"), self.end_headers()
        event = json.dumps({"choices": [{"index": 0, "delta": delta, "finish_reason": "stop"}]})
        self.wfile.write(f"data: {event}\\n\\ndata: [DONE]\\n\\n".encode())
threading.Thread(target=http.server.HTTPServer(("127.0.0.1", 8000), Model).serve_forever, daemon=True).start()
subprocess.run(["meshnode", "run", "coder", "go"])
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


class OrdinaryUser(Promises, HostCase):
    @classmethod
    def start_node(cls):
        os.chown(cls.mesh.folder, 7946, 7946)
        cls.mesh.binary = shutil.copy(cls.mesh.binary, cls.mesh.folder)
        prefix = ["setpriv", "--reuid=7946", "--regid=7946", "--clear-groups"]
        host = types.SimpleNamespace(prefix=prefix, address=cls.mesh.address)
        return cls.mesh.node("alpha", host=host, environment={"HOME": str(cls.mesh.folder)}).start()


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


class Unit(Promises, UnitCase):
    def test_the_units_restrictions_are_in_force(self):
        (group,) = (path / self.mesh.folder.name for _, kind, _, path in own_cgroups() if kind == "cgroup2")
        daemon = min(map(int, next(group.glob("**/meshnode.service/cgroup.procs")).read_text().split()))
        status = Path(f"/proc/{daemon}/status").read_text()
        self.assertRegex(status, r"(?s)Uid:\t7946\t.*CapBnd:\t0+\n.*NoNewPrivs:\t1\nSeccomp:\t2")


class UnitWithToolchains(UnitCase):
    def test_the_unit_forbids_nothing_that_they_need(self):
        for name in "NODE", "C", "GO", "RUST", "JAVA", "CHROMIUM", "LIBREOFFICE", "GIT":
            project = getattr(projects, name)
            with self.subTest(name):
                require_sandbox(**{path: each for path, each in project.packages.items() if not os.path.exists(path)})
                self.assertRegex(self.result(shell(project.script), {**RUN_CODE, "timeout": "5m"}), project.expected)


class UnitWithoutTheDropIn(UnitCase):
    drop_ins = ()

    def test_the_tool_is_refused_and_doctor_says_why(self):
        self.assertRegex(self.result(shell("echo ran")), "sandbox does not work on this node.*namespace")
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "sandbox")
        self.assertIn("namespace", finding["what"])
        self.assertIn("sandbox.conf", finding["mend"])


class Image(ChartCase):
    """The chart's pods run the image. The model is a program in the first pod."""

    def install(self, verb, **values):
        primary = {"provider": "openai_compat", "endpoint": "http://127.0.0.1:8000/v1", "model": "any"}
        spec = {"model": {"primary": primary}, "tools": [{**RUN_CODE, "config": {"processes": 4}}]}
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "coder"}, "spec": spec}
        files = {"coder.yaml": json.dumps(agent)}
        self.helm(verb, {"image": IMAGE, "resources": SMALL, "definitions": files, **values})
        self.kubectl("rollout", "status", "statefulset/meshnode", "--timeout=10m")

    def execute(self, *command):
        return self.kubectl("exec", "meshnode-0", "-c", "meshnode", "--", *command, check=False).stdout

    def finding(self):
        findings = json.loads(self.execute("meshnode", "doctor", "-o", "json"))["findings"]
        return next(found for found in findings if found["check"] == "sandbox")

    def test_it_works_once_the_seccomp_profile_allows_it(self):
        run(ROOT / "scripts/setup", "--testbed")
        require_sandbox(**{f"{PLUGINS}/bridge": "containernetworking-plugins"}, containerd="containerd", nft="nftables")
        self.cluster.start_node(build_images(os.environ["MESHNODE"], self.cluster.directory / "image.tar", "python"))
        self.cluster.add_volumes(3)
        join = run(os.environ["MESHNODE"], "token", "--new", "--nodes", "3").stdout
        literals = f"--from-literal=join-token={join}", f"--from-literal=admin-token={secrets.token_hex(32)}"
        self.kubectl("create", "secret", "generic", "meshnode", *literals)
        self.install("install")
        self.assertIn("namespace", self.finding()["what"])

        levels = [f"pod-security.kubernetes.io/{mode}-" for mode in ("enforce", "warn")]
        self.kubectl("label", "namespace", self.namespace, *levels)
        self.install("upgrade", sandbox={"enabled": True})
        self.assertIn("has confined a program, but the host forbids it /proc", self.finding()["what"])
        code = "hostname; ls /data /etc/meshnode 2>/dev/null; env | grep MESHNODE; ulimit -u; python3 -c 'print(6 * 7)'"
        self.wait("the agent exists", lambda: "coder" in self.execute("meshnode", "agents"))
        said = self.execute("python3", "-c", ASK, json.dumps(shell(code)[1]))
        self.assertEqual(said.split(), ["sandbox", "5", "42"])

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.start_control_plane()


if __name__ == "__main__":
    unittest.main()
