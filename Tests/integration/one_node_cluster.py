"""Kubernetes on one machine, without a registry, in namespaces that end with the test.

The cluster has its own processes, mounts and network, and no route out of it. Its cgroups lie below the test's own.
"""

import errno
import json
import os
import secrets
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import real_model
from deployment_support import run
from meshlocal import wait_until

VERSION = "1.34.3"
PACKAGES = [f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}", "kubernetes-helm=4.2.0"]
PACKAGES += ["etcd=3.4.16", "coredns=1.8.4"]
DEADLINE_SECONDS = 600
ADDRESS, PODS, SERVICES = "10.244.0.1", "10.244.0.0/24", "10.96.0.0/24"
PLUGINS = "/usr/lib/cni"

# Process 1 of the cluster. It ends when its standard input closes, and the kernel then ends all the others.
INIT = f"""
mount -t tmpfs tmpfs /run
mkdir lib log
mount --bind lib /var/lib
mount --bind log /var/log
hostname machine
ip link set lo up
ip link add pods type bridge
ip address add {ADDRESS}/24 dev pods
ip link set pods up
ip route add {SERVICES} dev pods
echo ready
cat
exit
"""

# The kubelet would change these settings for the whole machine. It gets private files instead.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}

CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "meshnode-test:pause"
disable_apparmor = true
# Lowering a process's OOM score needs CAP_SYS_RESOURCE, which a test does not ask for.
restrict_oom_score_adj = true
cni = {{bin_dir = "{plugins}", conf_dir = "{directory}/cni"}}
"""


def skip(reason):
    raise unittest.SkipTest(f"NOT TESTED HERE: {reason}")


def programs():
    """The directory with Kubernetes, Helm, etcd and CoreDNS."""
    client = next(filter(None, map(shutil.which, ["micromamba", "mamba", "conda"])), None)
    if client is None:
        skip("Kubernetes is installed with micromamba, which is missing")

    def install(directory, _):
        flags = ["--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
        real_model.run(client, "create", *flags, "--prefix", directory, *PACKAGES)

    return real_model.cached(f"kubernetes-{VERSION}", install) / "bin"


def own_cgroups():
    """For each mounted hierarchy: its mount point, its type, its options, and this process's directory in it."""
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    for line in Path("/proc/mounts").read_text().splitlines():
        _, point, kind, options, *_ = line.split()
        for names, path in paths.items():
            if kind == ("cgroup" if names else "cgroup2") and set(names.split(",")) - {""} <= set(options.split(",")):
                yield point, kind, names, Path(point + path)


class Cluster:
    def __init__(self):
        if os.geteuid() != 0:
            skip("a cluster needs root")
        if (probe := run("unshare", "--net", "--mount", "--pid", "--cgroup", "--fork", "true", check=False)).returncode:
            skip(f"no namespaces can be made: {probe.stderr}")
        self.bin = programs()
        self.directory = Path(tempfile.mkdtemp(prefix="meshnode-cluster-"))
        self.kubeconfig = self.directory / "kubeconfig"
        self.environment = {
            "PATH": f"{self.bin}:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOME": str(self.directory),
            "KUBECONFIG": str(self.kubeconfig),
        }
        self.daemons, self.cgroups, self.init = {}, [], None

    def close(self):
        if self.init:
            self.init.communicate(timeout=DEADLINE_SECONDS)
        for daemon in self.daemons.values():
            daemon.wait(DEADLINE_SECONDS)
        for group in self.cgroups:
            for directory, _, _ in os.walk(group, topdown=False):
                os.rmdir(directory)
        shutil.rmtree(self.directory)

    # Running programs in it

    def prefix(self):
        return ["nsenter", "--target", str(self.pid), "--net", "--mount", "--pid", "--uts", f"--wd={self.directory}"]

    def run(self, *command, **options):
        return run(*self.prefix(), *command, env=self.environment, **options)

    def kubectl(self, *arguments, **options):
        return self.run("kubectl", *arguments, **options)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output", "json").stdout)

    def apply(self, *objects):
        self.kubectl("apply", "--filename", "-", input="\n".join(map(json.dumps, objects)))

    def write(self, name, content):
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def spawn(self, *command, prefix=()):
        with open(self.directory / f"{command[0]}.log", "w") as log:
            self.daemons[command[0]] = subprocess.Popen(
                [*self.prefix(), *prefix, *map(str, command)],
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait(self, what, condition):
        def holds():
            for name, daemon in self.daemons.items():
                if daemon.poll() is not None:
                    raise AssertionError(f"{name} has exited:\n{(self.directory / f'{name}.log').read_text()[-3000:]}")
            return condition()

        return wait_until(what, holds, DEADLINE_SECONDS, poll=2)

    # Starting it

    def start_control_plane(self):
        flags = ["--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.init = subprocess.Popen(
            ["unshare", *flags, "bash", "-euc", INIT],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        if self.init.stdout.readline() != "ready\n":
            raise AssertionError("the cluster's mounts and bridge cannot be made; the lines above say why")
        self.pid = int(run("pgrep", "--parent", self.init.pid).stdout)

        token, key, certificate = secrets.token_hex(16), self.directory / "api.key", self.directory / "api.crt"
        subject = ["-subj", "/CN=kubernetes", "-addext", f"subjectAltName=IP:{ADDRESS}"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", key, "-out", certificate)
        server = {"server": f"https://{ADDRESS}:6443", "certificate-authority": str(certificate)}
        configuration = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.write("kubeconfig", configuration).chmod(0o600)
        self.spawn("etcd", "--data-dir=/run/etcd")
        self.spawn(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={ADDRESS}",
            f"--service-cluster-ip-range={SERVICES}",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--service-account-issuer={server['server']}",
            "--token-auth-file=" + str(self.write("tokens", f"{token},admin,admin,system:masters\n")),
            "--authorization-mode=RBAC",
            "--kubelet-preferred-address-types=InternalIP",
            # With the node controller off as well, a Node object without a kubelet can be given pods.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        self.wait("the API server is ready", lambda: not self.kubectl("get", "--raw=/readyz", check=False).returncode)
        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self.spawn("kube-scheduler", *common)
        self.spawn(
            "kube-controller-manager",
            *common,
            "--controllers=*,-node-lifecycle-controller",
            f"--flex-volume-plugin-dir={self.directory}/flex",
        )

    def confine(self):
        """A command prefix under which a program sees cgroups of the cluster's own as the root."""
        script = "mount -t sysfs sysfs /sys\nmount -t tmpfs tmpfs /sys/fs/cgroup\n"
        for point, kind, names, own in own_cgroups():
            if kind == "cgroup2" and point == "/sys/fs/cgroup":
                skip("on cgroup v2, a cgroup with processes cannot hand its controllers to a kubelet below it")
            group = own / self.directory.name
            try:
                group.mkdir()
            except OSError as error:
                if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS):
                    raise
                skip(f"there is no right to make a cgroup: {error}")
            self.cgroups.append(group)
            if "cpuset" in names.split(","):
                for name in ("cpuset.cpus", "cpuset.mems"):
                    (group / name).write_text((own / name).read_text())
            if "cpu" in names.split(","):
                # By default, all pods together would get the CPU time of one process.
                (group / "cpu.shares").write_text("5120")
            options = f"none,{names}" if names.startswith("name=") else names or "rw"
            script += f"mkdir {point}\nmount -t {kind} -o {options} cgroup {point}\n"
        for name, value in KERNEL_SETTINGS.items():
            script += f"mount --bind {self.write('settings/' + Path(name).name, str(value))} /proc/sys/{name}\n"
        script += "mount --make-rshared /\necho $$ >pid\nmv pid confined\nexec sleep infinity\n"
        join = "".join(f"echo 0 >{group}/cgroup.procs\n" for group in self.cgroups)
        self.spawn("sh", "-euc", join + 'exec unshare --cgroup sh -euc "$0"', script)
        self.wait("the cgroups are mounted", (self.directory / "confined").exists)
        holder = (self.directory / "confined").read_text().strip()
        join = "".join(f"echo 0 >{point}/cgroup.procs\n" for point, *_ in own_cgroups())
        return ["sh", "-euc", join + 'exec "$@"', "sh", "nsenter", "--target", holder, "--cgroup"]

    def start_node(self, *archives):
        """Starts a kubelet with the images of these archives, and the cluster's DNS and Services."""
        confined = self.confine()
        ipam = {"type": "host-local", "subnet": PODS, "gateway": ADDRESS, "routes": [{"dst": SERVICES}]}
        bridge = {"type": "bridge", "bridge": "pods", "isGateway": True, "hairpinMode": True, "ipam": ipam}
        self.write("cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})
        settings = self.write("containerd.toml", CONTAINERD.format(plugins=PLUGINS, directory=self.directory))
        self.spawn("containerd", "--config", settings, prefix=confined)
        self.wait("containerd answers", lambda: not self.run("ctr", "version", check=False).returncode)
        for archive in archives:
            self.run("ctr", "--namespace", "k8s.io", "images", "import", archive)
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "clusterDNS": [ADDRESS],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "failSwapOn": False,
            "protectKernelDefaults": True,
            "makeIPTablesUtilChains": False,
            "oomScoreAdj": 0,
            "evictionHard": {"memory.available": "100Mi"},
            "imageGCHighThresholdPercent": 100,
            "syncFrequency": "10s",
            "volumePluginDir": f"{self.directory}/flex",
        }
        flags = [f"--kubeconfig={self.kubeconfig}", f"--config={self.write('kubelet.json', kubelet)}"]
        self.spawn("kubelet", *flags, f"--node-ip={ADDRESS}", prefix=confined)
        self.spawn(
            "kube-proxy",
            f"--kubeconfig={self.kubeconfig}",
            "--proxy-mode=nftables",
            "--masquerade-all",
            "--oom-score-adj=0",
            # Zero leaves the machine's connection tracking as it is.
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
        )
        zone = f".:53 {{\n kubernetes cluster.local {{\n  kubeconfig {self.kubeconfig} test\n }}\n}}\n"
        self.spawn("coredns", "-conf", self.write("Corefile", zone))
        ready = ["wait", "node/machine", "--for=condition=Ready", "--timeout=0"]
        self.wait("the node is ready", lambda: not self.kubectl(*ready, check=False).returncode)

    def add_volumes(self, count):
        """Empty directories as volumes of the default storage class."""
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        storage = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass"}
        storage |= {
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
        }
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        volumes = []
        for _ in range(count):
            path = self.directory / f"volume-{secrets.token_hex(4)}"
            path.mkdir()
            spec = {
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "local",
                "local": {"path": str(path)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
            }
            volumes.append(
                {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec}
            )
        self.apply(storage, *volumes)
