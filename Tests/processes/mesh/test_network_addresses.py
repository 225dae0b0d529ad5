"""Machines whose first address is not the one that the other members reach: in a VPN, in containers, and with DHCP."""

from network_support import PORT_ADVICE, NetworkCase
from routed_network import CONTAINER_ADDRESS, Host


class VPN(NetworkCase):
    def sites(self) -> list[Host]:
        """Three machines. The default route of each leads to a LAN that the others cannot reach."""
        hosts = [self.network.namespace() for _ in range(3)]
        for number, host in enumerate(hosts, 1):
            host.plug(self.network.router(), f"192.168.{number}.20")
            self.connect(host, f"100.64.{number}.2")
        return hosts

    def connect(self, host: Host, address: str) -> None:
        host.plug(self.network.core, address, device="vpn0", routes="100.64.0.0/10")

    def check(self, hosts: list[Host]) -> None:
        servers = self.form(self.mesh.nodes)
        self.assert_addresses(servers, hosts)
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)

    def test_servers_that_share_a_token_advertise_their_addresses_in_the_vpn(self) -> None:
        hosts = self.sites()
        self.servers(hosts, seeds=hosts[:1])
        self.check(hosts)

    def test_the_first_node_learns_its_address_from_those_that_join(self) -> None:
        hosts = self.sites()
        self.mesh.keep_token(self.node("n1", hosts[0]).start())
        self.joiner("n2", hosts[1], hosts[:1])
        self.joiner("n3", hosts[2], hosts[:1])
        self.check(hosts)

    def test_a_server_keeps_its_address_through_an_outage_and_a_restart_without_the_vpn(self) -> None:
        hosts = self.sites()
        servers = self.form(self.servers(hosts))
        # A server that another has dialled first begins with the address of its default route.
        self.assert_addresses(servers, hosts)
        server, host = servers[2], hosts[2]
        isolated = "this node reaches none of the other servers (n1 at 100.64.1.2:7946: Connect timeout"
        host.unplug("vpn0")
        self.assert_says(server, isolated)
        self.assertEqual(server.status()["node"]["address"], host.endpoint)

        server.kill()
        server.start()
        self.assert_says(server, isolated)
        status = server.status()
        self.assertEqual((status["mesh"]["health"], status["node"]["address"]), ("degraded", host.endpoint))
        self.assertIn(isolated, status["node"]["warnings"][0])
        self.assertNotIn("recover", self.diagnosis(server).partition(isolated)[0])

        self.connect(host, host.address)
        self.form(servers)
        self.assert_addresses(servers, hosts)
        self.assertNotIn("previous=100.64.3.2", server.log.read_text())
        servers[0].kill()
        self.assert_serves(server)

    def test_a_first_join_without_the_vpn_shows_the_error_of_each_seed(self) -> None:
        hosts = self.sites()
        hosts[1].unplug("vpn0")
        server = self.servers(hosts)[2]
        server.start(wait=False)
        server.wait_api()
        self.assert_says(server, "(100.64.1.2:7946: nothing listens there; 100.64.2.2:7946: Connect timeout (3 s))")
        server.wait_until("it has dialled itself", lambda: "is this node itself" in server.log.read_text())
        self.assertNotIn("rejected incoming traffic", server.log.read_text())


class PublishedPorts(NetworkCase):
    def test_containers_that_advertise_their_hosts_survive_any_loss(self) -> None:
        hosts = self.hosts()
        servers = [
            self.joiner(f"n{number}", self.network.container(host), hosts, "--advertise", host.address)
            for number, host in enumerate(hosts, 1)
        ]
        self.form(servers)
        self.assert_addresses(servers, hosts)
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)

    def test_containers_that_share_an_address_are_told_to_advertise_another(self) -> None:
        hosts = self.hosts()
        servers = self.servers([self.network.container(host) for host in hosts], seeds=hosts)
        for server in servers:
            server.start(wait=False)
        for server in servers:
            server.wait_api()
            for read in self.warnings, self.diagnosis:
                text = self.wait_for_text(
                    f"{server.name} names the address and --advertise",
                    lambda read=read, server=server: read(server),
                    lambda text: CONTAINER_ADDRESS in text and "--advertise" in text,
                )
                self.assertNotRegex(text, PORT_ADVICE)


class NewLease(NetworkCase):
    def test_a_running_server_advertises_its_new_address(self) -> None:
        hosts = self.hosts()
        servers = self.form(self.servers(hosts))
        hosts[2].unplug()
        hosts[2].plug(self.network.core, "10.77.33.2")
        self.assert_addresses(servers, hosts)
        servers[2].wait_until("addresses.json follows", lambda: servers[2].addresses["advertise"] == hosts[2].endpoint)
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)

        servers[2].kill()
        hosts[2].unplug()
        hosts[2].plug(self.network.core, "10.77.34.2")
        self.form(servers)
        self.assert_addresses(servers, hosts)


class Mistakes(NetworkCase):
    def test_a_wrong_port_and_a_loopback_address_are_named(self) -> None:
        hosts = self.hosts()
        first = self.joiner("n1", hosts[0], hosts)
        second = self.joiner("n2", hosts[1], hosts[:1], "--advertise", "127.0.0.1")
        third = self.joiner("n3", hosts[2], hosts[:1], "--advertise", "10.77.3.2:7964")
        self.form([first, second, third])
        self.assert_says(first, "n2 advertises the loopback address", "port 7964", "--advertise 10.77.3.2:7946")
        self.assert_says(third, "n2 advertises the loopback address", "port 7964", "--advertise 10.77.3.2:7946")
        for node in first, third:
            self.assertNotRegex(self.diagnosis(node), PORT_ADVICE)
        self.assertIn("advertises a loopback address, but a seed", second.log.read_text())

    def test_the_unspecified_address_is_refused_as_it_was_given(self) -> None:
        node = self.node("n1", self.network.host("10.77.1.2"), "--advertise", "0.0.0.0")
        node.start(wait=False)
        self.assertEqual(node.process.wait(60), 1)
        self.assertIn("cannot reach this node at '0.0.0.0':", node.log.read_text())


class LoneNode(NetworkCase):
    def test_it_leaves_the_address_of_a_bridge_when_the_default_route_comes(self) -> None:
        host = self.network.namespace()
        host.plug(self.network.router(), CONTAINER_ADDRESS, device="docker0", routes="172.18.0.0/16")
        node = self.node("n1", host).start()
        self.assert_addresses([node], [host])
        host.plug(self.network.core, "10.77.1.2")
        self.assert_addresses([node], [host])

    def test_an_explicit_ipv4_address_is_not_widened_on_a_machine_with_only_ipv6(self) -> None:
        node = self.node("n1", self.network.host("fd77:1::2"), "--bind", "0.0.0.0:7946").start()
        self.assertEqual(node.addresses["bind"], "0.0.0.0:7946")
