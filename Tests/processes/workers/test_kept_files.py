"""The files of a run that completes are stored, and only its owner sees them."""

import asyncio
import io
import tarfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from access_support import AccessCase
from sdk_support import start_worker
from support import PATIENCE, wait_until
from workspace_support import Working

# isort: split
from meshnode import AgentMesh

AGENTS = Path(__file__).with_name("keeping_agents.py")


def full_workspace() -> bytes:
    """An archive of 8 GiB, in which all files but one are hard links."""
    size = 1 << 20
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
        first = tarfile.TarInfo("0")
        first.size = size
        archive.addfile(first, io.BytesIO(bytes(size)))
        for number in range(1, (8 << 30) // size):
            link = tarfile.TarInfo(str(number))
            link.type, link.linkname = tarfile.LNKTYPE, "0"
            archive.addfile(link)
    return buffer.getvalue()


class KeptFiles(Working, AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, AGENTS)

    def waiting(self, **request: Any) -> str:
        run = self.start("keeper", {**request, "waits": True})
        wait_until("the run has written", lambda: self.get(f"/v1/runs/{run}")["status"] == "input_required")
        return run

    def resume(self, run: str) -> None:
        self.request("POST", f"/v1/runs/{run}/resume", {"input": "yes"})

    def test_the_appends_of_overlapping_runs_merge(self) -> None:
        # The file outgrows what is stored inline.
        lines = [f"{number:02}" * 2_000 + "\n" for number in range(20)]
        early = self.waiting(file="log", text=lines[0], appends=True)
        with ThreadPoolExecutor(len(lines)) as pool:
            list(pool.map(lambda line: self.ask("keeper", {"file": "log", "text": line, "appends": True}), lines[1:]))
        self.resume(early)
        self.wait_run(early)
        self.assertCountEqual(self.ask("keeper", {"file": "log"})["output"].splitlines(keepends=True), lines)

    def test_a_run_that_would_undo_another_runs_write_fails_and_holds_up_no_other(self) -> None:
        for expected in "b", "bb":
            late = self.waiting(file="list", text="a")
            self.ask("keeper", {"file": "list", "text": "b"})
            self.resume(late)
            error = self.wait_run(late, "failed")["error"]
            self.assertEqual(error["code"], "conflict")
            self.assertIn("/state/list", error["message"])
            self.assertEqual(self.ask("keeper", {"file": "list"})["output"], expected)

    def test_a_retry_conflicts_again_until_it_repeats_the_read(self) -> None:
        run = self.start("editor", "late")
        wait_until("the run asks", lambda: self.get(f"/v1/runs/{run}")["status"] == "input_required")
        self.ask("editor", "early")
        self.resume(run)
        self.assertEqual(self.wait_run(run, "failed")["error"]["code"], "conflict")
        retry = self.request("POST", f"/v1/runs/{run}/retry", {}, status=202)["id"]
        self.assertEqual(self.wait_run(retry, "failed")["error"]["code"], "conflict")
        fork = self.request("POST", f"/v1/runs/{run}/retry", {"from": "read#0"}, status=202)["id"]
        wait_until("the run asks", lambda: self.get(f"/v1/runs/{fork}")["status"] == "input_required")
        self.resume(fork)
        self.assertEqual(self.wait_run(fork)["output"], "earlylate")

    def test_each_owner_has_its_own_files(self) -> None:
        ann, bob = self.key(), self.key()
        self.ask("keeper", {"file": "note", "text": "admin"})
        for key, text, expected in (ann, "a", "a"), (bob, "b", "b"), (ann, "c", "ac"):
            self.assertEqual(self.run_as(key, "keeper", {"file": "note", "text": text})["output"], expected)
        files, of_ann = "/v1/agents/keeper/files", f"?owner={self.name_of(ann)}"
        self.assertEqual(self.node.request("GET", f"{files}/note{of_ann}").body, b"ac")
        self.request("DELETE", files + of_ann, status=204)
        self.assertEqual([self.run_as(key, "keeper", {"file": "note"})["output"] for key in (ann, bob)], ["", "b"])
        self.assertEqual(self.node.request("GET", f"{files}/note?owner=").body, b"admin")

    def test_shared_files_show_the_admin_tokens_files_to_every_owner(self) -> None:
        def common(text: str) -> str:
            with open("/state/common", "a") as file:
                file.write(text)
            return Path("/state/common").read_text()

        async def run(state: Any, key: str | None, text: str) -> str:
            worker = AgentMesh(data=self.node.data, state=state)
            worker.agent(common)
            async with worker:
                call = partial(self.run_as, key) if key else self.ask
                return (await asyncio.to_thread(call, "common", text))["output"]

        for state, key, text, expected in ("auto", None, "a", "a"), ("shared", self.key(), "b", "ab"):
            self.assertEqual(asyncio.run(asyncio.wait_for(run(state, key, text), PATIENCE)), expected)

    def test_a_run_fails_if_its_session_cannot_take_its_files(self) -> None:
        self.put("keeper", full_workspace(), session="full")
        error = self.ask("keeper", {"file": "more", "text": "a"}, "failed", session="full")["error"]
        self.assertEqual(error["code"], "too_large")
        self.assertIn("the session has not got this run's files", error["message"])
        self.assertEqual(self.ask("keeper", {"file": "more"}, session="full")["output"], "")
