"""Members behind routers that let nothing in, so that nobody can dial them."""

import re

from network_support import NetworkCase
from support import Node

# Each node probes every other member at least twice in so many probes.
PROBES = 12
# Far above the time of the failure detector, and far below the time after which TCP gives up.
DETECTION_SECONDS = 45


class Workstations(NetworkCase):
    def setUp(self) -> None:
        super().setUp()
        self.seeds = self.hosts()
        self.voters = self.form(self.servers(self.seeds))

    def workstation(self, name: str, address: str, *routers: str) -> Node:
        """Starts a member behind routers with these outer addresses, of which the first is public."""
        router = None
        for outer in routers:
            router = self.network.nat(outer, router)
        return self.joiner(name, self.network.host(address, router), self.seeds, "--no-replicas").start()

    def probes(self, node: Node) -> int:
        metrics = node.request("GET", "/metrics").body.decode()
        return sum(map(int, re.findall(r"(?m)^meshnode_probes_total\S* (\d+)", metrics)))

    def assert_never_suspected(self, workstations: list[Node]) -> None:
        for node, before in [(node, self.probes(node)) for node in self.mesh.nodes]:
            node.wait_until("every member is probed", lambda n=node, b=before: self.probes(n) >= b + PROBES, poll=0.5)
        for node in self.mesh.nodes:
            for workstation in workstations:
                changes = node.request("GET", f"/v1/members/{workstation.name}/why").json["changes"]
                self.assertEqual({change["to"] for change in changes} - {"alive"}, set(), f"{node.name}: {changes}")

    def assert_found_dead(self, workstation: Node) -> None:
        workstation.host.unplug()
        workstation.kill()
        self.mesh.wait_members(1, "dead", DETECTION_SECONDS)
        self.assertEqual(self.voters[0].state_of(workstation.name), "dead")

    def check(self, workstations: list[Node]) -> None:
        self.mesh.wait_members(len(self.mesh.nodes))
        self.assert_never_suspected(workstations)
        self.assert_no_complaint(self.mesh.nodes)
        self.assert_survives_any_loss(self.voters)
        self.assert_found_dead(workstations[0])
        self.assert_serves(self.voters[0])

    def test_one_is_an_ordinary_member_until_it_goes(self) -> None:
        self.check([self.workstation("desk", "192.168.1.20", "10.77.11.2")])

    def test_two_do_not_suspect_each_other_until_one_goes(self) -> None:
        # Home routers give out the same addresses. The second home is also behind its provider's NAT.
        first = self.workstation("desk1", "192.168.1.20", "10.77.11.2")
        second = self.workstation("desk2", "192.168.1.20", "10.77.12.2", "100.64.0.2")
        self.check([first, second])
        self.assert_serves(second)


class Servers(NetworkCase):
    def test_two_behind_nat_say_which_member_they_depend_on(self) -> None:
        hosts = [self.network.host("10.77.1.2")]
        hosts += [self.network.host(f"192.168.{n}.20", self.network.nat(f"10.77.{n}.2")) for n in (2, 3)]
        for server in self.form(self.servers(hosts, seeds=hosts[:1])):
            self.assert_serves(server)
            for read in self.warnings, self.diagnosis:
                self.wait_for_text(
                    f"{server.name} names the relay and --advertise",
                    lambda read=read, server=server: read(server),
                    lambda text: "depends on n1 to relay between n2 and n3" in text and "--advertise" in text,
                )
        self.assert_says(
            self.mesh.nodes[0],
            "n2 advertises 192.168.2.20:7946, where members cannot dial it, and its connections come from 10.77.2.2",
        )
