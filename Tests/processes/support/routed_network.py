"""Routed networks in namespaces: hosts, home routers, containers and slow links.

`namespaces.Wire` is one switch, on which every host reaches every other. Here each host has a subnet of its own.
A namespace has no name and belongs to a process, so it ends with the test and never touches the machine's network.
"""

import contextlib
import ipaddress
import itertools
import shutil
import subprocess
import sys

from namespaces import run
from support import ROOT

PORT = 7946
CONTAINER_ADDRESS = "172.17.0.2"


def unavailable() -> str | None:
    """The tool or the right that is missing. Any other fault of the set-up must fail the test."""
    for tool in "ip", "nft", "unshare", "nsenter":
        if not shutil.which(tool):
            return f"{tool} is not installed (scripts/setup installs it)"
    trial = subprocess.run(["env", "LC_ALL=C", "unshare", "--net", "true"], capture_output=True, text=True)
    return "network namespaces need root" if "not permitted" in trial.stderr else None


class Host:
    """A network namespace that also forwards packets. A node runs in it by its `prefix`."""

    def __init__(self, holder: int) -> None:
        self.holder, self.address = holder, ""
        self.prefix = ["nsenter", f"--net=/proc/{holder}/ns/net"]
        self.ports = (f"port{number}" for number in itertools.count())
        self.ip("link set lo up")
        self.set("ipv4/ip_forward", 1)

    def ip(self, command: str) -> None:
        run(*self.prefix, "ip", *command.split())

    def set(self, setting: str, value: int) -> None:
        run(*self.prefix, "sh", "-c", f"echo {value} > /proc/sys/net/{setting}")

    def add_rule(self, kind: str, hook: str, rule: str) -> None:
        """Adds a rule of nftables. Its kind is `filter` or `nat`."""
        chain = f"inet {kind} {hook}"
        commands = f"add table inet {kind}; add chain {chain} {{ type {kind} hook {hook} priority 0; }}"
        run(*self.prefix, "nft", f"{commands}; add rule {chain} {rule}")

    def plug(
        self, router: "Host", address: str, device: str = "eth0", routes: str = "default", mtu: int = 1500
    ) -> None:
        """Connects a new device to a router, which takes the first address of that subnet."""
        port = next(router.ports)
        self.ip(f"link add name {device} mtu {mtu} type veth peer name {port} mtu {mtu} netns {router.holder}")
        self.configure(device, address, router, port, routes)

    def configure(self, device: str, address: str, router: "Host", port: str, routes: str = "default") -> None:
        is_ipv6 = ":" in address
        subnet = ipaddress.ip_interface(f"{address}/{64 if is_ipv6 else 24}").network
        for host, name, own in (router, port, subnet[1]), (self, device, address):
            if is_ipv6:
                host.set("ipv6/conf/all/forwarding", 1)
                host.set(f"ipv6/conf/{name}/accept_dad", 0)  # or the address is unusable for the first seconds
            host.ip(f"address add {own}/{subnet.prefixlen} dev {name}")
            host.ip(f"link set {name} up")
        self.ip(f"route add {routes} via {subnet[1]}")
        self.address = address

    def unplug(self, device: str = "eth0") -> None:
        """Removes a device with its address. No peer is told that its connections have ended."""
        self.ip(f"link delete {device}")

    @property
    def endpoint(self) -> str:
        return f"[{self.address}]:{PORT}" if ":" in self.address else f"{self.address}:{PORT}"


class Network:
    """Hosts around one router, `core`, which silently drops what it has no route for."""

    def __init__(self) -> None:
        self.processes = contextlib.ExitStack()
        self.core = self.router()

    def close(self) -> None:
        self.processes.close()

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        """Starts a process that ends when its input closes."""
        return self.processes.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def namespace(self) -> Host:
        holder = self.spawn("unshare", "--net", "sh", "-c", "echo && exec cat")
        if not holder.stdout.readline():
            raise RuntimeError("unshare made no network namespace")
        return Host(holder.pid)

    def router(self) -> Host:
        router = self.namespace()
        router.ip("route add blackhole default")
        return router

    def host(self, address: str, router: Host | None = None, mtu: int = 1500) -> Host:
        host = self.namespace()
        host.plug(router or self.core, address, mtu=mtu)
        return host

    def nat(self, address: str, router: Host | None = None) -> Host:
        """A home router. It gives its own address to what goes out, and lets only the answers in."""
        nat = self.host(address, router)
        nat.add_rule("nat", "postrouting", "oifname eth0 masquerade")
        for hook in "input", "forward":
            nat.add_rule("filter", hook, "iifname eth0 ct state new drop")
        return nat

    def container(self, host: Host) -> Host:
        """A container on Docker's default bridge, with the mesh's port published for TCP and UDP."""
        published = f"iifname eth0 meta l4proto {{ tcp, udp }} th dport {PORT}"
        host.add_rule("nat", "prerouting", f"{published} dnat ip to {CONTAINER_ADDRESS}")
        host.add_rule("nat", "postrouting", "oifname eth0 masquerade")
        return self.host(CONTAINER_ADDRESS, host)

    def distant_host(self, address: str, round_trip_seconds: float, loss: float, seed: int) -> Host:
        """A host whose link is slow, and loses that share of the packets in each direction."""
        host, cable, port = self.namespace(), self.namespace(), next(self.core.ports)
        for end, owner, device in ("near", self.core, port), ("far", host, "eth0"):
            # Otherwise a frame could hold many segments of TCP, which would be lost together.
            owner.ip(f"link add name {device} gso_max_segs 1 type veth peer name {end} netns {cable.holder}")
            cable.ip(f"link set {end} up")
        program = str(ROOT / "Tests/faults/chaos_cable.py")
        self.spawn(
            *cable.prefix, sys.executable, program, "near", "far", *map(str, (seed, round_trip_seconds / 2, loss))
        )
        host.configure("eth0", address, self.core, port)
        return host
