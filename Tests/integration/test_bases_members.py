"""An agent's first base reaches the members that were frozen while it was put."""

import json
import signal

from agent_support import AgentCase
from base_support import WithBases
from role_support import FLAG, wait_role
from sandbox_support import rounds
from support import PATIENCE, UnixConnection
from workspace_support import of_session, tar, write


class Frozen(WithBases, AgentCase):
    node_names = ("alpha", "beta", "gamma")

    def freeze(self, node):
        self.mesh.wait_members(len(self.nodes))
        self.addCleanup(node.process.send_signal, signal.SIGCONT)
        node.process.send_signal(signal.SIGSTOP)

    def assert_wakes_with_base(self, node, agent):
        """The requests wait in its socket, so it takes them before it has heard any news."""
        run = json.dumps({"input": rounds(write("b", "2")), "session": "run"})
        connections = []
        for request in ("POST", f"/v1/agents/{agent}/run", run), ("PUT", of_session(agent, "put"), tar({"b": "2"})):
            connections.append(connection := UnixConnection(node.data / "api.sock", PATIENCE))
            self.addCleanup(connection.close)
            connection.request(*request)
        node.process.send_signal(signal.SIGCONT)
        self.assertEqual([each.getresponse().status for each in connections], [200, 200])
        for session in "run", "put":
            self.assertEqual(self.files(of_session(agent, session)), {"a": "1", "b": "2"}, session)

    def test_a_server_has_heard_of_it_or_is_dead_when_the_put_returns(self):
        agent = self.coder(requires='name == "gamma"')
        self.freeze(self.nodes[2])
        self.put_base(agent, {"a": "1"})
        self.assertEqual(self.node.state_of("gamma"), "dead")
        self.assert_wakes_with_base(self.nodes[2], agent)

    def test_members_that_were_dead_begin_with_it(self):
        self.nodes.append(self.mesh.join("desk", FLAG))
        wait_role(self.nodes, "desk", "none")
        for node in self.nodes[2:]:
            with self.subTest(node.name):
                agent = self.coder(requires=f'name == "{node.name}"')
                self.freeze(node)
                self.node.wait_until("it is dead", lambda node=node: self.node.state_of(node.name) == "dead", poll=0.2)
                self.put_base(agent, {"a": "1"})
                self.assert_wakes_with_base(node, agent)
