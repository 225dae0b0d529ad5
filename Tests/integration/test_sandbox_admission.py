"""A node admits sandboxes by its free memory. It reads the files of a control group from a directory of the test."""

import json
import os
import subprocess
import types
import unittest
from concurrent.futures import ThreadPoolExecutor

from sandbox_support import (
    RUN_CODE,
    STOPPED,
    SandboxCase,
    processes_with,
    python,
    require_namespaces,
    rounds,
    shell,
    sleeper,
)
from support import Mesh, wait_until

LIMIT_MIB = 1000
# The node keeps a fifth of its memory for itself.
SPARE_MIB = 800


@unittest.skipIf(subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode, "needs root")
class Admission(SandboxCase):
    @classmethod
    def setUpClass(cls) -> None:
        require_namespaces()
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        folder = cls.mesh.folder
        files = {"cgroup": "0::/", "mountinfo": f"1 1 0:1 / {folder} rw - cgroup2 cgroup2 rw"}
        for name, text in (files | {"memory.max": str(LIMIT_MIB << 20)}).items():
            (folder / name).write_text(text)
        script = 'for name in cgroup mountinfo; do mount --bind "$0/$name" /proc/$$/$name; done; exec "$@"'
        prefix = "unshare", "-m", "sh", "-ec", script, str(folder)
        cls.node = cls.mesh.create("alpha", host=types.SimpleNamespace(prefix=prefix, address=cls.mesh.address))
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def setUp(self) -> None:
        self.leave_spare(SPARE_MIB)

    def leave_spare(self, mebibytes: int) -> None:
        new = self.mesh.folder / "memory.new"
        new.write_text(str((SPARE_MIB - mebibytes) << 20))
        new.replace(self.mesh.folder / "memory.current")

    def limited(self, mebibytes: int) -> str:
        return self.coder({**RUN_CODE, "timeout": 600, "config": {"memory": f"{mebibytes}MiB"}})

    def hold(self, mebibytes: int) -> tuple[str, str]:
        """Starts a sandbox that stays. Returns its run, and the word by which its process is found."""
        command, word = sleeper()
        run = self.start(self.limited(mebibytes), rounds(shell(f"exec {command}")))
        wait_until("the program runs", lambda: processes_with(word))
        return run, word

    def waiting(self, mebibytes: int) -> str:
        run = self.start(self.limited(mebibytes), rounds(shell("echo ran")))
        reason = f"this node has too little free memory for a sandbox of {mebibytes} MiB"
        wait_until(reason, lambda: reason in (self.get(f"/v1/runs/{run}")["waiting_for"] or ""))
        return run

    def warnings(self, run: str) -> list[str]:
        return [warning for step in self.get(f"/v1/runs/{run}")["steps"] for warning in step.get("warnings") or []]

    def assert_runs_with_its_limit(self, run: str) -> None:
        self.assertEqual(self.wait_run(run)["output"], '["ran"]')
        self.assertEqual(self.warnings(run), [])

    def test_calls_wait_in_order_for_the_limits_of_others_while_a_chat_goes_on(self) -> None:
        first, word = self.hold(400)
        second, _ = self.hold(300)
        large = self.waiting(500)
        # It would fit, but must not keep the large one waiting.
        small = self.waiting(100)
        self.assertEqual(self.ask(self.agent(self.model(["hello"])))["output"], "hello")
        os.kill(processes_with(word)[0], 9)
        self.wait_run(first)
        for run in large, small:
            self.assert_runs_with_its_limit(run)
        self.cancel(second)
        self.wait_run(second, "canceled")

    def test_calls_that_start_together_and_fit_do_not_wait(self) -> None:
        agent = self.limited(100)
        with ThreadPoolExecutor(8) as pool:
            runs = list(pool.map(lambda _: self.ask(agent, rounds(shell("true"))), range(8)))
        for run in runs:
            kinds = [step["kind"] for step in self.get(f"/v1/runs/{run['id']}")["steps"]]
            self.assertEqual(kinds, ["model", "tool", "model"])

    def test_a_call_waits_until_another_program_frees_memory(self) -> None:
        self.leave_spare(30)
        run = self.waiting(200)
        self.leave_spare(200)
        self.assert_runs_with_its_limit(run)

    def test_a_call_that_is_alone_gets_what_the_node_can_spare(self) -> None:
        self.leave_spare(150)
        fill = "import time; held = b'x' * (100 << 20); open('/tmp/f', 'wb').write(held[:60 << 20]); time.sleep(25)"
        run = self.ask(self.limited(4096), rounds(shell("echo ran"), python(fill)))
        modest, greedy = json.loads(run["output"])
        self.assertEqual(modest, "ran")
        self.assertRegex(greedy, f"{STOPPED}.*150 MiB of memory")
        warning = "the sandbox has 150 MiB of memory instead of 4096 MiB, since this node can spare no more"
        self.assertEqual(self.warnings(run["id"]), [warning] * 2)

    def test_canceled_and_stopped_calls_give_their_memory_back(self) -> None:
        running, word = self.hold(500)
        for run in self.waiting(500), running:
            self.cancel(run)
            self.wait_run(run, "canceled")
        wait_until("the program has ended", lambda: not processes_with(word))
        self.result(shell("sleep 25"), {**RUN_CODE, "timeout": 1, "config": {"memory": "500MiB"}})
        self.assert_runs_with_its_limit(self.start(self.limited(SPARE_MIB), rounds(shell("echo ran"))))


if __name__ == "__main__":
    unittest.main()
