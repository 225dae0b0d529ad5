"""A test case whose nodes are on a routed network, and are started as the guide to production starts them."""

import json
from collections.abc import Callable, Sequence
from typing import Any

from routed_network import Host, Network, unavailable
from support import Failure, MeshCase, Node, wait_until

WHY_NOT = unavailable()
PARTITIONS, COUNTERS = 6, 12
# How `status` and `doctor` advise opening a port.
PORT_ADVICE = r"(?i)\b(allow|open) (the )?(TCP|UDP|port)|reach each other over"


class NetworkCase(MeshCase):
    def setUp(self) -> None:
        if WHY_NOT:
            self.skipTest(f"NOT TESTED HERE: {WHY_NOT}")
        self.network = Network()
        self.addCleanup(self.network.close)
        super().setUp()
        self.count = 0

    def hosts(self) -> list[Host]:
        return [self.network.host(f"10.77.{number}.2") for number in (1, 2, 3)]

    def node(self, name: str, host: Host, *flags: str) -> Node:
        """A node that is not started yet. It has the daemon's default `--bind` instead of the harness's."""
        environment = {"MESHLOCAL_PARTITIONS": str(PARTITIONS)}
        node = self.mesh.node(name, *flags, host=host, environment=environment)
        node.binds_free_port = False
        return node

    def joiner(self, name: str, host: Host, seeds: Sequence[Host], *flags: str) -> Node:
        if not self.mesh.token_file.exists():
            self.mesh.token_file.touch(0o600)
            self.mesh.token_file.write_text(self.succeed(self.mesh.command("token", "--new", "--nodes", 3)).stdout)
        addresses = ",".join(seed.endpoint for seed in seeds)
        return self.node(name, host, "--join", addresses, "--token-file", str(self.mesh.token_file), *flags)

    def servers(self, hosts: Sequence[Host], seeds: Sequence[Host] = ()) -> list[Node]:
        """A node for each host, not started yet. Without seeds, each joins all of the hosts."""
        return [self.joiner(f"n{number}", host, seeds or hosts) for number, host in enumerate(hosts, 1)]

    def form(self, servers: list[Node]) -> list[Node]:
        """Starts those that are not running, and waits until all hold their replicas."""
        for server in servers:
            if not server.running:
                server.start(wait=False)
        for server in servers:
            server.wait_ready()
        self.mesh.wait_members(sum(node.running for node in self.mesh.nodes))
        self.mesh.wait_replicas(servers)
        return servers

    def member(self, node: Node, name: str) -> dict[str, Any]:
        return next(member for member in node.status()["members"] if member["name"] == name)

    def warnings(self, node: Node) -> str:
        return "\n".join(node.status()["node"]["warnings"])

    def diagnosis(self, node: Node, severities: Sequence[str] = ("problem", "warning")) -> str:
        """What `doctor` objects to, one finding on each line. The disk and the clock are the test machine's matter."""
        findings = json.loads(node.command("doctor", "--format", "json").stdout)["findings"]
        return "\n".join(
            "{severity}: {place}: {what}; {mend}".format_map(finding)
            for finding in findings
            if finding["severity"] in severities and finding["check"] not in ("disk", "clock")
        )

    def wait_for_text(self, what: str, read: Callable[[], str], is_right: Callable[[str], object]) -> str:
        """Waits until a text is right, and returns it. A failure shows the last one."""
        texts: list[str] = []

        def look() -> object:
            texts.append(read())
            return is_right(texts[-1])

        try:
            wait_until(what, look, seconds=60, poll=0.5)
        except Failure as failure:
            self.fail(f"{failure}\n{texts[-1]}")
        return texts[-1]

    def assert_says(self, node: Node, *parts: str) -> None:
        """`status` comes to warn of all parts, and `doctor` to report them as problems."""
        for read in lambda: self.warnings(node), lambda: self.diagnosis(node, ["problem"]):
            self.wait_for_text(f"{node.name} says {parts}", read, lambda text: all(part in text for part in parts))

    def assert_no_complaint(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            self.wait_for_text(
                f"{node.name} has no warning, and its doctor finds no problem",
                lambda node=node: self.warnings(node) + "\n" + self.diagnosis(node, ["problem"]),
                str.isspace,
            )

    def assert_addresses(self, nodes: Sequence[Node], hosts: Sequence[Host]) -> None:
        """Every node comes to know each of the nodes by the address of that host."""
        wanted = ", ".join(host.endpoint for host in hosts)
        for node in nodes:
            self.wait_for_text(
                f"{node.name} has the members at {wanted}",
                lambda node=node: ", ".join(self.member(node, other.name)["address"] for other in nodes),
                lambda text: text == wanted,
            )

    def assert_serves(self, node: Node) -> None:
        """Adds 1 to each counter through this node. No earlier addition is lost or doubled."""
        self.count += 1
        for counter in range(COUNTERS):
            headers = {"Idempotency-Key": f"add-{self.count}", "Meshnode-Deadline-Ms": "60000"}
            reply = node.request("POST", f"/v1/call/meshnode/counter/{counter}", '{"add":1}', headers)
            self.assertEqual((reply.status, reply.json), (200, {"value": self.count}), node.tail())

    def assert_survives_any_loss(self, servers: list[Node]) -> None:
        """Kills each server in turn. All other nodes must serve without it, and it must find its way back."""
        self.assert_serves(servers[0])
        for lost in servers:
            lost.kill()
            for node in self.mesh.nodes:
                if node.running:
                    self.assert_serves(node)
            self.form(servers)
            self.assert_serves(lost)
