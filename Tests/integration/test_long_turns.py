"""A node joins while 64 long turns are in progress: partitions move to it, and no turn begins twice."""

import collections
import fcntl
import unittest

from support import MeshCase, wait_until

ACTORS = 64
# A new member takes replicas from others only after it has been alive for a minute.
REBALANCE_SECONDS = 300

# Records each message that it begins, and answers once it can lock the file that the test holds.
PROGRAM = r"""while read -r line; do
  id=${line#*\"id\":\"}; id=${id%%\"*}; echo "$id" >> "$0"; flock --shared "$1" true
  printf '{"id":"%s","reply":1}\n' "$id"
done"""


class LongTurns(MeshCase):
    def roles(self, node):
        """How many partitions a node leads, and of how many it is another voter."""
        partitions = self.mesh.nodes[0].request("GET", "/v1/partitions").json["partitions"]
        return collections.Counter(
            replica["role"] for each in partitions for replica in each["replicas"] if replica["node"] == node.name
        )

    def test_join_lets_turns_finish(self):
        alpha = self.mesh.create("alpha")
        self.mesh.join("beta")
        self.mesh.join("gamma")
        self.mesh.wait_replicas()
        wait_until("leaders are balanced", lambda: self.roles(alpha)["leader"] <= 100, poll=1)
        begun, lock = self.mesh.folder / "begun", self.mesh.folder / "lock"
        begun.touch()
        self.apply(alpha, "long", "/long/{key}", ["sh", "-c", PROGRAM, str(begun), str(lock)], timeout="20m")

        with lock.open("w") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            for number in range(ACTORS):
                self.assertEqual(alpha.request("POST", f"/v1/send/long/{number}", "{}").status, 202)
                # One at a time: a burst of starts can overload a small machine until leaders lose their quorums.
                wait_until("its turn begins", lambda number=number: len(set(begun.read_text().split())) > number)
            delta = self.mesh.join("delta")

            def has_most_of_its_share():
                roles = self.roles(delta)
                return roles["leader"] >= 32 and roles["leader"] + roles["voter"] >= 128

            wait_until("the new node gets work", has_most_of_its_share, REBALANCE_SECONDS, poll=1)

        def processed():
            actors = alpha.request("GET", "/v1/actors?prefix=/long/").json["actors"]
            return len(actors) == ACTORS and not any(actor["depth"] for actor in actors)

        wait_until("all turns finish", processed, poll=0.2)
        self.assertEqual(len(begun.read_text().split()), ACTORS)


if __name__ == "__main__":
    unittest.main()
