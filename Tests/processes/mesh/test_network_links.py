"""Networks that carry only a part of the traffic: no UDP, no IPv4, no large packets, or not every packet."""

from network_support import NetworkCase
from routed_network import PORT


class Links(NetworkCase):
    def test_without_udp_the_mesh_survives_any_loss_and_names_the_port(self) -> None:
        self.network.core.add_rule("filter", "forward", "meta l4proto udp drop")
        servers = self.form(self.servers(self.hosts()))
        for read in self.warnings, self.diagnosis:
            text = self.wait_for_text(
                "n1 names the port", lambda read=read: read(servers[0]), lambda text: f"UDP port {PORT}" in text
            )
            self.assertNotRegex(text, "--advertise|TCP port")
        self.assert_survives_any_loss(servers)

    def test_a_server_whose_tcp_port_is_blocked_is_named_by_the_others(self) -> None:
        hosts = self.hosts()
        hosts[2].add_rule("filter", "input", f"tcp dport {PORT} drop")
        first = self.form(self.servers(hosts))[0]
        self.wait_for_text("n1 warns", lambda: self.warnings(first), lambda text: "no member can dial n3" in text)
        self.assertIn(
            f"n3 at {hosts[2].endpoint}: this node cannot open a connection to it; allow TCP port {PORT} on n3",
            self.diagnosis(first, ["problem"]),
        )

    def test_ipv6_alone_is_enough(self) -> None:
        # The smallest MTU of IPv6 has exactly enough room for the largest datagram.
        hosts = [self.network.host(f"fd77:{number}::2", mtu=1280) for number in (1, 2, 3)]
        servers = self.form(self.servers(hosts))
        self.assert_addresses(servers, hosts)
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)

    def test_an_mtu_of_1280_is_enough_without_fragments(self) -> None:
        hosts = [self.network.host(f"10.77.{number}.2", mtu=1280) for number in (1, 2, 3)]
        self.network.core.add_rule("filter", "forward", "ip frag-off & 0x3fff != 0 drop")
        servers = self.form(self.servers(hosts))
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)

    def test_a_server_behind_80_ms_and_a_loss_of_one_percent_counts_for_the_quorum(self) -> None:
        hosts = [self.network.host(f"10.77.{number}.2") for number in (1, 2)]
        hosts.append(self.network.distant_host("10.77.3.2", round_trip_seconds=0.08, loss=0.01, seed=1))
        servers = self.form(self.servers(hosts))
        servers[0].wait_until("the delay is measured", lambda: (self.member(servers[0], "n3").get("rtt_ms") or 0) >= 80)
        self.assert_no_complaint(servers)
        self.assert_survives_any_loss(servers)
