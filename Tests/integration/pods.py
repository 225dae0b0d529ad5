"""Runs the pods of a rendered StatefulSet without Kubernetes.

A container gets what the manifest says: command, environment, user, volumes and a read-only root, with the command as
process 1. This machine's /usr and MESHNODE stand in for the image, and a hosts file for the headless Service.
"""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from deployment_support import run
from meshlocal import PATIENCE, Failure, Node, wait_until

FETCH = """
import ssl, sys, urllib.request
url, token, body = sys.argv[1:]
headers = {"Authorization": "Bearer " + token, "Content-Type": "application/json"} if token else {}
request = urllib.request.Request(url, body.encode() or None, headers)
# Like the kubelet, it uses no proxy and accepts any certificate.
handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
print(urllib.request.build_opener(*handlers).open(request, timeout=60).read().decode())
"""


def image_mounts():
    binary = os.path.realpath(os.environ["MESHNODE"])
    libraries = {os.path.dirname(path) for path in re.findall(r"=> (/\S+)", run("ldd", binary).stdout)}
    mounts = []
    for path in ["/usr", "/bin", "/lib", "/lib64", "/sys", *sorted(libraries)]:
        # Parents that bwrap creates by itself are closed to other users.
        mounts += ["--dir", os.path.dirname(path), "--ro-bind-try", path, path]
    return [*mounts, "--ro-bind", binary, "/image/meshnode"]


class Cluster:
    """The objects of one release, and what Kubernetes keeps for its pods."""

    def __init__(self, directory, manifests, secrets):
        self.directory, self.manifests, self.secrets = directory, manifests, secrets
        sets = [manifest for manifest in manifests if manifest["kind"] == "StatefulSet"]
        self.sets = {each["spec"]["selector"]["matchLabels"]["app.kubernetes.io/component"]: each for each in sets}
        self.service = self.find("Service", self.sets["main"]["spec"]["serviceName"])
        self.pods = {}
        (directory / "hosts").touch()
        (directory / "nsswitch.conf").write_text("hosts: files\n")

    def find(self, kind, name=None):
        (found,) = (m for m in self.manifests if m["kind"] == kind and name in (None, m["metadata"]["name"]))
        return found

    def create(self, ordinal, host, pool="main"):
        pod = self.pods[pool, ordinal] = Pod(self, self.sets[pool], ordinal, host)
        domain = "{name}.{namespace}.svc".format(**self.service["metadata"])
        (self.directory / "hosts").write_text(
            "".join(f"{p.host.address} {p.name}.{domain}\n" for p in self.pods.values())
        )
        pod.start()
        return pod

    def close(self):
        for pod in self.pods.values():
            pod.delete(signal.SIGKILL)


class Pod:
    # It needs only `data`.
    request = Node.request

    def __init__(self, cluster, pool, ordinal, host):
        self.cluster, self.host, self.process = cluster, host, None
        self.name = f"{pool['metadata']['name']}-{ordinal}"
        self.spec = pool["spec"]["template"]["spec"]
        (self.container,) = self.spec["containers"]
        self.security = self.spec["securityContext"]
        self.log = cluster.directory / f"{self.name}.log"
        (claim,) = pool["spec"]["volumeClaimTemplates"]
        self.claim = self.fill(cluster.directory / f"{self.name}-claim", {})
        self.volumes = {volume["name"]: self.volume(volume) for volume in self.spec["volumes"]}
        self.volumes[claim["metadata"]["name"]] = self.claim
        self.data = self.claim / Path(self.environment(self.container)["MESHNODE_DATA"]).relative_to("/data")

    def fill(self, directory, files, mode=0o644):
        """A volume that belongs to root and the pod's fsGroup."""
        directory.mkdir(exist_ok=True)
        os.chown(directory, 0, self.security["fsGroup"])
        directory.chmod(0o2775)
        for name, text in files.items():
            (directory / name).write_text(text)
            (directory / name).chmod(mode)
        return directory

    def volume(self, volume):
        directory = self.cluster.directory / f"{self.name}-{volume['name']}"
        shutil.rmtree(directory, ignore_errors=True)
        if secret := volume.get("secret"):
            values = self.cluster.secrets[secret["secretName"]]
            return self.fill(directory, {i["path"]: values[i["key"]] for i in secret["items"]}, secret["defaultMode"])
        if "configMap" in volume:
            return self.fill(directory, self.cluster.find("ConfigMap", volume["configMap"]["name"])["data"])
        return self.fill(directory, {})

    def environment(self, container):
        fields = {
            "metadata.name": self.name,
            "status.podIP": self.host.address,
            "metadata.labels['topology.kubernetes.io/zone']": "",
        }
        variables = {}
        for entry in container.get("env", []):
            value = entry["value"] if "value" in entry else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            for name, earlier in variables.items():
                value = value.replace(f"$({name})", earlier)
            variables[entry["name"]] = value
        return variables

    def sandbox(self, container, *options):
        command = [
            *self.host.prefix,
            "bwrap",
            *options,
            "--unshare-pid",
            "--as-pid-1",
            "--cap-add",
            "ALL",
            "--clearenv",
        ]
        command += ["--dev", "/dev", "--proc", "/proc", "--dir", "/etc/meshnode", "--dir", "/image", *image_mounts()]
        for name in ("hosts", "nsswitch.conf"):
            command += ["--ro-bind", self.cluster.directory / name, f"/etc/{name}"]
        for mount in container["volumeMounts"]:
            command += [
                "--ro-bind" if mount.get("readOnly") else "--bind",
                self.volumes[mount["name"]],
                mount["mountPath"],
            ]
        for name, value in {"PATH": "/image:/usr/bin", **self.environment(container)}.items():
            command += ["--setenv", name, value]
        command += ["--remount-ro", "/", "--chdir", container.get("workingDir", "/")]
        user, group = self.security["runAsUser"], self.security["runAsGroup"]
        command += [
            "setpriv",
            "--reuid",
            user,
            "--regid",
            group,
            "--groups",
            self.security["fsGroup"],
            "--no-new-privs",
        ]
        return [str(part) for part in command]

    def start(self):
        for container in self.spec["initContainers"]:
            run(*self.sandbox(container), *container["command"])
        reading, writing = os.pipe()
        command = [*self.sandbox(self.container, "--info-fd", writing), *self.container["command"]]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                command + self.container["args"], stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[writing]
            )
        os.close(writing)
        with open(reading) as info:
            self.pid = json.load(info)["child-pid"]

    def delete(self, number=signal.SIGTERM):
        """The exit status of process 1, which must come within the grace period."""
        if self.process is not None and self.process.poll() is None:
            os.kill(self.pid, number)
            return self.process.wait(self.spec["terminationGracePeriodSeconds"])
        return None

    def execute(self, *command, **options):
        return run(*self.sandbox(self.container), *command, **options)

    def fetch(self, port, path, token="", body="", scheme="http", check=True):
        """A request to a named port at the pod's address."""
        (number,) = (entry["containerPort"] for entry in self.container["ports"] if entry["name"] == port)
        url = f"{scheme}://{self.host.address}:{number}{path}"
        return run(*self.host.prefix, "python3", "-c", FETCH, url, token, body, check=check)

    def passes(self, name):
        if self.process.poll() is not None:
            raise AssertionError(f"{self.name} exited with {self.process.returncode}:\n{self.log.read_text()[-3000:]}")
        probe = self.container[name]
        if "exec" in probe:
            return self.execute(*probe["exec"]["command"], check=False).returncode == 0
        get = probe["httpGet"]
        return self.fetch(get["port"], get["path"], scheme=get["scheme"].lower(), check=False).returncode == 0

    def wait_ready(self):
        for name in ("startupProbe", "readinessProbe", "livenessProbe"):
            try:
                wait_until(f"{self.name} passes its {name}", lambda name=name: self.passes(name), PATIENCE, poll=1)
            except Failure as failure:
                raise Failure(f"{failure}\n{self.log.read_text()[-3000:]}") from None
