"""A test case that starts this build on the data of a release, at the date of the recording."""

import json
import lzma
import tarfile
from pathlib import Path
from typing import Any
from urllib.parse import quote

from api_support import need, send
from released_support import Clock, Services, differences
from support import Failure, MeshCase

# isort: split
from agent_client import list_runs

OLD, NEW, HOUR = "old", "new", 3600


def lasting(view: dict[str, Any]) -> dict[str, Any]:
    """What a restart does not change of a run."""
    if view["ended"]:
        return view
    changing = {"attempts", "waiting_for", *([] if view["questions"] else ["status"])}
    steps = [step for step in view["steps"] if step["ended"]]
    return {**{name: value for name, value in view.items() if name not in changing}, "steps": steps}


class ReleasedCase(MeshCase):
    def get(self, path: str, **options: Any) -> Any:
        return need(self.node, "GET", path, **options)

    def view(self, name: str) -> Any:
        return self.get(f"/v1/runs/{self.runs[name]}")

    def open(self, archive: Path, services: Services | None, *flags: str, **variables: str) -> None:
        """The archive holds a data directory or a backup. The flags and the variables are the node's."""
        if services:
            self.services = services
            self.addCleanup(services.close)
        self.saved = json.loads(lzma.decompress(archive.with_name("runs.json.xz").read_bytes()))
        self.runs = dict(self.saved["runs"])
        self.clock = Clock(self.mesh.folder, self.saved["time"] + 60)
        environment = self.clock.environment | variables
        self.node = self.mesh.node("saved", "--http", f"{self.mesh.address}:0", *flags, environment=environment)
        if ".tar" in archive.suffixes:
            with tarfile.open(archive) as files:
                files.extractall(self.mesh.folder)
        else:
            backup = self.mesh.folder / archive.stem
            backup.write_bytes(lzma.decompress(archive.read_bytes()))
            restore = "restore", backup, "--accept-loss", "--no-paused", "--data", self.node.data
            self.succeed(self.mesh.command(*restore, environment=environment))
        self.succeed(self.mesh.command("data", "verify", "--data", self.node.data))
        self.node.start()

    def restart(self, seconds_later: float) -> None:
        self.assertEqual(self.node.stop(), 0)
        self.succeed(self.mesh.command("data", "verify", "--data", self.node.data))
        self.clock.set(self.saved["time"] + seconds_later)
        # Otherwise the node would take a gap of days for a jump of its clock, and put off deleting.
        (self.node.data / "time").unlink(missing_ok=True)
        self.node.start()

    def eventually_equal(self, read: Any, expected: Any) -> None:
        """Lists and usage may follow a run's end by a moment."""
        try:
            self.node.wait_until("the values are equal", lambda: read() == expected, 30)
        except Failure:
            self.assertEqual(read(), expected)

    def ended(self, name: str) -> Any:
        try:
            self.node.wait_until(f"{name} ends", lambda: self.view(name)["ended"])
        except Failure as failure:
            self.fail(f"{failure}\n{str(self.view(name))[-3000:]}")
        return self.view(name)

    def check_outputs(self, outputs: dict[str, Any]) -> None:
        for name, output in outputs.items():
            view = self.ended(name)
            self.assertEqual((view["status"], view["error"], view["output"]), ("completed", None, output), name)

    def check_retry_is_refused(self, run: str, step: str | None = None) -> None:
        """A retry, or a fork from the step, is refused in the preview and in fact, because the run has no table."""
        path = f"/v1/runs/{run}/retry"
        preview = send(self.node, "GET", f"{path}?from={quote(step)}" if step else path)
        for status, answer in preview, send(self.node, "POST", path, {"from": step} if step else {}):
            self.assertEqual(status, 409, answer)
            self.assertIn("its steps cannot be recognized", answer["error"]["message"])
            self.assertIn("start a new run", answer["error"]["hint"])

    def check_saved_answers(self) -> None:
        answers = {path: self.get(path) for path in self.saved["answers"]}
        self.assertEqual(differences(self.saved["answers"], answers), [])
        for run, view in self.saved["views"].items():
            if view["session"] != "long":
                found = self.get(f"/v1/runs/{run}")
                found["steps"] = [step for step in found["steps"] if step["ended"] or view["ended"]]
                self.assertEqual(differences(lasting(view), found, str(view["input"])[:60]), [])
        parents = {run: view["parent"] or "none" for run, view in self.saved["views"].items()}
        parent = min(parents.values())
        listed = [run["id"] for run in list_runs(self.node, f"parent={parent}") if run["id"] in parents]
        self.assertCountEqual(listed, [run for run in parents if parents[run] == parent])

    def check_repeated_requests(self) -> None:
        for request in self.saved["requests"]:
            options = {"headers": {**request["headers"], "Prefer": "respond-async"}, "key": request["key"]}
            repeated = need(self.node, "POST", request["path"], request["body"], **options)
            self.assertEqual(repeated["id"], self.runs[request["name"]], request["name"])
        self.assertEqual(send(self.node, "POST", request["path"], {"input": {"other": 1}}, **options)[0], 409)
