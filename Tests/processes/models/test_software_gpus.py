"""scripts/check-gpus with the real llama.cpp, on two software Vulkan devices that no node declares."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from gpu_rig import RTX_4090, GPUCase, Machine
from support import ROOT

LLAMA = Path(os.environ.get("MESHNODE_TEST_LLAMA", "/nonexistent"))


# CI must run the tests.
@unittest.skipUnless(
    (LLAMA / "bin/llama-server").exists() or os.environ.get("CI"),
    "NOT TESTED HERE: there is no llama.cpp (scripts/setup installs it with micromamba)",
)
class SoftwareGPUs(unittest.TestCase):
    def check(self, status: int, devices: str, programs: Path = LLAMA / "bin") -> str:
        """llama.cpp skips a software device unless it is named, and makes two devices of one that is named twice."""
        environment = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "GGML_VK_VISIBLE_DEVICES": devices,
            # These hide the machine's physical GPUs.
            "VK_DRIVER_FILES": str(LLAMA / "share/vulkan/icd.d"),
            "CUDA_VISIBLE_DEVICES": "",
        }
        command = [ROOT / "scripts/check-gpus"]
        result = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=900)
        output = result.stdout + result.stderr
        self.assertEqual(result.returncode, status, output)
        self.assertNotIn("Traceback", output)
        return output

    def test_a_model_answers_from_its_device_and_survives_its_node_without_the_hub(self) -> None:
        output = self.check(0, "0,0")
        self.assertRegex(output, r"with the hub down, (left|right) got the file")
        self.assertRegex(output, r"was killed, and (left|right) answered")
        for index in 0, 1:
            self.assertRegex(output, rf"reserved gpu\.{index} \(llvmpipe.*buffers on \['Vulkan{index}'\]")
        self.assertIn("buffers on no GPU", output)
        self.assertIn("every check passed", output)

    def test_the_check_fails_if_the_engine_has_no_gpu(self) -> None:
        self.assertIn("failed: llama-server lists no GPU", self.check(1, ""))

    def test_the_check_fails_if_the_engine_answers_from_the_cpu(self) -> None:
        programs = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (programs / "llama-fit-params").symlink_to(LLAMA / "bin/llama-fit-params")
        (programs / "llama-server").write_text(f'#!/bin/sh\nexec "{LLAMA}/bin/llama-server" "$@" --device none\n')
        (programs / "llama-server").chmod(0o755)
        self.assertRegex(self.check(1, "0", programs), r"failed: .* reserved gpu\.0 .*buffers on \[\]")


@unittest.skipUnless(
    (LLAMA / "bin/llama-server").exists() or os.environ.get("CI"),
    "NOT TESTED HERE: there is no llama.cpp (scripts/setup installs it with micromamba)",
)
class RealEstimator(GPUCase):
    def test_a_device_that_the_lister_passes_over_gets_no_replica(self) -> None:
        # No software device is integrated, so the wrapper makes llama.cpp pass over the first one.
        lister = self.mesh.folder / "lister"
        lister.write_text(
            f'#!/bin/sh\nexport GGML_VK_VISIBLE_DEVICES=0,0 VK_DRIVER_FILES="{LLAMA}/share/vulkan/icd.d"\n'
            f'exec "{LLAMA}/bin/llama-server" "$@" --device Vulkan1\n'
        )
        lister.chmod(0o755)
        self.start(Machine(flags=["--gpu-lister", str(lister)]))
        self.wait("both devices are known", lambda: len(self.gpus("alpha")) == 2)
        self.deploy("chat", gpu={"memory": "16MiB"}, replicas={"min": 0})
        self.assertIn("it has room on gpu.1", self.explain("chat"))
        self.assertIn("to use its integrated GPU", self.deploy("both", gpu={"memory": "16MiB", "count": 2}))

    def test_a_failed_estimate_names_its_first_cause(self) -> None:
        self.start(Machine(RTX_4090, build="Vulkan"))
        # The stand-in lists the devices, and the real estimator beside it reads the file.
        programs = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (programs / "llama-fit-params").symlink_to(LLAMA / "bin/llama-fit-params")
        (programs / "llama-server").write_text('#!/bin/sh\nexec llama-server "$@"\n')
        (programs / "llama-server").chmod(0o755)
        self.file.write_text("<html>This is the page of a model, and not its file.</html>")
        variables = {"GGML_VK_VISIBLE_DEVICES": "0", "VK_DRIVER_FILES": str(LLAMA / "share/vulkan/icd.d")}
        self.deploy("chat", gpu={"memory": "auto"}, program=str(programs / "llama-server"), env=variables)
        status, message = self.ask("chat")
        self.assertEqual(status, 503)
        self.assertIn("expected 'GGUF'", message)


if __name__ == "__main__":
    unittest.main()
