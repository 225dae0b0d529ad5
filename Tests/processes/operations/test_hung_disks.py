"""A server's disk hangs while its process lives, and no service manager watches it."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor

from fault_support import apply_flows, ended, warns
from freezable_disk import freezable_node
from support import MeshCase

# isort: split
from agent_client import start_run

NAMES = (f"session-{number}" for number in itertools.count())


def leader_of(node, session):
    """A run lives in its session's partition."""
    return node.request("GET", f"/v1/explain/meshnode/session/echo/{session}").json.get("leader")


def new_sessions(node, leader=None, count=16):
    def fits(name):
        return not leader or leader_of(node, name) == leader

    names = list(itertools.islice(filter(fits, itertools.islice(NAMES, 1_000)), count))
    assert len(names) == count, f"{leader} leads no partition"
    return names


def completed(node, sessions=None):
    """How many runs, one in each session, complete within ten seconds."""
    sessions = sessions or new_sessions(node)

    def run(session):
        body = f'{{"input": 1, "session": "{session}"}}'
        try:
            return node.request("POST", "/v1/agents/echo/run", body, timeout=10).status == 200
        except OSError:
            return False

    with ThreadPoolExecutor(len(sessions)) as pool:
        return sum(pool.map(run, sessions))


class HungDisks(MeshCase):
    def test_the_others_take_over_and_the_node_returns(self):
        alpha, beta = self.mesh.create("alpha"), self.mesh.join("beta")
        disk, gamma = freezable_node(self, "gamma")
        disk.take_the_log()
        gamma.start("--join", alpha.address, "--token-file", self.mesh.token_file)
        self.mesh.wait_settled()
        apply_flows([alpha, beta, gamma], echo={"map": "input"}, nap={"sleep": "15s"})
        naps = [start_run(gamma, "nap", {"input": 1}) for _ in range(6)]
        early, taken_over = new_sessions(alpha, leader="gamma"), new_sessions(alpha, leader="gamma")

        disk.freeze()
        frozen = time.monotonic()
        # These give gamma writes that hang. They may still complete, since its two followers are a quorum.
        completed(alpha, early)
        alpha.wait_until("status names the disk", lambda: warns(alpha, "the disk of gamma hangs"), poll=0.5)
        self.assertEqual(alpha.status()["mesh"]["health"], "degraded")
        beta.wait_until("it has left", lambda: warns(beta, "gamma hangs, so the other members have taken"), poll=0.5)
        counts = [completed(alpha, taken_over), completed(beta)]
        self.assertEqual(counts, [16, 16], f"after {time.monotonic() - frozen:.0f} s")
        self.assertLessEqual({leader_of(alpha, session) for session in taken_over}, {"alpha", "beta"})
        self.assertEqual({ended(alpha, run)["status"] for run in naps}, {"completed"})

        disk.thaw()
        for node in alpha, gamma:
            node.wait_until("it is back", lambda node=node: node.status()["mesh"]["health"] == "healthy", poll=0.5)
        self.assertFalse(warns(alpha, "hangs"))
        self.assertEqual((completed(gamma), gamma.starts, gamma.running), (16, 1, True))
