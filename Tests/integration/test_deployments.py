"""The Helm chart, the Argo CD example and the compose files, as far as they go without a cluster or an engine."""

import json
import os
import secrets
import shutil
import signal
import socket
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import yaml

import namespaces
from chart_support import ARGO, CHART, EVERYTHING, helm, render
from deployment_support import conda_program, require_sandbox, run
from pods import Cluster
from real_model import python_with
from support import ROOT, NodeCase, wait_until
from upgrade_load import Writer

COMPOSE = ROOT / "cluster/compose"
GREETER = """
apiVersion: meshnode/v1
kind: Flow
metadata: {name: greet}
spec: {flow: [{map: "hello {{ input }}"}]}
"""


class Chart(unittest.TestCase):
    def validate(self, manifests, version):
        program = python_with("kubernetes-validate", "kubernetes-validate==1.37.0").with_name("kubernetes-validate")
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            yaml.safe_dump_all(manifests, file)
            file.flush()
            return run(program, "--strict", "--kubernetes-version", version, file.name, check=False)

    def test_it_lints_and_fits_the_schemas_of_kubernetes(self):
        self.assertEqual(ROOT / ARGO["path"], CHART)
        manifests = []
        for values in ({}, EVERYTHING, {"sandbox": {"enabled": True, "proc": True}}, ARGO["helm"]["valuesObject"]):
            helm("lint", "--strict", values=values)
            # The Prometheus Operator's kind is not among the schemas.
            manifests += [manifest for manifest in render(values) if manifest["kind"] != "ServiceMonitor"]
        result = self.validate(manifests, "1.36")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertEqual(result.stdout.count("passed for resource"), len(manifests), result.stdout)

        misspelt = next(manifest for manifest in manifests if manifest["kind"] == "StatefulSet")
        misspelt["spec"]["replica"] = 3
        self.assertNotEqual(self.validate([misspelt], "1.36").returncode, 0)

    def test_selectors_and_names_fit_together(self):
        manifests = render(EVERYTHING | {"gpu": {"replicas": 2}}, release="x" * 53)
        by_kind = {kind: [m for m in manifests if m["kind"] == kind] for kind in {m["kind"] for m in manifests}}
        (budget,), (monitor,) = by_kind["PodDisruptionBudget"], by_kind["ServiceMonitor"]
        selectors = [budget["spec"]["selector"]["matchLabels"], *(s["spec"]["selector"] for s in by_kind["Service"])]
        self.assertEqual(sorted(pool["spec"]["replicas"] for pool in by_kind["StatefulSet"]), [2, 5])
        for pool in by_kind["StatefulSet"]:
            # The controller appends 11 characters, and uses the result as a label.
            self.assertLessEqual(len(pool["metadata"]["name"]), 52)
            for selector in [*selectors, pool["spec"]["selector"]["matchLabels"]]:
                self.assertLessEqual(selector.items(), pool["spec"]["template"]["metadata"]["labels"].items())
        (job,) = by_kind["CronJob"]
        self.assertLessEqual(len(job["metadata"]["name"]), 52)
        labels = job["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["labels"]
        self.assertEqual([selector for selector in selectors if selector.items() <= labels.items()], [])
        wanted = monitor["spec"]["selector"]["matchLabels"].items()
        (scraped,) = (service for service in by_kind["Service"] if wanted <= service["metadata"]["labels"].items())
        self.assertIn(monitor["spec"]["endpoints"][0]["port"], [port["name"] for port in scraped["spec"]["ports"]])
        self.assertEqual((scraped["spec"]["clusterIP"], scraped["spec"]["publishNotReadyAddresses"]), ("None", True))

    def test_a_gpu_pool_without_replicas_counts_for_neither_the_bootstrap_nor_the_budget(self):
        # Only `install` prints the notes. Its cluster is a port that refuses every connection.
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        cluster = ["--kubeconfig", os.devnull, "--kube-apiserver", f"http://127.0.0.1:{closed.getsockname()[1]}"]
        for is_lent, counted, nodes in (False, {"main", "gpu"}, 5), (True, {"main"}, 3):
            values = {"gpu": {"replicas": 2, "noReplicas": is_lent}}
            manifests = render(values)
            (budget,) = (m["spec"]["selector"]["matchLabels"] for m in manifests if m["kind"] == "PodDisruptionBudget")
            for pod in (m["spec"]["template"] for m in manifests if m["kind"] == "StatefulSet"):
                labels, variables = pod["metadata"]["labels"], pod["spec"]["containers"][0]["env"]
                counts = labels["app.kubernetes.io/component"] in counted
                self.assertEqual(budget.items() <= labels.items(), counts)
                self.assertEqual({"name": "MESHNODE_NO_REPLICAS", "value": "true"} not in variables, counts)
            notes = helm("install", "--dry-run=client", *cluster, "shop", values=values).stdout
            self.assertIn(f"--nodes {nodes})", notes)

    def pod(self, values, *flags):
        manifests = yaml.safe_load_all(helm("template", "shop", *flags, values=values).stdout)
        (pool,) = (manifest for manifest in manifests if manifest and manifest["kind"] == "StatefulSet")
        return pool["spec"]["template"]["spec"]

    def test_pods_are_spread_over_machines(self):
        for values, rule in [({}, "ScheduleAnyway"), ({"hostSpread": "DoNotSchedule"}, "DoNotSchedule")]:
            rules = {each["topologyKey"]: each for each in self.pod(values)["topologySpreadConstraints"]}
            self.assertEqual(rules["kubernetes.io/hostname"]["whenUnsatisfiable"], rule)
        self.assertEqual(self.pod({"affinity": EVERYTHING["affinity"]})["affinity"], EVERYTHING["affinity"])

    def test_openshift_chooses_the_user(self):
        ids = {"runAsUser", "runAsGroup", "fsGroup"}
        self.assertLessEqual(ids, set(self.pod({})["securityContext"]))
        kept = self.pod({"openShift": False}, "--api-versions", "security.openshift.io/v1")
        self.assertLessEqual(ids, set(kept["securityContext"]))
        for pod in self.pod({"openShift": True}), self.pod({}, "--api-versions", "security.openshift.io/v1"):
            self.assertEqual(ids & set(pod["securityContext"]), set())
            self.assertIn({"name": "USER", "value": "meshnode"}, pod["containers"][0]["env"])

    def test_the_sandbox_lifts_only_the_default_profiles(self):
        def profiles(values):
            context = self.pod(values)["securityContext"]
            return {name: context.get(name) for name in ("seccompProfile", "appArmorProfile")}

        on = {"sandbox": {"enabled": True}}
        self.assertEqual(profiles({}), {"seccompProfile": {"type": "RuntimeDefault"}, "appArmorProfile": None})
        self.assertEqual(list(profiles(on).values()), [{"type": "Unconfined"}] * 2)
        own = {name: EVERYTHING[name] for name in ("seccompProfile", "appArmorProfile")}
        self.assertEqual(profiles(on | own), own)
        for proc, wanted in (False, (None, None)), (True, (False, "Unmasked")):
            pod = self.pod({"sandbox": {"enabled": True, "proc": proc}})
            self.assertEqual((pod.get("hostUsers"), pod["containers"][0]["securityContext"].get("procMount")), wanted)

    def test_bad_values_are_named(self):
        for values, named in [
            ({"replicas": 2}, "replicas"),
            ({"gpu": {"replica": 1}}, "replica"),
            ({"secretName": ""}, "secretName"),
            ({"sandbox": {"proc": True}}, "sandbox.enabled"),
            ({"backup": {"enabled": True, "image": "meshnode:backup"}}, "backup.bucket"),
            ({"backup": {"enabled": True, "bucket": "backups"}}, "backup.image"),
            ({"definitions": {"a/b.yaml": ""}}, "a/b.yaml"),
            ({"definitions": {"a.yaml": ""}, "definitionsConfigMap": "mine"}, "not both"),
        ]:
            result = helm("template", "shop", values=values, check=False)
            self.assertNotEqual(result.returncode, 0, values)
            self.assertIn(named, result.stderr)


class Pods(unittest.TestCase):
    def setUp(self):
        require_sandbox()
        if reason := namespaces.unavailable():
            self.skipTest(f"NOT TESTED HERE: {reason}")
        self.wire = namespaces.Wire(6)
        self.addCleanup(self.wire.close)
        self.token = secrets.token_hex(32)
        join_token = run(os.environ["MESHNODE"], "token", "--new", "--nodes", "3").stdout
        self.secrets = {"meshnode": {"join-token": join_token, "admin-token": self.token}}
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        self.writers = []

    def install(self, values):
        self.cluster = Cluster(self.directory, render(values), self.secrets)
        self.addCleanup(self.cluster.close)
        self.addCleanup(self.stop_load)

    def stop_load(self):
        for writer in self.writers:
            writer.stopped.set()
        for writer in self.writers:
            writer.join()

    def wait_for_progress(self):
        goals = [writer.count + 5 for writer in self.writers]

        def reached():
            self.assertEqual([writer.error for writer in self.writers if writer.error], [])
            return all(writer.count >= goal for writer, goal in zip(self.writers, goals, strict=True))

        wait_until("every writer goes on", reached)

    def check_service(self, pod):
        """What a client of the Service and Prometheus would do, with the token of the Secret."""
        ask = ("http", "/v1/agents/greet/run", self.token, '{"input": "mesh"}')
        answer = wait_until(f"{pod.name} runs the agent", lambda: pod.fetch(*ask, check=False).stdout, poll=0.5)
        self.assertEqual(json.loads(answer)["output"], "hello mesh")
        self.assertIn("meshnode_", pod.fetch("http", "/metrics", self.token).stdout)
        self.assertIn("401", pod.fetch("http", "/v1/agents", check=False).stderr)

    def test_a_pod_serves_https_with_the_certificate_of_a_secret(self):
        certificate, key = self.directory / "tls.crt", self.directory / "tls.key"
        subject = ["-subj", "/CN=shop-meshnode.agents.svc", "-out", certificate, "-keyout", key]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject)
        self.secrets["certificate"] = {file.name: file.read_text() for file in (certificate, key)}
        self.install({"tls": {"secretName": "certificate"}})
        pod = self.cluster.create(0, self.wire.hosts[0])
        wait_until("the pod is alive", lambda: pod.passes("livenessProbe"), poll=0.5)
        self.assertIn("meshnode_", pod.fetch("http", "/metrics", self.token, scheme="https").stdout)
        self.assertNotEqual(pod.fetch("http", "/healthz", check=False).returncode, 0)
        # It has not met the others.
        self.assertFalse(pod.passes("readinessProbe"))

    def test_a_gpu_pod_without_replicas_becomes_ready_and_is_not_missed(self):
        few = [{"name": "MESHLOCAL_PARTITIONS", "value": "8"}]
        self.install({"gpu": {"replicas": 1, "noReplicas": True}, "definitions": {"a.yaml": GREETER}, "extraEnv": few})
        lent = self.cluster.create(0, self.wire.hosts[3], pool="gpu")
        pods = [self.cluster.create(ordinal, self.wire.hosts[ordinal]) for ordinal in range(3)]
        for pod in *pods, lent:
            pod.wait_ready()
        self.check_service(lent)

        def roles():
            return {each["name"]: each["replicas"] for each in pods[0].request("GET", "/v1/status").json["members"]}

        wait_until("the roles are known", lambda: roles() == {pod.name: "held" for pod in pods} | {lent.name: "none"})
        lent.delete(signal.SIGKILL)
        self.assertEqual(pods[2].delete(), 0)
        self.check_service(pods[0])

    def test_three_pods_are_replaced_one_at_a_time_under_load(self):
        self.install({"definitions": {"greet.yaml": GREETER}})
        addresses = iter(self.wire.hosts)
        pods = [self.cluster.create(ordinal, next(addresses)) for ordinal in range(3)]
        for pod in pods:
            pod.wait_ready()
        self.check_service(pods[0])
        for number, verb in enumerate(["call", "call", "send"]):
            self.writers.append(Writer(list(pods), verb, f"/meshnode/counter/{number}", '{"add":1}', '{"add":0}'))
            self.writers[-1].start()
        self.wait_for_progress()

        # Two pods are updated, and the last is lost with its volume. Each comes back at a new address.
        for ordinal in (2, 1, 0):
            if ordinal > 0:
                self.assertEqual(pods[ordinal].delete(), 0)
            else:
                pods[ordinal].delete(signal.SIGKILL)
                shutil.rmtree(pods[ordinal].claim)
            self.wait_for_progress()
            pods[ordinal] = self.cluster.create(ordinal, next(addresses))
            pods[ordinal].wait_ready()
            self.check_service(pods[ordinal])

        self.stop_load()
        for writer in self.writers:
            self.assertIsNone(writer.error)
            self.assertEqual(writer.total(), writer.count, writer.actor)
        members = json.loads(pods[0].execute("meshnode", "members", "-o", "json").stdout)["members"]
        alive = {member["name"]: member["address"] for member in members if member["state"] == "alive"}
        self.assertEqual(alive, {pod.name: f"{pod.host.address}:7946" for pod in pods})
        wait_until("the mesh is replicated", lambda: pods[0].request("GET", "/readyz?replicated=true").status == 200)


class Compose(NodeCase):
    def services(self, *files):
        program = conda_program("docker-compose", "5.5.1", "docker-compose")
        arguments = [part for file in files for part in ("--file", COMPOSE / file)]
        environment = {**os.environ, "MESHNODE_GPU_IMAGE": "engine"}
        return json.loads(run(program, *arguments, "config", "--format", "json", env=environment).stdout)["services"]

    def mounted(self, service, path):
        (source,) = (volume["source"] for volume in service["volumes"] if volume["target"] == path)
        return Path(source)

    def test_the_testbeds_agent_answers_through_its_worker(self):
        services = self.services("docker-compose.yaml")
        node, worker = services["node1"], services["worker"]
        self.cli("apply", "-f", self.mounted(node, node["environment"]["MESHNODE_DEFINITIONS"]))
        verb, file = worker["command"]
        self.enterContext(mock.patch.dict(os.environ, MESHNODE_PYTHON=sys.executable))
        self.mesh.spawn(verb, self.mounted(worker, worker["working_dir"]) / file, node=self.node)
        wait_until("the worker attaches", lambda: "shout" in self.cli("workers"), poll=0.2)
        self.assertIn("GO MESH", self.cli("run", "cheer", "mesh"))

    def test_the_gpu_node_has_a_model_and_an_agent(self):
        node = self.services("docker-compose.yaml", "gpu.yaml")["gpu1"]
        output = self.cli("apply", "--dry-run", "-f", self.mounted(node, node["environment"]["MESHNODE_DEFINITIONS"]))
        self.assertIn("small", output)
        self.assertIn("assistant", output)

    def test_the_single_node_has_valid_settings_and_its_workers_file(self):
        services = self.services("single/docker-compose.yaml")
        node, worker = services["node"], services["worker"]
        self.assertIn("/agents", self.cli("config", *node["command"][1:]))
        self.assertTrue((self.mounted(worker, worker["working_dir"]) / worker["command"][1]).is_file())

    def test_the_single_node_keeps_its_restrictions_with_the_sandbox(self):
        services = self.services("single/docker-compose.yaml", "single/sandbox.yaml")
        lifted = [f"{name}=unconfined" for name in ("seccomp", "apparmor", "systempaths")]
        self.assertCountEqual(services["node"]["security_opt"], ["no-new-privileges:true", *lifted])
        self.assertEqual(services["node"]["cap_drop"], ["ALL"])
        self.assertEqual(services["worker"]["security_opt"], ["no-new-privileges:true"])

    def test_the_argo_cd_example_has_valid_definitions(self):
        for name, text in ARGO["helm"]["valuesObject"]["definitions"].items():
            file = self.save(f"argo/{name}", text)
        self.assertIn("shout", self.cli("apply", "--dry-run", "-f", file.parent))


if __name__ == "__main__":
    unittest.main()
