"""The Helm chart on a real API server, scheduler and kubelet, under the restricted pod security level."""

import json
import os
import secrets
import sys
import tempfile
import unittest
from pathlib import Path

from chart_support import APART, ARGO, EVERYTHING
from deployment_support import require_sandbox, run
from kubernetes_support import IMAGE, SMALL, ChartCase, build_images
from one_node_cluster import PLUGINS
from support import ROOT

sys.path.append(str(ROOT / "Tests/testbed"))
from runs import Remote

TESTBED = ROOT / "cluster/compose/testbed"
WORKER = """
apiVersion: meshnode/v1
kind: Worker
metadata: {name: packers, version: "1"}
spec:
  command: [meshnode, worker, packer.py]
  replicas: {min: 1, max: 1}
"""


class Admission(ChartCase):
    """Without a kubelet: pods are admitted and scheduled, but do not run."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.start_control_plane()

    def add_machine(self, name):
        room = {"cpu": "16", "memory": "64Gi", "pods": "20", "nvidia.com/gpu": "1"}
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
        self.cluster.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": {"allocatable": room}})

    def test_the_pods_of_each_set_of_values_are_admitted(self):
        self.kubectl("create", "serviceaccount", "agents")
        self.cluster.apply(
            {
                "apiVersion": "node.k8s.io/v1",
                "kind": "RuntimeClass",
                "metadata": {"name": "nvidia"},
                "handler": "nvidia",
            }
        )
        # The Prometheus Operator's kind is not installed.
        everything = EVERYTHING | {"serviceMonitor": {}, "separateMachines": True, "userId": 1000680000}
        for values, count in ({}, 3), (everything, 7), ({"openShift": True}, 3), (ARGO["helm"]["valuesObject"], 3):
            self.helm("install", values)
            self.wait(f"{count} pods exist", lambda count=count: len(self.pods()) == count)
            self.remove()
        self.wait("an ordinary pod is refused", lambda: "violates PodSecurity" in self.ordinary_pod().stderr)

    def ordinary_pod(self):
        return self.kubectl("run", "ordinary", "--image=meshnode", "--dry-run=server", check=False)

    def test_separate_machines_keeps_a_pod_pending_until_there_is_one(self):
        def placed(count, waiting):
            pods = self.pods()
            machines = [pod["spec"]["nodeName"] for pod in pods if "nodeName" in pod["spec"]]
            self.assertEqual(len(machines), len(set(machines)), machines)
            refused = sum("anti-affinity" in str(pod["status"]) for pod in pods)
            return (len(machines), refused) == (count, waiting)

        self.addCleanup(self.kubectl, "delete", "nodes,persistentvolumes", "--all", "--wait=false")
        self.cluster.add_volumes(4)
        for name in ("a", "b"):
            self.add_machine(name)
        own = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [APART]}}
        values = {"separateMachines": True, "affinity": own, "gpu": {"replicas": 1}}
        self.helm("install", values)
        self.wait("two of four pods have a machine", lambda: placed(2, waiting=2))
        for name in ("c", "d"):
            self.add_machine(name)
        self.wait("each pod has a machine", lambda: placed(4, waiting=0))
        rules = self.cluster.get("pod/meshnode-0")["spec"]["affinity"]["podAntiAffinity"]
        self.assertIn(APART, rules["requiredDuringSchedulingIgnoredDuringExecution"])


class Running(ChartCase):
    """With a kubelet. Runs go on throughout, through the Service; Tests/testbed/runs.py checks how they end."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        run(ROOT / "scripts/setup", "--testbed")
        require_sandbox(**{f"{PLUGINS}/bridge": "containernetworking-plugins"}, containerd="containerd", nft="nftables")
        images = [build_images(os.environ["MESHNODE"], cls.cluster.directory / "current.tar", "python")]
        images += [build_images(os.environ["MESHNODE_6AEA89E"], cls.cluster.directory / "released.tar", "released")]
        cls.cluster.start_control_plane()
        cls.cluster.start_node(*images)

    def setUp(self):
        super().setUp()
        self.addCleanup(self.kubectl, "delete", "namespace", self.namespace, "--wait=false")
        self.addCleanup(self.show_failure)
        self.passed = False
        self.cluster.add_volumes(6)
        self.token = secrets.token_hex(32)
        join = run(os.environ["MESHNODE"], "token", "--new", "--nodes", "3").stdout
        literals = [f"--from-literal=join-token={join}", f"--from-literal=admin-token={self.token}"]
        self.kubectl("create", "secret", "generic", "meshnode", *literals)
        self.kubectl("create", "configmap", "testbed", f"--from-file={TESTBED}")
        self.deploy("model", ["python3", "model.py"])
        self.kubectl("expose", "deployment/model", "--port=8000")
        self.kubectl("rollout", "status", "deployment/model", "--timeout=10m")
        model = {"OPENAI_BASE_URL": "http://model:8000/v1", "OPENAI_API_KEY": "testbed-placeholder"}
        self.values = {
            "image": IMAGE,
            "resources": SMALL,
            "extraEnv": [{"name": name, "value": value} for name, value in model.items()],
            "definitions": {"clerk.yaml": (TESTBED / "clerk.yaml").read_text()},
        }

    def show_failure(self):
        if not self.passed:
            print(self.kubectl("get", "pods,persistentvolumeclaims,events").stdout[-6000:], file=sys.stderr)
            logs = ["logs", "--selector", "app.kubernetes.io/name=meshnode", "--prefix", "--tail=25"]
            print(self.kubectl(*logs, check=False).stdout, file=sys.stderr)

    def deploy(self, name, command, environment=()):
        container = {
            "name": name,
            "image": "meshnode-test:python",
            "imagePullPolicy": "Never",
            "command": command,
            "workingDir": "/agents",
            "env": list(environment),
            "resources": {"requests": {"cpu": "100m"}},
            "volumeMounts": [{"name": "files", "mountPath": "/agents"}],
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        }
        pod = {
            "containers": [container],
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 5,
            "volumes": [{"name": "files", "configMap": {"name": "testbed"}}],
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        }
        labels = {"app": name}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        self.cluster.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})

    def cli(self, *arguments, pod=0, check=True):
        return self.kubectl("exec", f"meshnode-{pod}", "-c", "meshnode", "--", "meshnode", *arguments, check=check)

    def wait_mesh(self, count):
        def complete():
            pool = self.cluster.get("statefulset/meshnode")
            status = pool["status"]
            if status.get("observedGeneration") != pool["metadata"]["generation"]:
                return False
            if {status.get(name) for name in ("replicas", "readyReplicas", "updatedReplicas")} != {count}:
                return False
            members = json.loads(self.cli("members", "-o", "json", check=False).stdout or "{}").get("members", [])
            alive = sorted(member["name"] for member in members if member["state"] == "alive")
            return alive == [f"meshnode-{n}" for n in range(count)] and self.is_replicated()

        self.wait(f"{count} pods are one replicated mesh", complete)
        restarts = [each["restartCount"] for pod in self.pods() for each in pod["status"]["containerStatuses"]]
        self.assertEqual(restarts, [0] * count)

    def is_replicated(self):
        return self.cli("status", "--replicated", check=False).returncode == 0

    def start_runs(self, *agents):
        def address(service, port):
            return f"{self.cluster.get(f'service/{service}')['spec']['clusterIP']}:{port}"

        self.wait("the agents exist", lambda: all(name in self.cli("agents", check=False).stdout for name in agents))
        runs = Remote(
            [*self.cluster.prefix(), sys.executable],
            address("model", 8000),
            ",".join(agents),
            address("meshnode", 7950),
            env={"MESHNODE_ADMIN_TOKEN": self.token, "PATH": os.environ["PATH"]},
        )
        self.addCleanup(runs.close)
        return runs

    def report(self, what, outcome):
        print(f"{what}: {outcome}", file=sys.stderr, flush=True)

    def test_a_mesh_scales_and_survives_a_lost_volume(self):
        self.helm("install", self.values | {"userId": 1000680000})
        self.wait_mesh(3)
        token = {"secretKeyRef": {"name": "meshnode", "key": "admin-token"}}
        environment = [{"name": "MESHNODE_NODE", "value": "http://meshnode:7950"}]
        environment += [{"name": "MESHNODE_ADMIN_TOKEN", "valueFrom": token}]
        self.deploy("worker", ["meshnode", "worker", "packer.py"], environment)
        runs = self.start_runs("clerk", "packer")

        runs("hold")
        first = {pod["metadata"]["uid"] for pod in self.pods()}
        self.helm("upgrade", {"replicas": 5}, "--reuse-values")
        self.wait_mesh(5)
        self.assertLess(first, {pod["metadata"]["uid"] for pod in self.pods()})
        for last in (4, 3):
            self.cli("drain", pod=last)
            self.helm("upgrade", {"replicas": last}, "--reuse-values")
            self.kubectl("delete", f"persistentvolumeclaim/data-meshnode-{last}", "--timeout=10m")
            self.cli("evict", f"meshnode-{last}")
            self.wait_mesh(last)
        runs("release")
        self.report("from 3 to 5 to 3 pods", runs("settle"))

        runs("hold")
        self.kubectl("delete", "persistentvolumeclaim/data-meshnode-0", "--wait=false")
        self.kubectl("delete", "pod/meshnode-0", "--grace-period=1")
        runs("release")
        self.wait_mesh(3)
        self.assertEqual(len(self.cluster.get("persistentvolumeclaims")["items"]), 3)
        self.report("a lost volume", runs("settle"))
        self.report("in all", runs("finish"))
        self.passed = True

    def test_an_installation_of_6aea89e_is_upgraded(self):
        released = Path(self.enterContext(tempfile.TemporaryDirectory()))
        run("git", "-C", ROOT, "archive", "--output", released / "chart.tar", "6aea89e:cluster/helm/meshnode")
        run("tar", "--extract", "--file", "chart.tar", cwd=released)
        (released / "chart.tar").unlink()
        self.helm("install", self.values | {"image": IMAGE | {"tag": "released"}}, chart=released)
        self.wait_mesh(3)
        runs = self.start_runs("clerk")
        runs("hold")
        self.helm("upgrade", {"image": IMAGE}, "--reuse-values")
        self.wait_mesh(3)
        self.assertEqual({pod["spec"]["containers"][0]["image"] for pod in self.pods()}, {"meshnode-test:python"})
        runs("release")
        self.report("an upgrade", runs("settle"))
        self.report("in all", runs("finish"))

        # New definitions need no restart. This worker is a child of a node.
        before = {pod["metadata"]["uid"] for pod in self.pods()}
        files = {"packer.py": (TESTBED / "packer.py").read_text(), "packers.yaml": WORKER}
        self.helm("upgrade", {"definitions": files}, "--reuse-values")
        self.wait("the worker answers", lambda: "MESH" in self.cli("run", "shout", "mesh", check=False).stdout)
        self.assertEqual({pod["metadata"]["uid"] for pod in self.pods()}, before)

        # The volumes outlive the release. All pods come back at new addresses, and now serve HTTPS.
        recorded = json.loads(self.cli("run", "shout", "kept", "-o", "json").stdout)
        self.remove()
        key, certificate = released / "tls.key", released / "tls.crt"
        subject = ["-subj", "/CN=meshnode", "-addext", "subjectAltName=DNS:meshnode"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", key, "-out", certificate)
        self.kubectl("create", "secret", "tls", "certificate", "--key", key, "--cert", certificate)
        self.helm("install", self.values | {"tls": {"secretName": "certificate"}})
        self.wait_mesh(3)
        fetch = "import urllib.request as r; r.urlopen('https://meshnode:7950/readyz', timeout=30)"
        trusting = [
            "exec",
            "meshnode-0",
            "--",
            "env",
            "SSL_CERT_FILE=/etc/meshnode/tls/tls.crt",
            "python3",
            "-c",
            fetch,
        ]
        self.wait("the Service answers over HTTPS", lambda: self.kubectl(*trusting, check=False).returncode == 0)
        self.assertIn("KEPT", self.cli("runs", "show", recorded["id"]).stdout)
        self.passed = True


if __name__ == "__main__":
    unittest.main()
