"""Each preset against the rules of its engine, which the stand-ins follow."""

import json
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from gpu_rig import RADEON, RAPHAEL, RTX_3060, RTX_4090, Card, GPUCase, Machine, weights

MIB = 2**20
ON_DEMAND = {"min": 0}


class EngineCase(GPUCase):
    def remove(self, machine: Machine, *names: str) -> None:
        for name in names:
            self.succeed(self.node.command("delete", "model", name))
        self.wait("the engines have ended", lambda: not machine.engines())

    def failure(self, name: str, **spec: object) -> str:
        self.deploy(name, replicas=ON_DEMAND, **spec)
        status, message = self.ask(name)
        self.assertEqual(status, 503, message)
        self.succeed(self.node.command("delete", "model", name))
        return str(message)


class Llama(EngineCase):
    def test_an_integrated_gpu_is_used_only_by_name(self) -> None:
        machine = Machine(RAPHAEL, RADEON, build="Vulkan")
        self.start(machine)
        self.wait("both cards are known", lambda: len(self.gpus("alpha")) == 2)
        self.deploy("llama", gpu={"memory": "auto"})
        self.deploy("ollama", engine="ollama", gpu={"memory": "10GiB"})
        self.assertEqual([self.engine(name)["cards"] for name in ("llama", "ollama")], [[RADEON.name]] * 2)
        self.assertIn("reserved by", self.failure("full", gpu={"memory": "12GiB"}))
        named = f'gpu.model == "{RAPHAEL.name}"'
        self.assertIn(named, self.failure("large", gpu={"memory": "4GiB", "count": 2}))
        self.deploy("named", engine="ollama", gpu={"memory": "10GiB"}, requires=named)
        self.assertEqual(self.engine("named")["cards"], [RAPHAEL.name])

        # Nothing binds these to the card that they would get.
        small = {"gpu": {"memory": "1GiB"}, "requires": named}
        self.assertIn("cannot be bound to gpu.0", self.failure("vllm", engine="vllm", **small))
        variables = {"GGML_VK_VISIBLE_DEVICES": "1"}
        self.assertIn("spec.env sets GGML_VK", self.failure("moved", engine="ollama", env=variables, **small))

    def test_an_integrated_gpu_that_is_listed_alone_takes_no_overflow_from_nvidia(self) -> None:
        lister = self.mesh.folder / "lister"
        listing = f"Available devices:\n  Vulkan0: {RAPHAEL.name} (16128 MiB, 16000 MiB free)"
        log = f"ggml_vulkan: 0 = {RAPHAEL.name} (radv) | uma: 1 | fp16: 1"
        lister.write_text(f'#!/bin/sh\n[ "$1" = --list-devices ] && echo "{listing}" || echo "{log}"\n')
        lister.chmod(0o755)
        self.start(Machine(RTX_3060, flags=["--gpu-lister", str(lister)]))
        self.wait("both cards are known", lambda: len(self.gpus("alpha")) == 2)
        self.assertIn("to use its integrated GPU", self.failure("large", gpu={"memory": "14GiB"}))

    def test_the_reservation_holds_what_the_engine_takes(self) -> None:
        machine = Machine(RTX_4090, can_estimate=False)
        # As in llama.cpp's server images, and on a Jetson.
        machine.programs.append("llama")
        machine.cards[0]["uuid"] = machine.cards[0]["uuid"].removeprefix("GPU-")
        self.start(machine)
        self.file.write_bytes(weights(window=416))
        self.deploy("slots", gpu={"memory": "auto"})
        taken = self.engine("slots")["taken"]
        (replica,) = self.wait_ready("slots")
        self.assertEqual(taken, 4700 + 1024 + 4 * 416)
        self.assertEqual((replica["taken_bytes"], replica["reserved_bytes"]), (taken * MIB, (taken + 512) * MIB))
        self.assertFalse(self.view("slots").get("warnings"))
        self.assertEqual((machine.directory / "listings").read_text().splitlines()[0], "[]", "the node asked CUDA")
        self.remove(machine, "slots")

        # The card is now too full to list, and only the raised reservation shows that an eviction makes room.
        self.file.write_bytes(weights(unforeseen=18600))
        self.deploy("greedy", gpu={"memory": "auto"}, replicas=ON_DEMAND)
        taken = self.engine("greedy")["taken"]
        self.assertEqual(self.wait_ready("greedy")[0]["reserved_bytes"], taken * MIB)
        self.assertRegex(self.explain("greedy"), r"took 23\.\d+GiB at its start, which is more than the 6\.\d+GiB")
        self.file.write_bytes(weights(size=15000))
        self.deploy("next", gpu={"memory": "auto"}, replicas=ON_DEMAND)
        self.assertEqual(self.engine("next")["context"], 8192)
        self.assertEqual(self.wait_ready("next")[0]["reserved_bytes"], (15000 + 1024 + 512) * MIB)


class Others(EngineCase):
    def test_ollama_and_tgi_stay_within_their_reservations(self) -> None:
        machine = Machine(Card("NVIDIA A100-SXM4-80GB", 81920))
        self.start(machine)
        self.deploy("small", engine="ollama", gpu={"memory": "6GiB"})
        engine = self.engine("small")
        self.assertEqual((engine["context"], engine["taken"]), (32768, 6144 - 512))
        self.assertIn("the rest runs on the CPU", self.explain("small"))
        for source in "/models/m-00001-of-00002.gguf", "hf://acme/chat/m-00002-of-00002.gguf":
            self.refuse(self.try_deploy("split", engine="ollama", source=source), 1, "llama-gguf-split --merge")

        # They start at the same time, and the last ones fill the card.
        self.deploy("pair", engine="tgi", gpu={"memory": "36GiB"}, replicas={"min": 2})
        self.wait_ready("pair", 2)
        shares = [each["taken"] / (36 * 1024) for each in machine.engines() if "cache" in each]
        self.assertEqual([round(share, 2) for share in shares], [0.9, 0.9])

    def test_vllm_fits_its_context_and_a_failed_start_names_its_cause(self) -> None:
        machine = Machine(RTX_4090)
        self.start(machine)
        self.hub.push(weights())
        spec = {"engine": "vllm", "source": "hf://acme/chat", "gpu": {"memory": "4GiB"}}
        for name, token, cleaned in ("empty", "", None), ("line", "hf_other\n", "hf_other"):
            self.deploy(name, env={"HF_TOKEN": token}, **spec)
            engine = self.engine(name)
            self.assertEqual((engine["token"], engine["context"]), (cleaned, self.wait_ready(name)[0]["context"]))
        message = self.failure("long", args=["--max-model-len", "100000"], **spec)
        self.assertRegex(message, "ValueError: the KV cache holds only .* See root cause above")
        self.assertIn("loading the weights", self.node.log.read_text())
        for source in "hf://acme/chat@refs/pr/3/m.gguf", "hf://acme/chat@refs%2Fpr%2F3/m.gguf":
            self.refuse(self.try_deploy("slash", source=source), 1, "@COMMIT")

        machine.build = "CPU"
        machine.save()
        self.assertIn("took no memory on gpu.0", self.failure("cpu", **spec))

    def test_the_logged_output_of_an_engine_has_no_secrets(self) -> None:
        self.start(Machine())
        token, key = "hf_abcdefghijklmnop123", "abcdEFGH12345678zz"
        command = ["sh", "-c", 'echo "settings: $HF_TOKEN $2"; exit 1', "{port}", "--api-key", key]
        self.deploy("talks", engine=None, source=None, command=command, env={"HF_TOKEN": token}, replicas=ON_DEMAND)
        self.assertEqual(self.ask("talks")[0], 503)
        log = self.node.log.read_text()
        self.assertRegex(log, "INFO .*settings: ")
        self.assertNotRegex(log, f"{token}|{key}")

    def test_a_large_file_is_fetched_in_bounded_ranges(self) -> None:
        size, ranges = 2**30 + 1000, []

        class Hub(BaseHTTPRequestHandler):
            def do_HEAD(self) -> None:
                self.send_response(200)
                self.send_header("Content-Length", str(size))
                self.send_header("ETag", json.dumps("0" * 64))
                self.end_headers()

            def do_GET(self) -> None:
                """Breaks off its first answer, and refuses the next request."""
                ranges.append(self.headers.get("Range"))
                self.send_response(206 if len(ranges) == 1 else 400)
                self.send_header("Content-Length", str(2**30 if len(ranges) == 1 else 0))
                self.end_headers()
                self.wfile.write(bytes(2000 if len(ranges) == 1 else 0))

            def log_message(self, *_: object) -> None:
                pass

        hub = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Hub))
        threading.Thread(target=hub.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(hub.shutdown)
        self.start(Machine())
        self.failure(
            "large", source="hf://acme/chat/m.gguf", env={"HF_ENDPOINT": f"http://127.0.0.1:{hub.server_port}"}
        )
        self.assertEqual(ranges[0], f"bytes=0-{2**30 - 1}")
        self.assertRegex(ranges[1], r"^bytes=\d+-\d+$")


if __name__ == "__main__":
    unittest.main()
