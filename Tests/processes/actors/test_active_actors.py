"""A node keeps at most --max-active-actors in memory, and those that it stops lose nothing."""

from concurrent.futures import ThreadPoolExecutor

from fault_support import metric
from repair_support import post, serve_actors
from support import MeshCase, wait_until

LIMIT = 20
SYSTEM_ACTORS = 5  # The metric also counts the node's own actors, which the limit does not.


class ActiveActors(MeshCase):
    def test_a_sweep_stays_within_the_limit_and_loses_nothing(self) -> None:
        node = self.mesh.create("alpha", "--max-active-actors", str(LIMIT))
        serve_actors(self.mesh, [node])

        def add(number: int) -> tuple[int, int]:
            counter = node.request("POST", f"/v1/call/meshnode/counter/c{number}", '{"add": 1}').json
            return counter["value"], post(node, "call", f"/accounts/a{number}", "credit", amount=1)

        for total in 1, 2:
            with ThreadPoolExecutor(8) as pool:
                self.assertEqual(set(pool.map(add, range(100))), {(total, total)})
            wait_until("the limit holds", lambda: metric(node, "meshnode_activations") <= LIMIT + SYSTEM_ACTORS)
