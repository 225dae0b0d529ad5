"""Members that change their role, and --no-replicas through a recovery."""

import json

from role_support import FLAG, wait_role, wait_warning
from support import MeshCase


class Roles(MeshCase):
    def servers(self, *names):
        nodes = [self.mesh.create(names[0]), *map(self.mesh.join, names[1:])]
        self.mesh.wait_replicas()
        return nodes

    def restart(self, node, *flags):
        address = node.address
        self.assertEqual(node.stop(), 0)
        node.start("--bind", address, *flags)

    def count(self, node, expected):
        """Adds one to each counter. On a busy machine a call may time out, so it is repeated under its key."""

        def add(number):
            key = {"Idempotency-Key": f"{number}-{expected}"}
            response = node.request("POST", f"/v1/call/meshnode/counter/c{number}", json.dumps({"add": 1}), key)
            return response.status != 504 and response

        for number in range(8):
            response = node.wait_until("the counter answers", lambda number=number: add(number))
            self.assertEqual((response.status, response.json), (200, {"value": expected}))

    def wait_dispensable(self, node, *names):
        def dispensable():
            return {each["name"] for each in node.status()["members"] if each.get("can_be_lost")}

        node.wait_until(f"{names} can be lost", lambda: dispensable() == set(names), poll=0.5)

    def test_a_handover_is_refused_until_enough_members_remain_and_can_be_undone(self):
        desk, alpha, beta = self.servers("desk", "alpha", "beta")
        self.count(desk, 1)
        self.restart(desk, FLAG)
        wait_warning(alpha, "--no-replicas on desk is refused")
        desk.wait_until("it logs the refusal", lambda: "2 running, 3 needed" in desk.log.read_text())
        wait_role(self.mesh.nodes, "desk", "held")
        gamma = self.mesh.join("gamma")
        wait_role(self.mesh.nodes, "desk", "none")
        self.wait_dispensable(desk, "desk", "alpha", "beta", "gamma")
        beta.kill()
        self.wait_dispensable(alpha, "desk")
        desk.kill()
        self.count(alpha, 2)
        desk.start()
        self.mesh.wait_members(3)
        alpha.wait_until("beta is evicted", lambda: alpha.command("evict", "beta").returncode == 0, poll=1)
        self.mesh.wait_replicas([alpha, gamma, desk])
        self.count(desk, 3)

    def test_a_recovery_spares_it(self):
        alpha, beta, gamma = self.servers("alpha", "beta", "gamma")
        desk, laptop = self.mesh.join("desk", FLAG), self.mesh.join("laptop", FLAG)
        for name in "desk", "laptop":
            wait_role(self.mesh.nodes, name, "none")
        for node in laptop, beta, gamma:
            node.kill()
        self.mesh.wait_members(3, "dead")
        view = json.loads(self.succeed(desk.command("recover", "--accept-loss", "-o", "json")).stdout)
        self.assertEqual(view["evicted"], ["beta", "gamma"])
        self.count(laptop.start(), 1)
        self.mesh.wait_replicas([alpha])
