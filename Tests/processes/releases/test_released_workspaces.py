"""The files that 0.3.0 has stored for sandboxes and workers open unchanged, and the runs that use them go on.

Tests/fixtures/make_workspace_directories.py made them.
"""

import hashlib
import io
import json
import tarfile
import unittest
from pathlib import Path
from typing import Any

from api_support import download, need, stored_files
from fixture_workers import FIXTURES, LAST_RELEASE, released_sdk, start_plans
from released_case import NEW, ReleasedCase
from released_workspaces import NOTES, SURVEY, WorkspaceServices, run_files
from sandbox_support import require_namespaces, rounds, shell

RELEASE = FIXTURES / "1d85fa5"


def digests(files: dict[str, str]) -> dict[str, str]:
    """Of the files among what `stored_files` returns."""
    return {path: hashlib.sha256(text.encode("latin-1")).hexdigest() for path, text in files.items() if path[-1] != "/"}


def surveyed(output: str) -> dict[str, str]:
    return {line[68:]: line[:64] for line in output.splitlines() if line[64:68] == "  ./"}


class ReleasedWorkspaces(ReleasedCase):
    def saved_files(self, agent: str, session: str | None) -> dict[str, str]:
        return next(files for *owner, files in self.saved["stored"] if owner == [agent, session])

    def post(self, agent: str, session: str | None, value: Any) -> Any:
        body = {"input": value, **({"session": session} if session else {})}
        run = need(self.node, "POST", f"/v1/agents/{agent}/run", body)
        self.assertEqual((run["status"], run["error"]), ("completed", None))
        return run["output"]

    def go_on(self, name: str, verb: str, body: Any) -> list[str]:
        """The results of all calls of the run that continues."""
        self.runs["next"] = need(self.node, "POST", f"/v1/runs/{self.runs[name]}/{verb}", body)["id"]
        view = self.ended("next")
        self.assertEqual((view["status"], view["error"]), ("completed", None))
        return json.loads(view["output"])

    def archived(self, session: str) -> dict[str, str]:
        """In the form of `stored_files`."""
        data = download(self.node, f"/v1/agents/coder/sessions/{session}/workspace/archive")
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            parents = {str(Path(name).parent) for name in archive.getnames()}
            files = {each.name: archive.extractfile(each).read().decode("latin-1") for each in archive if each.isfile()}
            return files | {f"{each.name}/": "" for each in archive if each.isdir() and each.name not in parents}

    def check_stored(self) -> None:
        for agent, session, files in self.saved["stored"]:
            self.assertEqual(stored_files(self.node, agent, session), files, session)
            if agent == "coder":
                self.assertEqual(self.archived(session), files, session)

    def check_run_files(self) -> None:
        for run, files in self.saved["run_files"].items():
            if self.saved["views"][run]["ended"]:
                self.assertEqual(run_files(self.node, run), files)

    def check_open_run_files(self) -> None:
        for name in "open", "alone":
            self.assertEqual(run_files(self.node, self.runs[name]), self.saved["run_files"][self.runs[name]])

    def check_ended(self) -> None:
        old, files = json.loads(self.view("ended")["output"])[-1], self.saved_files("coder", "ended")
        calls = SURVEY, shell("bin/first.sh; bin/plain"), shell("echo new >>data/raw/large.txt; rm empty")
        survey, scripts, _ = json.loads(self.post("coder", "ended", rounds(*calls)))
        self.assertEqual((survey, scripts), (old, "with a first line\nwithout one"))
        files = {**files, "data/raw/large.txt": files["data/raw/large.txt"] + "new\n"}
        del files["empty"]
        self.assertEqual((stored_files(self.node, "coder", "ended"), self.archived("ended")), (files, files))

    def check_rewind(self) -> None:
        """To before the first message that this build has got."""
        path = "/v1/agents/coder/sessions/untouched"
        self.post("coder", "untouched", text := rounds(shell("rm -r data hollow; echo new >log")))
        message = next(each["id"] for each in self.get(path)["messages"] if each["content"] == text)
        self.assertEqual(need(self.node, "POST", f"{path}/rewind", {"before": message})["files"], "restored")
        self.assertEqual(self.archived("untouched"), self.saved_files("coder", "untouched"))

    def check_open(self) -> None:
        """The recorded steps have written random numbers, so equal surveys show that they were not executed again."""
        *_, old, approved, new, script, last = self.go_on("open", "resume", {"input": True})
        self.assertEqual((new, approved, script.splitlines()[0]), (old, NEW, "without one"))
        files = stored_files(self.node, "coder", "open")
        self.assertEqual(digests(files), surveyed(last))
        self.assertRegex(files["log"], r"^earlier\n\d+\n\d+\nlater\n$")
        self.assertEqual((files["input.txt"], files["made/"]), ("from the caller\nmore\n", ""))
        listed = dict(run_files(self.node, self.runs["open"]))
        for name in "log", "data/second.txt":
            self.assertEqual(listed[name], files[name])

    def check_without_a_session(self) -> None:
        *_, old, approved, new = self.go_on("alone", "resume", {"input": True})
        self.assertEqual((new, approved), (old, NEW))

    def check_worker(self, release: Path | None) -> None:
        start_plans(
            self.mesh, self.node, "workspace_agents.py", **(released_sdk(self.mesh, release) if release else {})
        )
        for session in "kept", None:
            self.assertEqual(self.post("notes", session, {}), NOTES)
            self.assertEqual(self.post("notes", session, {"short.txt": "two\n"}), {**NOTES, "short.txt": "one\ntwo\n"})
            expected = {**self.saved_files("notes", session), "short.txt": "one\ntwo\n"}
            self.assertEqual(stored_files(self.node, "notes", session), expected)

    def check_archive(self, archive: str, sdk: Path | None) -> None:
        require_namespaces()
        self.open(RELEASE / "workspaces" / archive, WorkspaceServices(NEW))
        for check, *arguments in (
            [self.check_saved_answers],
            [self.check_stored],
            [self.check_run_files],
            [self.check_open_run_files],
            [self.check_ended],
            [self.check_rewind],
            [self.check_open],
            [self.check_without_a_session],
            [self.check_retry_is_refused, self.runs["failed"]],
            [self.check_worker, sdk],
            [self.check_run_files],
        ):
            with self.subTest(check.__name__):
                check(*arguments)

    def test_a_killed_node_of_1d85fa5_with_the_last_releases_sdk(self) -> None:
        self.check_archive("killed.tar.xz", LAST_RELEASE)

    def test_a_stopped_node_of_1d85fa5_with_this_sdk(self) -> None:
        self.check_archive("stopped.tar.xz", None)


if __name__ == "__main__":
    unittest.main()
