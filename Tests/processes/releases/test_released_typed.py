"""The typed actors of 0.7.0 keep their values, timers and messages, its runs continue, and its weights stay pinned.

Tests/fixtures/make_typed_directories.py saved them, and Tests/fixtures/typed_agents.py and .ts are their workers.
A note has the form LABEL@PHASE if its argument has arrived unchanged.
"""

import unittest
from pathlib import Path

from api_support import need
from fixture_workers import FIXTURES, effects
from released_case import HOUR, NEW, ReleasedCase
from released_typed import LANGUAGES, PINNED_WEIGHTS, invoke, note, prepare_model, start_worker
from typescript_support import needs_typescript
from versioned_hub import VersionedHub

RELEASE = FIXTURES / "6aea89e"
RUNS = "started", "sleeping", "listening", "hanging", "failed"


@needs_typescript
class ReleasedTyped(ReleasedCase):
    def open_typed(self, name: str) -> None:
        """The hub has got newer weights since the recording."""
        hub = self.enterContext(VersionedHub())
        variables = prepare_model(self.mesh, hub)
        hub.push({"m.gguf": b"newer weights"})
        self.open(RELEASE / "typed" / name, None, **variables)
        self.node.wait_until("each partition has a leader", lambda: not self.get("/v1/deadletters")["leaderless"])
        self.check_saved_answers()

    def notes(self, path: str) -> list[str]:
        return invoke(self.node, path, "notes")

    def check_state(self, language: str, *labels: str) -> None:
        """The first note repeats a key of the recording. The others make the worker store the state again."""
        path = f"{language}/full"
        for label in "keyed", *labels:
            note(self.node, path, label)
            self.assertEqual(invoke(self.node, path, "changed"), [], path)
        self.assertEqual(self.notes(path), ["keyed@old", *(f"{label}@new" for label in labels)])
        states = self.saved["answers"][f"/v1/state/{path}"], self.get(f"/v1/state/{path}")
        old, new = ({each["key"]: each["value"] for each in state["records"]} for state in states)
        self.assertLessEqual(old.keys(), new.keys())
        self.assertEqual(new.get("bookId"), old.get("bookId"), "the generated id has changed")

    def check_waiting_messages(self, language: str) -> None:
        note(self.node, f"{language}/waiting", "second", "send")
        self.assertEqual(self.notes(f"{language}/waiting"), ["first@new", "second@new", "third@new"])

    def check_runs(self, language: str, *names: str) -> None:
        self.check_outputs({f"{language}.{name}": ["reply@new", NEW] for name in names})
        for name in names:
            asked = ["asked@old"] if name == "hanging" else []
            self.assertEqual(self.notes(f"{language}/{name}"), ["called@old", *asked], f"{language}/{name}")

    def continue_runs(self, language: str) -> None:
        listening, failed = f"{language}.listening", f"{language}.failed"
        need(self.node, "POST", f"/v1/runs/{self.runs[listening]}/signals/go", {"input": None})
        self.runs[failed] = need(self.node, "POST", f"/v1/runs/{self.runs[failed]}/retry", {})["id"]
        self.check_runs(language, "listening", "hanging", "failed")
        self.assertEqual((self.view(f"{language}.sleeping")["ended"], self.notes(f"{language}/planner")), (None, []))

    def check_interrupted_turn(self) -> None:
        """The call waits behind that turn."""
        self.assertEqual(need(self.node, "POST", "/v1/call/relays/one", "other"), NEW)
        self.assertEqual(self.notes("python/relayed"), ["asked@old"])

    def check_weights(self) -> None:
        body = {"model": "small", "messages": [{"role": "user", "content": "hello"}], "stream": True}
        need(self.node, "POST", "/v1/chat/completions", body)
        self.assertEqual((self.mesh.folder / "served").read_bytes(), PINNED_WEIGHTS)

    def check_timers(self, language: str) -> None:
        self.check_runs(language, "sleeping", "started")
        notes = ["daily@new", "ended@new", "once@new", "replied@new"]
        self.eventually_equal(lambda: sorted(self.notes(f"{language}/planner")), notes)
        self.assertEqual(self.notes(f"{language}/later"), ["delayed@new"])

    def check_archive(self, name: str, sdks: Path | None) -> None:
        self.open_typed(name)
        for language in LANGUAGES:
            start_worker(language, self.mesh, self.node, NEW, sdks)
            self.check_state(language, "again")
            self.check_waiting_messages(language)
            self.continue_runs(language)
        self.check_interrupted_turn()
        self.check_weights()
        # The recording began at 10:00, and the daily timer is due at noon.
        self.restart(3 * HOUR)
        for language in LANGUAGES:
            self.check_timers(language)
        self.assertCountEqual(
            effects(self.mesh), [f"{language}.{name}.ship" for language in LANGUAGES for name in RUNS]
        )
        self.assertEqual(self.get("/v1/deadletters")["dead_letters"], [])

    def test_a_killed_node_of_6aea89e_with_its_sdks(self) -> None:
        self.check_archive("killed.tar.xz", RELEASE)

    def test_a_stopped_node_of_6aea89e_with_these_sdks(self) -> None:
        self.check_archive("stopped.tar.xz", None)

    def test_a_backup_of_6aea89e_with_these_sdks(self) -> None:
        self.check_archive("mesh.backup.xz", None)

    def test_an_actor_moves_between_workers_with_both_sdks(self) -> None:
        self.open_typed("stopped.tar.xz")
        labels = []
        for number, sdks in enumerate([None, RELEASE, None]):
            labels.append(f"turn-{number}")
            for language in LANGUAGES:
                worker = start_worker(language, self.mesh, self.node, NEW, sdks)
                self.check_state(language, *labels)
                worker.process.terminate()
                self.node.wait_until("the worker has gone", lambda: not self.get("/v1/workers")["workers"])


if __name__ == "__main__":
    unittest.main()
