"""A caller that has seen the end of a run finds its files, even if each commit is much slower than a read."""

import subprocess
import unittest

from api_support import need, stored_files
from fixture_workers import start_plans
from support import ROOT, MeshCase


class SlowCommits(MeshCase):
    def test_the_files_of_a_completed_run_reach_its_caller_and_the_next_run(self) -> None:
        library = self.mesh.folder / "slow.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/faults/slow_commits.c"], check=True)
        node = self.mesh.create("alpha", environment={"LD_PRELOAD": str(library)})
        start_plans(self.mesh, node, "workspace_agents.py")
        for session in "kept", None:
            for text in "a", "ab", "abc":
                body = {"input": {"log": text[-1]}, **({"session": session} if session else {})}
                self.assertEqual(need(node, "POST", "/v1/agents/notes/run", body)["output"], {"log": text})
                if text != "a":  # the second run follows the first without a pause
                    self.assertEqual(stored_files(node, "notes", session), {"log": text})


if __name__ == "__main__":
    unittest.main()
