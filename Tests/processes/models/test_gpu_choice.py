"""Which card a replica gets, and how much of it, on machines with unequal or partly used GPUs."""

import os
import unittest

from gpu_rig import RADEON, RTX_3060, RTX_4090, Card, GPUCase, Machine, weights

MIB = 2**20
INTEGRATED = Card("Intel(R) Graphics (RPL-S)", 65536)


class Choice(GPUCase):
    def wrapper(self, name: str, script: str) -> str:
        path = self.mesh.folder / name
        path.write_text(f'#!/bin/sh\n{script}\nexec llama-server "$@"\n')
        path.chmod(0o755)
        return str(path)

    def start_listing(self, *cards: Card) -> Machine:
        """A node whose own llama.cpp lists the cards of all vendors."""
        machine = Machine(*cards, build="Vulkan")
        self.start(machine)
        self.wait("all cards are known", lambda: len(self.gpus("alpha")) == len(cards))
        return machine

    def test_vllm_gets_another_vendor_only_by_name(self) -> None:
        self.start_listing(RADEON)
        for requires in "gpu.memory.total >= 8GiB", 'gpu.model != "Tesla T4"':
            self.deploy("chat", engine="vllm", gpu={"memory": "8GiB"}, requires=requires, replicas={"min": 0})
            self.assertIn(f'such as gpu.model == "{RADEON.name}"', self.explain("chat"))
        for requires in f'gpu.model == "{RADEON.name}"', f'gpu.model in ["{RADEON.name}"]':
            self.deploy("chat", engine="vllm", gpu={"memory": "8GiB"}, requires=requires, replicas={"min": 0})
            self.assertIn("it has room on gpu.0", self.explain("chat"))

    def test_an_integrated_gpu_neither_sizes_a_share_nor_gets_a_cuda_build(self) -> None:
        machine = self.start_listing(RTX_3060, INTEGRATED)
        self.deploy("share", engine="vllm", gpu={"memory": "1GiB"}, args=["--gpu-memory-utilization=0.25"])
        self.assertEqual(self.wait_ready("share")[0]["reserved_bytes"], 3072 * MIB)

        # Only the integrated GPU has room for the usual context, and this program does not see it.
        self.file.write_bytes(weights(context=131072))
        program = self.wrapper("only-nvidia", "export GGML_VK_VISIBLE_DEVICES=0")
        (self.mesh.folder / "llama-fit-params").symlink_to(machine.directory / "bin/llama-fit-params")
        self.deploy("chat", program=program, gpu={"memory": "auto"})
        self.assertEqual(self.engine("chat")["cards"], [RTX_3060.name])
        self.assertEqual(self.view("chat")["failures"], [])

    def test_the_share_of_a_large_card_does_not_exclude_a_small_one(self) -> None:
        self.start(Machine(RTX_4090), Machine(RTX_3060))
        self.deploy(
            "chat",
            engine="vllm",
            gpu={"memory": "4GiB"},
            args=["--gpu-memory-utilization=0.75"],
            prefers=[{"weight": 5, "when": 'name == "alpha"'}],
            replicas={"min": 0},
        )
        self.assertEqual(self.engine("chat")["cards"], [RTX_4090.name])
        self.assertRegex(self.explain("chat"), "beta.*it has room on gpu.0")

    def test_the_context_fits_the_room_that_a_desktop_leaves(self) -> None:
        machine = Machine(RTX_3060)
        machine.install(self.mesh.folder / "desktop")
        (machine.directory / "taken" / f"{machine.cards[0]['uuid']}.{os.getpid()}.4000").touch()
        self.start(machine)
        self.file.write_bytes(weights(context=131072))
        for memory in "auto", "6GiB":
            with self.subTest(memory):
                name = memory.lower()
                self.deploy(name, gpu={"memory": memory})
                self.assertEqual(self.engine(name)["context"], 16384)
                self.assertEqual(self.wait_ready(name)[0]["reserved_bytes"], (4700 + 2048 + 512) * MIB)
                self.succeed(self.node.command("delete", "model", name))
                self.wait("its engine has ended", lambda: not machine.engines())

    def test_a_context_that_was_tuned_to_its_card_is_served(self) -> None:
        self.start(Machine(RTX_3060))
        self.file.write_bytes(weights(size=7900, context=131072))
        self.deploy("chat", gpu={"memory": "11GiB"}, args=["-c", "32768"])
        self.assertEqual(self.engine("chat")["taken"], 7900 + 4096)

    def test_a_program_that_cannot_list_its_devices_does_not_start(self) -> None:
        self.start(Machine(RTX_4090))
        old = 'case $1 in --list-devices) echo "error: invalid argument: $1" >&2; exit 1;; --help) exit;; esac'
        self.deploy("old", program=self.wrapper("old", old), gpu={"memory": "8GiB"})
        status, message = self.ask("old")
        self.assertEqual(status, 503)
        self.assertIn("does not know --list-devices", message)
        scripts = {
            "fails": "case $1 in --list-devices) echo no driver >&2; exit 1;; --help) exec echo --list-devices;; esac",
            "crashes": "case $1 in --list-devices | --help) echo no driver >&2; kill -KILL $$;; esac",
        }
        for name, script in scripts.items():
            self.deploy(name, program=self.wrapper(name, script), gpu={"memory": "6GiB"})
            status, message = self.ask(name)
            self.assertEqual(status, 503)
            self.assertRegex(message, "--list-devices' .*: no driver")

    def test_only_a_whole_repository_gets_its_pinned_commit(self) -> None:
        self.start(Machine(RTX_4090))
        commit = self.hub.push(weights())
        self.deploy("whole", engine="vllm", source="hf://acme/chat", gpu={"memory": "8GiB"})
        arguments = self.engine("whole")["arguments"]
        self.assertEqual(arguments[arguments.index("--revision") + 1], commit)
        self.deploy("file", source="hf://acme/chat/chat.gguf", gpu={"memory": "8GiB"})
        self.assertNotIn("--revision", self.engine("file")["arguments"])


if __name__ == "__main__":
    unittest.main()
