"""The sandbox's promises where a node is deployed: as an ordinary user, under our systemd unit, and in our image."""

import json
import os
import secrets
import shutil
import types
import unittest
from pathlib import Path

import toolchain_projects as projects
from deployment_support import require_sandbox, run
from host_support import HostCase, UnitCase
from kubernetes_support import IMAGE, SMALL, ChartCase, build_images
from one_node_cluster import PLUGINS, own_cgroups
from sandbox_support import RUN_CODE, Promises, shell
from support import ROOT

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


class OrdinaryUser(Promises, HostCase):
    @classmethod
    def start_node(cls):
        os.chown(cls.mesh.folder, 7946, 7946)
        cls.mesh.binary = shutil.copy(cls.mesh.binary, cls.mesh.folder)
        prefix = ["setpriv", "--reuid=7946", "--regid=7946", "--clear-groups"]
        host = types.SimpleNamespace(prefix=prefix, address=cls.mesh.address)
        return cls.mesh.node("alpha", host=host, environment={"HOME": str(cls.mesh.folder)}).start()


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
