"""Retention, deleted names, exports and compressed backups."""

import json
import pathlib
import unittest

from growth_support import ECHO, WAIT, GrowthCase

LZ4_MAGIC = bytes.fromhex("04224d18")


class Keeping(GrowthCase):
    def wait_gone(self, path: str) -> None:
        self.eventually(f"{path} is gone", lambda: not self.exists(path))

    def outlast(self, seconds: int) -> None:
        """Waits until a run and a session that begin now, and are kept for so long, have been deleted."""
        flow = self.flow(ECHO, retention={"runs": f"{seconds}s", "sessions": f"{seconds}s"})
        self.wait_gone(f"/v1/runs/{self.ask(flow, session='ann')['id']}")
        self.wait_gone(f"/v1/agents/{flow}/sessions/ann")

    def exported(self, file: pathlib.Path) -> list[str]:
        return [json.loads(line)["id"] for line in file.read_text().splitlines()]

    def test_an_agents_retention_changes_for_what_exists(self) -> None:
        short = {"runs": "4s", "sessions": "4s"}
        raised, lowered, plain = self.flow(ECHO, retention=short), self.flow(ECHO), self.flow(ECHO)
        runs = [self.ask(flow, session="ann")["id"] for flow in (lowered, plain, raised)]
        self.flow(ECHO, raised, retention={"runs": "30d", "sessions": "forever"})
        self.flow(ECHO, lowered, retention=short)
        self.outlast(5)
        self.wait_gone(f"/v1/agents/{lowered}/sessions/ann")
        self.assertEqual([self.exists(f"/v1/runs/{run}") for run in runs], [True] * 3)
        for flow, count in (raised, 1), (plain, 1), (lowered, 0):
            self.assertEqual(len(self.get(f"/v1/sessions?agent={flow}")["sessions"]), count)

    def test_a_retention_has_bounds(self) -> None:
        for retention in (
            {"runs": "0s"},
            {"runs": "366d"},
            {"runs": "forever"},
            {"sessions": "soon"},
            {"run": "1d"},
            {"runs": 30},
        ):
            self.apply_as(None, "Flow", "unbounded", {"flow": ECHO, "retention": retention}, status=400)

    def test_the_nodes_retention_changes_for_what_exists(self) -> None:
        self.addCleanup(self.restart)
        flow, waiting = self.flow(ECHO), self.flow(WAIT)
        parent = self.flow(flow, retention={"runs": "1d", "sessions": "forever"})
        self.ask(flow, session="old")
        self.restart("--run-retention", "6s", "--session-retention", "1s")
        family, busy = self.ask(parent, session="kept")["id"], self.start(waiting, session="busy")
        (child,) = self.runs(f"parent={family}", 1)
        self.wait_gone(f"/v1/runs/{self.ask(flow)['id']}")
        self.wait_gone(f"/v1/agents/{flow}/sessions/old")
        for path in f"agents/{parent}/sessions/kept", f"agents/{waiting}/sessions/busy", f"runs/{child}":
            self.assertTrue(self.exists(f"/v1/{path}"), path)
        ended = self.ask(flow)["id"]
        self.restart("--run-retention", "8760h")
        self.signal(busy)
        self.wait_run(busy)
        self.outlast(7)
        self.assertEqual([self.exists(f"/v1/runs/{run}") for run in (ended, busy)], [True, True])

    def test_a_deleted_name_leaves_room_and_stays_its_teams(self) -> None:
        red, blue = (self.key("admin", namespace=name) for name in ("red", "blue"))
        head = {"apiVersion": "meshnode/v1", "kind": "Flow", "spec": {"flow": ECHO}}
        for start in 0, 256:
            flows = (json.dumps({**head, "metadata": {"name": f"red{n}"}}) for n in range(start, start + 256))
            body = "\n---\n".join(flows).encode()
            self.fetch(red, "POST", "/v1/definitions", body, headers={"Content-Type": "application/yaml"})
        self.apply_as(red, "Flow", "red-new", {"flow": ECHO}, status=409)
        self.fetch(red, "DELETE", "/v1/definitions/red0?kind=Flow", status=204)
        self.apply_as(red, "Flow", "red-new", {"flow": ECHO})
        self.apply_as(blue, "Flow", "red0", {"flow": ECHO}, status=409)
        self.fetch(red, "DELETE", "/v1/definitions/red1?kind=Flow", status=204)
        self.apply_as(red, "Flow", "red0", {"flow": ECHO})

    def test_an_export_adds_late_runs_once_also_after_a_move(self) -> None:
        flow, file = self.flow(WAIT), self.mesh.folder / "late.jsonl"
        command = ("runs", "export", "--agent", flow, "--output", file)
        late, early = self.start(flow), self.start(flow)
        self.signal(early)
        view = self.wait_run(early)
        self.runs(f"agent={flow}&status=completed", 1)
        self.runs(f"agent={flow}", 2)
        for added in 1, 0:
            self.assertEqual(self.cli_json(*command), {"exported": added, "open": 1, "gone": 0})
        self.assertEqual(json.loads(file.read_text()), {**view, "steps": self.get(f"/v1/runs/{early}/steps")["steps"]})
        file.rename(self.mesh.folder / "moved.jsonl")
        self.cancel(late)
        self.wait_run(late, "canceled")
        for _ in range(2):
            self.cli(*command)
            self.assertEqual(self.exported(file), [late])
        self.assertIn("same options", self.node.command("runs", "export", "--output", file).stderr)
        for flags in ["--search", "x"], ["--stalled"], ["--status", "running"]:
            self.refuse(self.node.command("runs", "export", *flags), 2)

    def test_an_export_fails_if_runs_may_have_expired_since_the_last_one(self) -> None:
        flow, file = self.flow(ECHO, retention={"runs": "1s"}), self.mesh.folder / "expired.jsonl"
        command = ("runs", "export", "--agent", flow, "--output", file)
        self.cli(*command)
        self.wait_gone(f"/v1/runs/{self.ask(flow)['id']}")
        self.refuse(self.node.command(*command), 1, "export more often than runs expire")

    def test_a_killed_export_continues_with_each_run_once(self) -> None:
        leaf, file = self.flow(ECHO), self.mesh.folder / "killed.jsonl"
        self.ask(self.flow({"each": leaf}), list(range(40)))
        runs = self.runs(f"agent={leaf}&status=completed", 40)
        command = ("runs", "export", "--agent", leaf, "--output", file)
        export = self.mesh.spawn(*command, node=self.node).process
        self.node.wait_until("it writes", lambda: file.exists() and file.stat().st_size, poll=0.001)
        export.kill()
        export.wait()
        if json.loads(file.with_suffix(".jsonl.cursor").read_text())["isWriting"]:
            with file.open("a") as partial:
                partial.write('{"id": "cut')
        self.cli(*command)
        self.assertEqual(self.exported(file), runs[::-1])

    def test_an_export_leaves_a_changed_file_alone_and_takes_a_corrected_filter(self) -> None:
        flow, file = self.flow(ECHO), self.mesh.folder / "changed.jsonl"
        run = self.ask(flow)["id"]
        self.runs(f"agent={flow}&status=completed", 1)
        self.assertIn("no run matches", self.node.command("runs", "export", "--agent", "typo", "--output", file).stderr)
        command = ("runs", "export", "--agent", flow, "--output", file)
        self.cli(*command)
        self.assertEqual(self.exported(file), [run])
        whole = file.read_text()
        for text in whole + "{}\n", whole[:-5], whole.replace(run, run[::-1]), "{}\n" * len(whole):
            file.write_text(text)
            self.refuse(self.node.command(*command), 1, "was changed since the last export")
            self.assertEqual(file.read_text(), text)

    def test_a_backup_is_read_in_both_forms_and_only_whole(self) -> None:
        run = self.ask(self.flow(ECHO), "again and " * 20_000)
        packed, plain, cut = (self.mesh.folder / name for name in ("packed", "plain", "cut"))
        self.cli("backup", packed)
        self.cli("backup", plain, "--uncompressed")
        self.assertEqual([file.read_bytes().startswith(LZ4_MAGIC) for file in (packed, plain)], [True, False])
        self.assertLess(packed.stat().st_size, plain.stat().st_size / 2)
        self.assertEqual(self.cli_json("backup", "--verify", plain)["state_bytes"], plain.stat().st_size)
        self.assertGreater(self.cli_json("backup", "--verify", packed)["state_bytes"], 2 * packed.stat().st_size)
        for file in packed, plain:
            content = file.read_bytes()
            for length in 3, len(content) // 2, len(content) - 1:
                with self.subTest(file.name, length=length):
                    cut.write_bytes(content[:length])
                    self.refuse(self.mesh.command("backup", "--verify", cut), 1)
            node = self.mesh.node(f"from-{file.name}")
            self.refuse(self.mesh.command("restore", cut, "--data", node.data), 1)
            self.succeed(self.mesh.command("restore", file, "--data", node.data))
            self.assertEqual(self.get(f"/v1/runs/{run['id']}", node=node.start())["output"], run["output"])
            node.kill()


if __name__ == "__main__":
    unittest.main()
