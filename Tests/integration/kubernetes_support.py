"""A test case that installs the Helm chart in a real cluster, and the images for it."""

import os
import secrets
import unittest

from chart_support import CHART
from deployment_support import run
from one_node_cluster import Cluster, skip
from support import ROOT

IMAGE = {"repository": "meshnode-test", "tag": "python", "pullPolicy": "Never"}
SMALL = {"requests": {"cpu": "200m", "memory": "128Mi"}}


class ChartCase(unittest.TestCase):
    """Each test has a namespace that enforces the restricted level."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        self.namespace = f"test-{secrets.token_hex(3)}"
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        metadata = {"name": self.namespace, "labels": labels}
        self.cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        self.cluster.kubectl("config", "set-context", "--current", "--namespace", self.namespace)
        self.kubectl, self.wait = self.cluster.kubectl, self.cluster.wait

    def helm(self, verb, values, *flags, chart=CHART):
        file = self.cluster.write("values.json", values)
        result = self.cluster.run("helm", verb, "meshnode", chart, "--values", file, *flags)
        self.assertNotIn("Warning", result.stderr)

    def pods(self):
        return self.cluster.get("pods", "--selector", "app.kubernetes.io/name=meshnode")["items"]

    def remove(self):
        self.cluster.run("helm", "uninstall", "meshnode")
        self.wait("the pods are gone", lambda: not self.pods())


def build_images(binary, archive, tag):
    result = run(ROOT / "Tests/testbed/images", os.path.realpath(binary), archive, tag, check=False)
    if result.returncode == 77:
        skip(result.stderr)
    if result.returncode:
        raise AssertionError(result.stderr)
    return archive
