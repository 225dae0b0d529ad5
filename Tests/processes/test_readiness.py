"""The health check by which workers leave a node that is cut off."""

import unittest

from support import MeshCase, wait_until


class Connected(MeshCase):
    def test_a_node_that_has_lost_all_others_is_ready_but_not_connected(self):
        def connected():
            return alpha.request("GET", "/readyz?connected=true").status

        alpha = self.mesh.create("alpha")
        self.assertEqual(connected(), 200)
        beta = self.mesh.join("beta")
        self.mesh.wait_members(2)
        self.assertEqual(connected(), 200)
        beta.kill()
        wait_until("alpha is cut off", lambda: connected() == 503)
        self.assertEqual(alpha.request("GET", "/readyz").status, 200)
        beta.start()
        wait_until("alpha is connected again", lambda: connected() == 200)


if __name__ == "__main__":
    unittest.main()
