"""A seeded search for a base or a session that loses a file, and for packs that outlive their last holder."""

import http.client
import os
import random
import unittest
from pathlib import Path

from agent_support import AgentCase
from base_support import WithBases, of_base
from fault_support import WrongClock
from sandbox_support import RUN_CODE, rounds
from support import PATIENCE, Mesh, wait_until
from workspace_support import BROKEN, of_run, of_session, untar, write

FIRST, COUNT = map(int, os.environ.get("BASE_SEEDS", "1:2").split(":"))
FILE_BYTES = 400_000
GRACE_SECONDS = 130


class Lost(AssertionError):
    """A base or a session does not have the files that it should."""


class Search(WithBases, AgentCase):
    @classmethod
    def setUpClass(cls):
        """Each search has a node of its own."""

    def begin(self, seed, bug):
        self.mesh = self.enterContext(Mesh())
        self.clock, self.ahead = WrongClock(self.mesh), 0
        environment = {**self.clock.environment, "MESHLOCAL_PLANTED": bug, "MESHLOCAL_PARTITIONS": "8"}
        self.node = self.mesh.create("alpha", environment=environment)
        self.nodes = [self.node]
        self.mesh.wait_replicas()
        self.name, self.chance = self.coder(), random.Random(seed)
        self.bases, self.sessions = {}, {}

    def restart(self, seconds_later):
        self.node.kill()
        self.ahead += seconds_later
        self.clock.set(self.ahead)
        self.node.start()
        self.mesh.wait_replicas()

    def expire_until(self, bytes_max):
        def has_shrunk():
            self.restart(GRACE_SECONDS)
            return self.stored_bytes() < bytes_max

        wait_until(f"the node stores less than {bytes_max} bytes", has_shrunk, 3 * PATIENCE)

    def expire(self):
        """Lets time pass until a base is gone that was deleted after everything else."""
        before = self.stored_bytes()
        # The size varies between runs, so these bytes must not advance the search's generator.
        self.put_base(self.name, {"large": random.Random(0).randbytes(before + 2 * FILE_BYTES)}, "last")
        self.request("DELETE", of_base(self.name, "last"), status=204)
        self.expire_until(before + FILE_BYTES)
        self.restart(GRACE_SECONDS)

    def check(self):
        expected = {f"{of_base(self.name, name)}/workspace": files for name, files in self.bases.items()}
        expected |= {of_session(self.name, name): files for name, files in self.sessions.items()}
        for workspace, files in expected.items():
            try:
                response = self.node.request("GET", f"{workspace}/archive")
            except http.client.IncompleteRead as error:
                raise Lost(workspace) from error
            if response.status != 200 or untar(response.body) != files:
                raise Lost(workspace)

    def delete_base(self, name):
        self.request("DELETE", of_base(self.name, name), status=204)
        del self.bases[name]

    def delete_session(self, name):
        self.request("DELETE", f"/v1/agents/{self.name}/sessions/{name}?runs=true", status=204)
        del self.sessions[name]

    def step(self):
        base, session, path = (self.chance.choice(each) for each in (["default", "other"], "stuvw", "abc"))
        new = {path: self.chance.randbytes(FILE_BYTES)}
        named = {"base": base} if session not in self.sessions and base in self.bases else {}
        files = self.sessions.get(session, self.bases.get(named.get("base", "default"), {}))
        match self.chance.choice(["base", "base", "put", "run", "run", "take", "take", "drop", "delete", "kill"]):
            case "base":
                self.bases[base] = self.bases.get(base, {}) | new
                self.put_base(self.name, self.bases[base], base)
            case "put":
                replaces = self.chance.random() < 0.3
                self.put(self.name, new, session, replace=str(replaces).lower(), **named)
                self.sessions[session] = new if replaces else files | new
            case "run":
                self.ask(self.name, rounds(write("note", text := str(self.chance.random()))), session=session, **named)
                self.sessions[session] = files | {"note": text}
            case "take" if session in self.sessions:
                self.request("POST", of_base(self.name, base), {"session": session})
                self.bases[base] = files
            case "drop" if base in self.bases:
                self.delete_base(base)
            case "delete" if session in self.sessions:
                self.delete_session(session)
            case "kill":
                self.restart(0)

    def search(self, seed, bug=""):
        self.begin(seed, bug)
        for is_last in False, True:
            for _ in range(20):
                self.step()
            for name in list(self.bases) if is_last else []:
                self.delete_base(name)
            self.expire()
            self.check()
        for name in list(self.sessions):
            self.delete_session(name)
        # A session that begins again just after its deletion may leave a lease, which lasts for an hour.
        self.restart(3600)
        self.expire_until(FILE_BYTES)
        self.node.kill()

    def test_files_stay_with_their_holders_and_go_with_the_last(self):
        for seed in range(FIRST, FIRST + COUNT):
            with self.subTest(seed=seed):
                self.search(seed)

    def test_a_retry_holds_its_base_before_its_first_step(self):
        self.begin(1, "")
        # With the tool `workspace`, every run begins with a step that reads its guidance.
        self.name = self.coder(RUN_CODE)
        files, cue = {"a": self.chance.randbytes(FILE_BYTES)}, self.cue(BROKEN)
        self.put_base(self.name, files)
        run = self.ask(self.name, rounds(cue), "failed")["id"]
        cue.parts = ["done"]
        retry = self.wait_run(self.retry(run))["id"]
        wait_until("the first run is deleted", lambda: self.node.request("DELETE", f"/v1/runs/{run}").status == 204)
        self.request("DELETE", of_base(self.name), status=204)
        # The release passes through two stores, so it may be later than that of the first base that expires.
        for _ in range(2):
            self.expire()
        self.assertEqual(self.files(of_run(retry)), files)
        self.request("DELETE", f"/v1/runs/{retry}", status=204)
        self.expire_until(FILE_BYTES)

    def test_the_search_finds_a_planted_bug(self):
        with Mesh() as mesh:
            if b"MESHLOCAL_PLANTED" not in Path(mesh.binary).read_bytes():
                self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        with self.assertRaises(Lost):
            self.search(1, "unheld_base")


if __name__ == "__main__":
    unittest.main()
