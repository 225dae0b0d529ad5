"""The actors of 0.6.0 keep their state, timers and waiting messages, its runs continue, and its model is served again.

Tests/fixtures/make_actor_directories.py saved them, and Tests/fixtures/actor_agents.py is their worker.
"""

import shutil
import unittest

from api_support import need
from fixture_workers import FIXTURES, LAST_RELEASE, effects, released_sdk, start_plans
from released_case import HOUR, NEW, OLD, ReleasedCase
from serving_support import FOLDER

RELEASE = FIXTURES / "0af5cc3"
# The model takes most of this GPU, so a reservation that outlived its replica would leave no room for the next one.
GPU = "--nvml", "none", "--capability", "gpu.count=1", "--capability", "gpu.0.memory.total=8GiB"


class ReleasedActors(ReleasedCase):
    def notes(self, name: str) -> list[str]:
        return need(self.node, "POST", f"/v1/call/diaries/{name}", "read")

    def check_waiting_messages(self) -> None:
        need(self.node, "POST", "/v1/send/diaries/waiting", "second", headers={"Idempotency-Key": "second"})
        self.assertEqual(self.notes("waiting"), ["first@new", "second@new", "third@new"])

    def check_keys(self) -> None:
        reply = need(self.node, "POST", "/v1/call/diaries/planner", "plan", headers={"Idempotency-Key": "plan"})
        self.assertEqual((reply, self.notes("planner")), (["plan@old"], ["plan@old", "cancel@old"]))

    def check_model(self) -> None:
        body = {"model": "small", "messages": [{"role": "user", "content": "hello"}], "stream": True}
        self.assertIn(r"\"gpus\": \"0\"", need(self.node, "POST", "/v1/chat/completions", body))

    def check_runs(self) -> None:
        need(self.node, "POST", f"/v1/runs/{self.runs['listening']}/signals/go", {"input": "now"})
        self.runs["failed"] = need(self.node, "POST", f"/v1/runs/{self.runs['failed']}/retry", {})["id"]
        self.check_outputs({"listening": [OLD, NEW], "failed": [OLD, NEW]})
        self.assertIsNone(self.view("sleeping")["ended"])

    def check_timers(self) -> None:
        """The recording began at 10:00, and the daily timer is due at noon."""
        self.assertEqual(self.notes("later"), [])
        self.restart(3 * HOUR)
        self.check_outputs({"sleeping": [OLD, NEW]})
        notes = ["cancel@old", "daily:noon@new", "mine:question@new@new", "once:alarm@new", "plan@old"]
        self.eventually_equal(lambda: sorted(self.notes("planner")), notes)
        self.eventually_equal(lambda: self.notes("later"), ["delayed@new"])

    def check_archive(self, name: str, sdk: dict[str, str]) -> None:
        shutil.copy(FOLDER / "fake_engine.py", self.mesh.folder)
        self.open(RELEASE / "actors" / name, None, *GPU)
        self.node.wait_until("each partition has a leader", lambda: not self.get("/v1/deadletters")["leaderless"])
        self.check_saved_answers()
        start_plans(self.mesh, self.node, "actor_agents.py", PHASE=NEW, **sdk)
        self.check_waiting_messages()
        self.check_keys()
        self.check_model()
        self.check_runs()
        self.check_timers()
        self.assertCountEqual(effects(self.mesh), ["failed.ship", "listening.ship", "sleeping.ship"])

    def test_a_killed_node_of_0af5cc3_with_the_last_releases_sdk(self) -> None:
        self.check_archive("killed.tar.xz", released_sdk(self.mesh, LAST_RELEASE))

    def test_a_stopped_node_of_0af5cc3_with_this_sdk(self) -> None:
        self.check_archive("stopped.tar.xz", {})

    def test_a_backup_of_0af5cc3_with_this_sdk(self) -> None:
        self.check_archive("mesh.backup.xz", {})


if __name__ == "__main__":
    unittest.main()
