"""Renders the Helm chart."""

import json
import tempfile

import yaml

from deployment_support import conda_program, run
from support import ROOT

CHART = ROOT / "cluster/helm/meshnode"
ARGO = yaml.safe_load((ROOT / "cluster/argocd/application.yaml").read_text())["spec"]["source"]
APART = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "database"}}}
EVERYTHING = {
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [APART]}},
    "replicas": 5,
    "imagePullSecrets": [{"name": "registry"}],
    "storage": {"className": "fast"},
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "gpu": {"replicas": 2, "noReplicas": True, "image": "engine:1", "runtimeClassName": "nvidia"},
    "zoneSpread": "DoNotSchedule",
    "definitionsConfigMap": "mine",
    "service": {"type": "LoadBalancer", "port": 80, "annotations": {"a": "b"}},
    "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
    "tls": {"secretName": "certificate"},
    "extraArgs": ["--memory", "256MiB"],
    "extraEnv": [{"name": "MESHNODE_LOG_FORMAT", "value": "json"}],
    "extraEnvFrom": [{"secretRef": {"name": "model-keys"}}],
    "extraVolumes": [{"name": "models", "persistentVolumeClaim": {"claimName": "models"}}],
    "extraVolumeMounts": [{"name": "models", "mountPath": "/models"}],
    "podAnnotations": {"a": "b"},
    "serviceAccountName": "agents",
    "seccompProfile": {"type": "Localhost", "localhostProfile": "sandbox.json"},
    "appArmorProfile": {"type": "Localhost", "localhostProfile": "sandbox"},
    # A job would add a pod to those that a test counts.
    "backup": {
        "enabled": True,
        "image": "backup:1",
        "bucket": "b",
        "serviceAccountName": "s3",
        "schedule": "0 0 29 2 *",
    },
}


def helm(*arguments, values, check=True):
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(values, file)
        file.flush()
        program = conda_program("kubernetes-helm", "4.2.0", "helm")
        return run(program, *arguments, CHART, "--namespace", "agents", "--values", file.name, check=check)


def render(values, release="shop"):
    return [manifest for manifest in yaml.safe_load_all(helm("template", release, values=values).stdout) if manifest]
