"""GPUs of any vendor are advertised, and replicas with a lost GPU or a broken engine are replaced."""

import itertools
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from gpu_rig import BAD_REQUEST, HERE, RADEON, RTX_4090, GPUCase, Machine
from support import PATIENCE, MeshCase, wait_until

LISTING = f"echo 'Available devices:'; echo '  Vulkan0: {RADEON.name} (24560 MiB, 20000 MiB free)'"


class Lister(MeshCase):
    def lister(self, script: str) -> Path:
        program = self.mesh.folder / "llama-server"
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
        return program

    def probe(self, *flags: object) -> Any:
        command = ["env", "-u", "MESHNODE_GPU_LISTER", f"PATH={self.mesh.folder}", self.mesh.binary]
        command += ["capabilities", "--probe", "--format", "json", "--nvml", "none", *map(str, flags)]
        return json.loads(subprocess.run(command, capture_output=True, check=True, timeout=PATIENCE).stdout)

    def test_the_flag_chooses_the_lister(self) -> None:
        self.assertEqual(self.probe("--gpu-lister", "auto")["failures"], {})
        program = self.lister(LISTING)
        for flags in [], ["--gpu-lister", "none"]:
            self.assertNotIn("gpu.count", self.probe(*flags)["capabilities"])
        for setting in "auto", program:
            told = self.probe("--gpu-lister", setting)["capabilities"]
            facts = [told[f"gpu.0.{key}"] for key in ("model", "backend", "memory.total", "memory.free")]
            self.assertEqual(facts, [RADEON.name, "vulkan", "24560MiB", "20000MiB"])
        self.refuse(self.mesh.command("capabilities", "--probe", "--gpu-lister", "often"), 2, "often", "auto")

    def test_a_lister_that_fails_is_quoted(self) -> None:
        program = self.lister("echo 'error: invalid argument: --list-devices' >&2; exit 1")
        for path, words in (program, "invalid argument"), (self.mesh.folder / "missing", "No such file"):
            self.assertRegex(self.probe("--gpu-lister", path)["failures"]["gpu.lister"], f"{words}.*--gpu-lister")

    def test_a_lister_that_crashes_counts_only_if_it_has_named_a_device(self) -> None:
        told = self.probe("--gpu-lister", self.lister(f"{LISTING}; kill -KILL $$"))
        self.assertEqual((told["capabilities"]["gpu.0.model"], told["failures"]), (RADEON.name, {}))
        for end in "kill -KILL $$", "exit 1":
            told = self.probe("--gpu-lister", self.lister(f"echo 'Available devices:'; {end}"))
            self.assertIn("failed before it had listed a device", told["failures"]["gpu.lister"])
        self.assertEqual(self.probe("--gpu-lister", self.lister("echo 'Available devices:'"))["failures"], {})

    def test_a_lister_blocks_no_signal_so_that_its_alarm_can_end_it(self) -> None:
        program = self.mesh.folder / "llama-server"
        script = "import signal; print('blocked:', signal.pthread_sigmask(signal.SIG_BLOCK, []), signal.alarm(0) > 0)"
        program.write_text(f"#!{sys.executable}\n{script}\n")
        program.chmod(0o755)
        self.assertIn("blocked: set() True", self.probe("--gpu-lister", program)["failures"]["gpu.lister"])

    def test_a_node_starts_and_stops_while_its_lister_hangs(self) -> None:
        mark = self.mesh.folder / "lister.pid"
        program = self.lister(f"echo $$ > {mark}; exec sleep 600")
        node = self.mesh.create("alpha", "--gpu-lister", program)
        node.wait_until("the host is advertised", lambda: "cpu.cores" in node.status()["members"][0]["capabilities"])
        pid = node.wait_until("the lister runs", lambda: mark.exists() and mark.read_text().strip())
        self.assertTrue(Path("/proc", pid).exists())
        self.assertEqual(node.stop(), 0)
        wait_until("the lister is gone", lambda: not self.mesh.processes(), seconds=15)


class Devices(GPUCase):
    def test_other_vendors_follow_nvidia_and_two_nodes_agree(self) -> None:
        machine = Machine(RADEON, RTX_4090, RADEON, build="Vulkan")
        self.start(machine, machine)
        self.wait("all GPUs are known", lambda: len(self.gpus("alpha")) == len(self.gpus("beta")) == 3)
        self.assertEqual(self.gpus("alpha"), self.gpus("beta"))
        self.assertEqual(len(set(self.gpus("alpha"))), 3)
        told = self.capabilities("alpha")
        self.assertEqual([told[f"gpu.{number}.backend"] for number in range(3)], ["cuda", "vulkan", "vulkan"])

    def test_a_lost_card_loses_its_replica_without_any_request(self) -> None:
        machine = Machine(RTX_4090, RTX_4090)
        self.start(machine)
        self.deploy("chat", gpu={"memory": "8GiB"})
        (uuid,) = self.engine("chat")["uuids"]
        machine.lose([card["uuid"] for card in machine.cards].index(uuid))
        self.wait("the replica fails", lambda: "its GPU is lost" in json.dumps(self.view("chat")["failures"]))
        self.wait_ready("chat")
        self.assertNotEqual(self.engine("chat")["uuids"], [uuid])


class BrokenEngines(GPUCase):
    def pids(self, machine: Machine) -> set[int]:
        return {engine["pid"] for engine in machine.engines()}

    def test_only_a_broken_engine_loses_its_replica_and_no_good_request_fails(self) -> None:
        machine = Machine(RTX_4090)
        self.start(machine)
        self.deploy("chat", gpu={"memory": "8GiB"}, replicas={"min": 2})
        self.wait_ready("chat", 2)
        pids = self.pids(machine)
        for _ in range(7):
            self.assertEqual(self.ask("chat", BAD_REQUEST), (500, "Compute error."))
        self.assertEqual((self.pids(machine), self.view("chat")["failures"]), (pids, []))

        broken = min(pids)
        machine.break_engine(broken)
        numbers = itertools.count()

        def is_gone() -> bool:
            self.assertNotEqual(self.engine("chat", f"question {next(numbers)}")["pid"], broken)
            return broken not in self.pids(machine)

        self.wait("the broken engine is gone", is_gone)
        self.wait("its words are shown", lambda: "Compute error." in json.dumps(self.view("chat")["failures"]))

    def test_a_command_is_tested_with_its_last_good_request(self) -> None:
        machine = Machine()
        self.start(machine)
        command = [sys.executable, str(HERE / "gpu_engine.py"), "llama-server", "-m", "{source}", "--port", "{port}"]
        self.deploy("own", engine=None, command=command)
        self.wait_ready("own")
        (pid,) = self.pids(machine)
        # In the first round, the engine has never answered a request.
        for _ in range(2):
            self.assertEqual([self.ask("own", BAD_REQUEST)[0] for _ in range(4)], [500] * 4)
            self.assertEqual(self.engine("own")["pid"], pid)
        machine.break_engine(pid)
        self.assertEqual([self.ask("own")[0] for _ in range(3)], [500] * 3)
        self.assertNotEqual(self.engine("own")["pid"], pid)
