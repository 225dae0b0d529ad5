"""scripts/check-gpus with stand-ins for NVML, CUDA and nvidia-smi: it passes if they agree, and fails if not."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from support import ROOT

STAND_INS = Path(__file__).with_name("gpus")


class CheckGPUs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        sources = {
            "libnvidia-ml.so.1": ROOT / "Tests/processes/support/fake_nvml/nvml.c",
            "libcuda.so.1": STAND_INS / "cuda.c",
        }
        for name, source in sources.items():
            subprocess.run(
                [os.environ.get("CC", "cc"), "-shared", "-fPIC", "-o", cls.folder / name, source], check=True
            )
        program = cls.folder / "nvidia-smi"
        program.write_text(f"#!{sys.executable}\n{(STAND_INS / 'nvidia_smi.py').read_text()}")
        program.chmod(0o755)

    def check(self, status, driver, smi=None, **variables):
        """Returns the output. `driver` and `smi` are settings of fake_nvml."""
        (self.folder / "driver").write_text(f"full-uuids 1 {driver}")
        (self.folder / "smi").write_text(smi or driver)
        # With llama.cpp the script would go on to the machine's real GPUs.
        directories = [each for each in os.get_exec_path() if not Path(each, "llama-server").exists()]
        environment = {
            **{name: value for name, value in os.environ.items() if name != "CUDA_VISIBLE_DEVICES"},
            "PATH": os.pathsep.join([str(self.folder), *directories]),
            "LD_LIBRARY_PATH": f"{self.folder}:{os.environ.get('LD_LIBRARY_PATH', '')}".rstrip(":"),
            "MESHNODE_INHERIT": "FAKE_*",
            "FAKE_NVML": str(self.folder / "driver"),
            "FAKE_SMI": str(self.folder / "smi"),
            "FAKE_CUDA": self.enterContext(tempfile.TemporaryDirectory()),
            **variables,
        }
        command = [ROOT / "scripts/check-gpus", "--nvml", self.folder / "libnvidia-ml.so.1"]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=900)
        output = result.stdout + result.stderr
        self.assertEqual(result.returncode, status, output)
        self.assertNotIn("Traceback", output)
        return output

    def test_two_of_three_gpus_pass(self):
        output = self.check(0, "count 3", CUDA_VISIBLE_DEVICES="0,GPU-00000002")
        for words in ("reserved ['gpu.0', 'gpu.2']", "on gpu.2 as free again", "the other node answers"):
            self.assertIn(words, output)
        self.assertNotIn("skipped", output)

    def test_mig_instances_pass_without_a_reading_of_the_whole_gpu(self):
        output = self.check(0, "instances 2 memory 4")
        self.assertIn("reserved ['gpu.0.mig.", output)
        self.assertIn("skipped  the memory in use on gpu.0", output)

    def test_a_difference_from_nvidia_smi_fails(self):
        for driver, smi, words in (
            ("count 1", "count 2", "failed: gpu.count"),
            ("free 70000", "free 80000", "failed: gpu.0.memory.free"),
            ("instances 1", "instances 2", "failed: instances of gpu.0"),
            ("init 9", "count 1", "Driver Not Loaded"),
        ):
            with self.subTest(words):
                self.assertIn(words, self.check(1, driver, smi))

    def test_an_engine_on_the_wrong_gpu_fails(self):
        output = self.check(1, "count 1", FAKE_CUDA_DEVICES="GPU-00000005-0000")
        self.assertRegex(output, r"failed: node .* the engine sees \['00000005-")


if __name__ == "__main__":
    unittest.main()
