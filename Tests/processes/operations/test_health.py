"""`status`, `doctor` and the metrics name each missing member, and call no mesh healthy that cannot take work."""

import socket

from role_support import FLAG, member, wait_role, wait_warning
from support import MeshCase, Node


def health(node: Node) -> str:
    return str(node.status()["mesh"]["health"])


def metrics(node: Node) -> list[str]:
    return list(node.request("GET", "/metrics").body.decode().splitlines())


class Health(MeshCase):
    def test_a_member_stays_missing_after_all_others_have_restarted(self) -> None:
        alpha, beta, gamma = self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")
        self.mesh.wait_replicas()
        alpha.wait_until("the meta group has three", lambda: alpha.command("status", "--replicated").returncode == 0)
        desk = self.mesh.join("desk", FLAG)
        wait_role([alpha, desk], "desk", "none")
        address = gamma.address
        gamma.stop()
        for node in alpha, desk:
            wait_warning(node, f"gamma at {address} was stopped, and is expected back")
            self.assertEqual(health(node), "degraded")

        self.mesh.restart([alpha, beta, desk])
        for node in alpha, desk:
            wait_warning(node, f"gamma at {address} is dead")
            node.wait_until("it lists gamma", lambda node=node: member(node, "gamma").get("state") == "dead")
            self.assertEqual(health(node), "degraded")
        self.assertRegex(beta.command("doctor").stdout, r"gamma at .*is dead")
        self.assertIn("is dead", self.succeed(beta.command("status", "--why", "gamma")).stdout)
        self.assertIn('meshnode_member_missing{member="gamma"} 1', metrics(alpha))
        for node in alpha, desk:
            self.assertIn("gamma (silent)", self.succeed(node.command("partitions", "--lacking")).stdout)
            self.refuse(node.command("partitions", "--verify"), 1, "gamma: their replicas are missing")
            self.assertIn("gamma is dead, so its log", node.command("logs", "gamma").stderr)
        self.assertIn("gamma", alpha.request("GET", "/v1/explain/meshnode/counter/a").json["wanted"])
        self.assertIn("gamma", self.succeed(alpha.command("drain", "--status", "gamma")).stdout)

        gamma.start("--bind", address)
        for node in alpha, desk:
            node.wait_until("all are back", lambda node=node: health(node) == "healthy", poll=0.2)
        self.assertIn('meshnode_member_missing{member="gamma"} 0', metrics(alpha))

    def test_a_sleeping_workstation_is_not_missing_after_a_restart(self) -> None:
        server, desk = self.mesh.create("server", "--replicas", "1"), self.mesh.join("desk", FLAG)
        wait_role([server, desk], "desk", "none")
        desk.kill()
        self.mesh.restart([server])
        server.wait_until("it is healthy", lambda: health(server) == "healthy", poll=0.2)
        self.assertNotIn("desk", str(server.status()["node"]["warnings"]))
        self.assertEqual(server.request("GET", "/readyz?connected=true").status, 200)
        self.assertNotIn('meshnode_member_missing{member="desk"} 1', metrics(server))

    def test_a_workstation_without_its_servers_is_not_healthy(self) -> None:
        server, desk = self.mesh.create("server", "--replicas", "1"), self.mesh.join("desk", FLAG)
        wait_role([server, desk], "desk", "none")
        self.assertIn("meshnode_without_replicas 0", metrics(server))

        def assert_cut_off() -> None:
            wait_warning(desk, "reaches no member that holds replicas")
            self.assertEqual(health(desk), "degraded")
            self.assertEqual(desk.request("GET", "/readyz?connected=true").status, 503)
            self.assertIn("meshnode_without_replicas 1", metrics(desk))
            doctor = desk.command("doctor")
            self.assertEqual(doctor.returncode, 1, doctor.stdout)
            self.assertNotRegex(doctor.stdout, "meshnode (init|recover)")

        address = server.address
        server.stop()
        assert_cut_off()
        server.start("--bind", address)
        desk.wait_until("the server is back", lambda: health(desk) == "healthy", poll=0.2)
        desk.wait_until("it remembers the server", lambda: b"server" in (desk.data / "members").read_bytes())
        server.kill()
        self.mesh.restart([desk])
        assert_cut_off()
        wait_warning(desk, f"server at {address} is dead")

    def test_a_mesh_that_has_not_formed_is_not_healthy(self) -> None:
        self.mesh.token_file.write_text(self.succeed(self.mesh.command("token", "--new")).stdout)
        # A first node needs a seed, too. This one refuses every connection.
        seed = self.enterContext(socket.socket())
        seed.bind((self.mesh.address, 0))
        alpha = self.mesh.node("alpha")
        join = f"{self.mesh.address}:{seed.getsockname()[1]}"
        alpha.start("--join", join, "--token-file", self.mesh.token_file, wait=False)
        alpha.wait_until("it listens", (alpha.data / "addresses.json").exists)
        beta = self.mesh.join("beta")
        alpha.wait_ready()
        self.assertEqual([health(alpha), health(beta)], ["degraded"] * 2)
        self.assertIn("meshnode_bootstrapped 0", metrics(alpha))
        doctor = alpha.command("doctor")
        self.assertEqual((doctor.returncode, "meshnode init" in doctor.stdout), (1, True), doctor.stdout)
        self.succeed(alpha.command("init"))
        for node in alpha, beta:
            node.wait_until("it has formed", lambda node=node: health(node) == "healthy", poll=0.2)
        self.assertIn("meshnode_bootstrapped 1", metrics(alpha))
