"""Replicated partitions on real daemons: three copies, leaders killed under load, and what people are shown of it."""
import json
import socket
import sys
import unittest

from partition_support import Load, PartitionCase

PARTITIONS = 256

# Writes down what it was given, and answers. `hold` waits until its file is gone.
NOTER = r"""
import json, os, sys, time
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"]
    while body == "hold" and os.path.exists(os.environ["NOTES"] + ".hold"):
        time.sleep(0.02)
    with open(os.environ["NOTES"], "a") as notes:
        notes.write(json.dumps([message["path"], message["id"], body]) + "\n")
    print(json.dumps({"id": message["id"], "reply": body}), flush=True)
"""


class Partitions(PartitionCase):
    def test_three_nodes_hold_three_copies_of_everything_and_say_so(self):
        nodes = self.three()
        for node in nodes:
            view = self.partitions(node)
            self.assertEqual([each["partition"] for each in view["partitions"]], list(range(PARTITIONS)))
            node.wait_until(f"{node.name} warns of nothing", lambda: not node.status()["node"]["warnings"])
        table = self.succeed(nodes[1].command("partitions")).stdout.splitlines()
        self.assertEqual(len(table), PARTITIONS + 1, table[:3])
        # One that is being handed to another leader lacks one for a moment.
        lacking = lambda: self.succeed(nodes[1].command("partitions", "--lacking")).stdout.splitlines()[1:]
        nodes[1].wait_until("no partition lacks anything", lambda: not lacking())
        for turn, node in enumerate(nodes, 1):
            self.assertEqual(self.add(node, "shared"), turn)

        def agreed():
            """What `explain` says, if all say the same: the leader may change between two questions, and a new one gives
            the counter a host with its next message."""
            self.add(nodes[0], "shared", 0)
            explained = json.loads(
                self.succeed(nodes[2].command("explain", "/meshnode/counter/shared", "-o", "json")).stdout)
            placed = self.partitions(nodes[0])["partitions"][explained["partition"]]
            leaders = [replica["node"] for replica in placed["replicas"] if replica["role"] == "leader"]
            listed = nodes[0].request("GET", "/v1/actors?prefix=/meshnode/counter/").json["actors"]
            actors = [(actor["path"], actor["node"]) for actor in listed]
            leader = explained.get("leader")  # absent while the partition is handed over
            same = leaders == [leader] and actors == [("/meshnode/counter/shared", leader)]
            return explained if same and explained.get("host") == leader else None

        explained = nodes[2].wait_until("all name one leader of the counter, and it runs there", agreed)
        self.assertEqual(set(explained["wanted"]), {"alpha", "beta", "gamma"})
        compared = self.succeed(nodes[0].command("partitions", "--verify")).stdout.splitlines()
        self.assertEqual(compared, [f"{PARTITIONS} partitions, {3 * PARTITIONS} replicas: {PARTITIONS} equal, 0 moving, 0 different"])
        for node in nodes:
            self.refuse(node.command("init"), 1, "already bootstrapped")
            self.refuse(node.command("init", "--force"), 1, "already bootstrapped")

    def test_counters_go_on_exactly_once_while_a_leader_is_killed_and_all_are_restarted(self):
        nodes = self.three()
        self.assertEqual(self.add(nodes[0], "w0", 0), 0)
        victim = self.leader(nodes[0], "/meshnode/counter/w0")
        survivors = [node for node in nodes if node is not victim]
        load = Load(survivors)
        self.addCleanup(load.stopped.set)
        load.wait_more(20)
        victim.kill()
        load.wait_more(20)
        self.assertIn(self.leader(survivors[0], "/meshnode/counter/w0"), survivors)
        victim.start()
        self.mesh.wait_replicas(nodes)
        load.wait_more(20)
        counts = load.stop()
        for node in nodes:
            self.assertEqual([self.add(node, f"w{number}", 0) for number in range(len(counts))], counts)
        self.mesh.restart(nodes)
        for node in nodes:
            self.assertEqual([self.add(node, f"w{number}", 0) for number in range(len(counts))], counts)
        # What was a repetition before is one still.
        first = {"Idempotency-Key": "w0-1"}
        self.assertEqual(self.add(nodes[1], "w0", 1, first), 1)
        self.assertEqual(self.add(nodes[1], "w0", 0), counts[0])

    def test_a_leader_that_leaves_fails_no_call(self):
        nodes = self.three()
        self.assertEqual(self.add(nodes[0], "w0", 0), 0)
        leaving = self.leader(nodes[0], "/meshnode/counter/w0")
        load = Load([node for node in nodes if node is not leaving])
        self.addCleanup(load.stopped.set)
        load.wait_more(10)
        self.assertEqual(leaving.stop(), 0)
        load.wait_more(10)
        counts = load.stop()
        self.assertEqual([self.add(load.nodes[0], f"w{number}", 0) for number in range(len(counts))], counts)

    def test_messages_that_a_killed_node_accepted_are_processed_without_it(self):
        nodes = self.three()
        program = self.mesh.folder / "noter.py"
        program.write_text(NOTER)
        notes = self.mesh.folder / "notes"
        hold = self.mesh.folder / "notes.hold"
        self.apply(nodes[0], "noter", "/note/{key}", [sys.executable, str(program)], timeout="60s")
        for node in nodes:
            spread = lambda node=node: node.request("GET", "/v1/definitions").json["definitions"]
            node.wait_until(f"{node.name} has the definition", spread)
        hold.touch()
        accepted = []
        for number in range(12):
            for body in ("hold", "after"):
                reply = nodes[number % 3].request("POST", f"/v1/send/note/{number}", json.dumps(body), timeout=60)
                self.assertEqual(reply.status, 202, reply.body)
                accepted.append(reply.json["id"])
        victim = self.leader(nodes[0], "/note/0")
        victim.kill()
        hold.unlink()

        def lines():
            whole = notes.read_text().split("\n")[:-1] if notes.exists() else []
            return [json.loads(line) for line in whole]

        survivor = next(node for node in nodes if node is not victim)
        survivor.wait_until(
            "all accepted messages are processed", lambda: set(accepted) <= {line[1] for line in lines()})
        for number in range(12):
            bodies = [body for path, _, body in lines() if path == f"/note/{number}"]
            self.assertEqual(sorted(set(bodies), key=bodies.index), ["hold", "after"])

    def test_without_a_quorum_it_is_told_who_is_away_and_nothing_can_be_defined(self):
        nodes = self.three()
        alpha = nodes[0]
        for node in nodes[1:]:
            node.kill()
        states = lambda: {each["state"] for each in self.partitions(alpha)["partitions"]}
        alpha.wait_until("no partition has a quorum", lambda: states() == {"no_quorum"})
        first = self.succeed(alpha.command("partitions", "--lacking")).stdout.splitlines()[1]
        for part in ("no_quorum", "beta (silent)", "gamma (silent)"):
            self.assertIn(part, first)
        self.refuse(alpha.command("actors"), 1, "256 partitions have no reachable leader")
        # What is here equals itself; that is not what was asked.
        self.refuse(alpha.command("partitions", "--verify"), 1, "beta, gamma: their replicas are missing")
        file = self.mesh.folder / "late.yaml"
        file.write_text(
            "apiVersion: meshnode/v1\nkind: Actor\nmetadata: {name: late}\n"
            "spec: {path: '/late/{key}', handler: {exec: {command: [cat]}}}\n")
        self.refuse(alpha.command("apply", "-f", file), 1, "no leader of the meta group answered")
        alpha.wait_until(
            "status says so", lambda: any("the meta group has no leader" in text for text in alpha.status()["node"]["warnings"]))
        self.assertEqual(alpha.status()["mesh"]["health"], "degraded")
        self.refuse(alpha.command("status"), 1, "no quorum")
        for command in (["deadletters"], ["schedule", "list"], ["actors", "-o", "json"]):
            self.refuse(alpha.command(*command), 1, "256 partitions have no reachable leader")
        # It has what the others will need, and is told in time what is the matter.
        self.refuse(alpha.command("leave", "--timeout", "1s"), 5, "the node stays")
        sent = alpha.command("send", "/meshnode/counter/a", "--data", '{"add":1}', "--timeout", "2s")
        self.assertIn("no leader of its partition was found", sent.stderr)
        self.assertIn("start the nodes that are down: beta, gamma", sent.stderr)
        self.assertIn("start the nodes that are down: beta, gamma", alpha.command("explain", "/meshnode/counter/a").stdout)
        for node in nodes[1:]:
            node.start(wait=False)
        for node in nodes[1:]:
            node.wait_ready()
        alpha.wait_until("it is defined", lambda: alpha.command("apply", "-f", file).returncode == 0)
        nodes[2].wait_until("gamma has it", lambda: "late" in self.succeed(nodes[2].command("get")).stdout)

    def test_who_was_stopped_is_expected_back_and_who_has_left_is_not(self):
        alpha, _, gamma = self.three()
        health = lambda: alpha.status()["mesh"]["health"]
        alpha.wait_until("nobody is away", lambda: health() == "healthy")
        gamma.stop()
        alpha.wait_until("gamma is expected back", lambda: alpha.state_of("gamma") == "left" and health() == "degraded")
        gamma.start()
        alpha.wait_until("gamma is back", lambda: health() == "healthy")
        self.succeed(gamma.command("leave"))
        gamma.wait_exit()
        alpha.wait_until("gamma has left", lambda: alpha.state_of("gamma") == "left" and health() == "healthy")

    def test_a_node_that_joins_reaches_every_actor_at_once(self):
        self.three()
        delta = self.mesh.join("delta", environment=self.environment)
        for number in range(40):
            self.assertEqual(self.add(delta, f"d{number}"), 1)

    def test_a_node_alone_keeps_what_it_was_told_and_warns_of_one_copy(self):
        alpha = self.mesh.create("alpha", environment=self.environment)
        self.assertEqual(self.add(alpha, "a"), 1)
        self.assertIs(self.leader(alpha, "/meshnode/counter/a"), alpha)
        warned = lambda: any("fewer than 3 replicas, some only one copy" in warning for warning in alpha.status()["node"]["warnings"])
        alpha.wait_until("it warns", warned)
        self.assertEqual(alpha.stop(), 0)
        alpha.start()
        self.assertEqual(self.add(alpha, "a"), 2)
        alpha.kill()
        alpha.start()
        self.assertEqual(self.add(alpha, "a"), 3)


class Equals(PartitionCase):
    """Nodes that are given a new token and each other's addresses."""

    def equals(self, count, *token):
        self.mesh.token_file.touch(0o600)
        self.mesh.token_file.write_text(self.succeed(self.mesh.command("token", "--new", *token)).stdout)
        # Each must know the others' addresses before any of them runs.
        reserved = [socket.create_server((self.mesh.address, 0)) for _ in range(count)]
        addresses = ["%s:%d" % each.getsockname() for each in reserved]
        for each in reserved:
            each.close()
        flags = ["--token-file", str(self.mesh.token_file), "--join", ",".join(addresses)]
        return [
            self.mesh.node(f"node{number}", *flags, "--bind", address, environment=self.environment)
            for number, address in enumerate(addresses)]

    def warned(self, node, *parts):
        """Its status warns of something that says all this."""
        return any(all(part in warning for part in parts) for warning in node.status()["node"]["warnings"])

    def begin(self, nodes):
        for node in nodes:
            node.start(wait=False)
        for node in nodes:
            node.wait_ready()
        self.mesh.wait_members(len(nodes))

    def test_as_many_as_the_token_names_begin_by_themselves(self):
        nodes = self.equals(3, "--nodes", "3")
        first, second, third = nodes
        for node in (first, second):
            node.start(wait=False)
        for node in (first, second):
            node.wait_ready()
            node.wait_until("it waits for the third", lambda: self.warned(node, "3 nodes", "sees 2"))
        refused = first.request(
            "POST", "/v1/call/meshnode/counter/a", '{"add":1}', {"Meshnode-Deadline-Ms": "500"})
        self.assertEqual((refused.status, refused.json["error"]["accepted"]), (504, "no"), refused.body)
        self.assertIn("the mesh bootstraps when 3 nodes have joined", refused.json["error"]["message"])
        third.start()
        self.mesh.wait_replicas(nodes)
        for turn, node in enumerate(nodes, 1):
            self.assertEqual(self.add(node, "a"), turn)
        for node in nodes:
            self.refuse(node.command("init"), 1, "already bootstrapped")

    def test_without_a_number_they_wait_for_one_word_of_an_operator(self):
        nodes = self.equals(3)
        self.begin(nodes)
        for node in nodes:
            node.wait_until("it says what it waits for", lambda: self.warned(node, "meshnode init"))
        nodes[2].kill()
        nodes[1].wait_until("node2 is dead", lambda: nodes[1].state_of("node2") == "dead")
        # It may have been the one that began the mesh.
        self.refuse(nodes[1].command("init"), 1, "node2", "cannot be reached", "--force")
        nodes[2].start()
        self.mesh.wait_members(3)
        self.succeed(nodes[1].command("init"))
        self.mesh.wait_replicas(nodes)
        for turn, node in enumerate(nodes, 1):
            self.assertEqual(self.add(node, "a"), turn)
            self.refuse(node.command("init"), 1, "already bootstrapped")

    def test_a_number_that_makes_no_mesh_is_refused(self):
        self.refuse(self.mesh.command("token", "--new", "--nodes", "1"), 2, "--nodes is 1")
        self.refuse(self.mesh.command("token", "--nodes", "3"), 2, "--new")


if __name__ == "__main__":
    unittest.main()
