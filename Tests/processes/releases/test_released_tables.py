"""The rows, events, lives, slots and tokens of 0.8.0 remain, and its further tries repeat no effect.

Tests/fixtures/make_table_directories.py saved them, and Tests/fixtures/table_agents.py and .ts are their workers.
A line has the form TEXT@PHASE, or TEXT@VERSION if its row was converted.
"""

import contextlib
import itertools
import json
import unittest
from typing import Any

from api_support import need, send
from fixture_workers import FIXTURES, effects
from released_case import HOUR, NEW, ReleasedCase
from released_tables import PROGRAM, SCORES, post, slot_key, write_diary
from released_typed import LANGUAGES, invoke, start_worker
from support import PATIENCE
from typescript_support import needs_typescript

from meshlocal import UnixConnection  # isort: skip

RELEASE = FIXTURES / "eea64e3"
RUNS = "failed", "retried", "trying", "flow"


@needs_typescript
class ReleasedTables(ReleasedCase):
    def lines(self, path: str) -> list[str]:
        return invoke(self.node, path, "read")

    def events(self, path: str, text: str, count: int) -> list[Any]:
        """The first events or gaps after the post of this text. The stream's `ready` comes before them."""
        with contextlib.closing(UnixConnection(self.node.data / "api.sock", PATIENCE)) as connection:
            connection.request("GET", f"/v1/events/{path}?after={self.saved['positions'][f'{path} {text}']}")
            with connection.getresponse() as response:
                self.assertEqual(response.status, 200)
                data = (json.loads(line.removeprefix(b"data: ")) for line in response if line.startswith(b"data: "))
                return [each.get("data", each) for each in itertools.islice(data, 1, 1 + count)]

    def check_rows(self, language: str) -> None:
        """A repeated post gets its first reply and position."""
        path = f"{language}/full"
        repeated = post(self.node, path, "b", "b")
        self.assertEqual(repeated.json, 3)
        if not self.is_restored:
            self.assertEqual(repeated.headers["Meshnode-Position"], self.saved["positions"][f"{path} b"])
        self.assertEqual(post(self.node, path, "f", "f").json, 7)
        self.assertEqual(self.lines(path), ["begun@1", *(f"{text}@old" for text in "abcde"), "f@new"])
        for name, scores in ("ann", SCORES[1:]), ("anna", SCORES), ("zoë", SCORES):
            self.assertEqual(invoke(self.node, path, "scored", {"name": name}), scores, name)

    def check_events(self, language: str) -> None:
        if self.is_restored:
            self.assertEqual(self.events(f"{language}/full", "c", 1), [{"reason": "restored"}])
            return
        self.assertEqual(self.events(f"{language}/full", "c", 3), ["d@old", "e@old", "f@new"])
        for name, text, reason in (
            ("full", "a", "trimmed"),
            ("reborn", "born", "new_life"),
            ("destroyed", "born", "new_life"),
        ):
            self.assertEqual(self.events(f"{language}/{name}", text, 1), [{"reason": reason}], name)

    def check_migrations(self, language: str) -> None:
        dormant, migrated = f"{language}/dormant", f"{language}/migrated"
        self.assertEqual((invoke(self.node, dormant, "subject"), self.lines(dormant)), ("Grüße@new", ["begun@1"]))
        self.assertEqual(invoke(self.node, migrated, "subject"), "Grüße@old")
        need(self.node, "POST", f"/v1/actors/{migrated}:restore")
        self.assertEqual(invoke(self.node, migrated, "subject"), "Grüße@new")

    def check_slot(self, language: str) -> None:
        path = f"{language}/slotted"
        late, repeated, following = (post(self.node, path, f"slot-{each}", slot_key(each)) for each in (1, 2, 3))
        self.assertEqual((late.status, repeated.json, following.json), (409, 2, 3))
        self.assertEqual(self.lines(path), ["slot-1@old", "slot-2@old", "slot-3@new"])

    def check_credentials(self, language: str) -> None:
        """The first line has waited in the mailbox with its caller. A restore without `--keys` ends all tokens."""
        token, backend = self.saved["secrets"][f"{language}.token"], self.saved["secrets"]["backend"]
        for name, status in ("waiting", 200), ("full", 403):
            answer = send(self.node, "POST", f"/v1/call/{language}/{name}?method=post", {"text": "called"}, key=token)
            self.assertEqual(answer[0], 401 if self.is_restored else status, answer)
        texts = ["sent"] if self.is_restored else ["sent", "called"]
        self.assertEqual(self.lines(f"{language}/waiting"), [f"{text}@new by ann, staff" for text in texts])
        self.assertEqual(send(self.node, "POST", "/v1/call/other/one", {}, key=backend)[0], 403)

    def check_erasures(self, language: str) -> None:
        need(self.node, "DELETE", f"/v1/users/{language}-leaving")
        self.eventually_equal(lambda: send(self.node, "GET", f"/v1/runs/{self.runs[f'{language}.leaving']}")[0], 404)
        for name in "erased", "leaving":
            self.assertEqual(post(self.node, f"{language}/{name}", "born", "born").status, 404, name)

    def continue_runs(self, language: str) -> None:
        failed = f"{language}.failed"
        self.runs[failed] = need(self.node, "POST", f"/v1/runs/{self.runs[failed]}/retry", {})["id"]
        for name in "planner", "reborn":
            need(self.node, "POST", f"/v1/runs/{self.runs[f'{language}.{name}']}/signals/go", {"input": None})
        outputs = dict.fromkeys(RUNS, NEW) | {"flow": ["zeta", "alpha"], "planner": "backend", "reborn": "backend"}
        self.check_outputs({f"{language}.{name}": output for name, output in outputs.items()})
        for name in RUNS:
            self.assertEqual(self.lines(f"{language}/{name}"), ["outside@old", "asked@old"], f"{language}/{name}")

    def check_lives(self, language: str) -> None:
        """Only the actor that still has its life gets its timer and its callbacks."""
        lines = ["born@old", "daily@new", "ended@new", "replied@new"]
        self.eventually_equal(lambda: sorted(self.lines(f"{language}/planner")), lines)
        self.eventually_equal(lambda: {"planner@new", "reborn@new"} - set(self.lines(f"{language}/later")), set())
        self.assertEqual(invoke(self.node, f"{language}/planner", "timers"), [["daily", "Europe/Berlin"]])
        self.assertEqual(self.lines(f"{language}/reborn"), ["again@old"])
        for name in "destroyed", "erased", "leaving":
            self.assertEqual(self.lines(f"{language}/{name}"), [], name)
        self.assertEqual(self.lines(f"{language}/refusing"), ["replayed@new"])

    def check_archive(self, name: str) -> None:
        self.is_restored = "backup" in name
        self.open(RELEASE / "tables" / name, None)
        self.node.wait_until("each partition has a leader", lambda: not self.get("/v1/deadletters")["leaderless"])
        self.check_saved_answers()
        for language in LANGUAGES:
            start_worker(language, self.mesh, self.node, NEW, None, PROGRAM)
            self.check_rows(language)
            self.check_events(language)
            self.check_migrations(language)
            self.check_slot(language)
            self.check_credentials(language)
            self.check_erasures(language)
            self.continue_runs(language)
        for owner, key in ("admin", None), ("shop", self.saved["secrets"]["shop"]):
            self.assertEqual(write_diary(self.node, NEW, key), [owner, NEW])
        self.succeed(self.node.command("deadletters", "replay", "--prefix", "/"))
        # The recording began at 10:00 UTC. The daily timer is due at noon, which is 13:00 in its zone.
        self.restart(2.5 * HOUR)
        for language in LANGUAGES:
            self.check_lives(language)
        self.assertCountEqual(effects(self.mesh), [f"{each}.{name}.deliver" for each in LANGUAGES for name in RUNS])
        self.assertEqual(self.get("/v1/deadletters")["dead_letters"], [])

    def test_a_killed_node(self) -> None:
        self.check_archive("killed.tar.xz")

    def test_a_stopped_node(self) -> None:
        self.check_archive("stopped.tar.xz")

    def test_a_backup(self) -> None:
        self.check_archive("mesh.backup.xz")


if __name__ == "__main__":
    unittest.main()
