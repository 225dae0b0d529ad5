"""Our declarations of NVML against NVIDIA's header and stub library, from conda-forge's cuda-nvml-dev."""

import ctypes
import json
import os
import re
import subprocess
import unittest
from pathlib import Path

import real_model
from support import ROOT, MeshCase

FOLDER = Path(__file__).with_name("gpus")
OURS = (ROOT / "Sources/Base/C/CNVML/nvml.h").read_text()
# The comment above each function type names the functions that have it.
FUNCTIONS = {
    name: kind
    for names, kind in re.findall(r"/// (nvml.*)\ntypedef .*?\(\*(\w+)\)", OURS)
    for name in names.split(", ")
}
CONSTANTS = {
    "nvml_success": "== NVML_SUCCESS",
    "nvml_not_supported": "== NVML_ERROR_NOT_SUPPORTED",
    "nvml_no_permission": "== NVML_ERROR_NO_PERMISSION",
    "nvml_not_found": "== NVML_ERROR_NOT_FOUND",
    "nvml_function_not_found": "== NVML_ERROR_FUNCTION_NOT_FOUND",
    "nvml_gpu_is_lost": "== NVML_ERROR_GPU_IS_LOST",
    "nvml_temperature_gpu": "== NVML_TEMPERATURE_GPU",
    "nvml_text_bytes": "== NVML_DEVICE_NAME_V2_BUFFER_SIZE",
}


class NVML(MeshCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        program = real_model.from_conda("cuda-nvml-dev", "13.2.51", "unused", build="*")
        if program is None:
            raise unittest.SkipTest("NOT TESTED HERE: there is no conda client in PATH")
        (cls.header,) = Path(program).parents[1].glob("targets/*/include/nvml.h")
        cls.stub = cls.header.parents[1] / "lib/stubs/libnvidia-ml.so"

    def compare(self, ours):
        """Compiles both headers together, with an assertion for each of our declarations."""
        lines = [f'#include "{self.header}"', ours, f'#include "{FOLDER / "same_declarations.h"}"']
        lines += [f"static_assert({name} {CONSTANTS[name]});" for name in re.findall(r"static const \w+ (\w+) =", ours)]
        lines += [f"static_assert(alike<decltype(&{name}), {kind}>);" for name, kind in FUNCTIONS.items()]
        structures = re.findall(r"/// `(\w+)`.*\nstruct (\w+) \{([^}]*)\}", ours)
        self.assertEqual(len(structures), ours.count("\nstruct "))
        for theirs, name, fields in structures:
            lines.append(f"SAME_SIZE({theirs}, {name});")
            lines += [f"SAME_FIELD({theirs}, {name}, {field});" for field in re.findall(r"(\w+);", fields)]
        command = [os.environ.get("CXX", "c++"), "-std=c++17", "-fsyntax-only", "-w", "-x", "c++", "-"]
        return subprocess.run(command, input="\n".join(lines), capture_output=True, text=True)

    def build_driver(self, *defines):
        library = self.mesh.folder / "libnvidia-ml.so.1"
        flags = ["-shared", "-fPIC", "-Werror", *defines, "-I", self.header.parent, "-o", library]
        subprocess.run([os.environ.get("CC", "cc"), *flags, FOLDER / "declared_nvml.c"], check=True)
        return library

    def probe(self, library):
        command = self.mesh.command("capabilities", "--probe", "--format", "json", "--nvml", library)
        return json.loads(self.succeed(command).stdout)

    def test_constants_structures_and_signatures_are_nvidias(self):
        self.succeed(self.compare(OURS))

    def test_the_comparison_notices_each_kind_of_mistake(self):
        for right, wrong in (
            ("gpu_is_lost = 15", "gpu_is_lost = 16"),
            ("free;\n    uint64_t used;", "used;\n    uint64_t free;"),
            ("    uint32_t memory;\n", ""),
            ("int32_t *number", "int64_t *number"),
            ("uint32_t index, nvml_device *device", "uint32_t index, nvml_device device"),
            (", uint32_t *pending", ""),
        ):
            with self.subTest(right):
                self.assertIn(right, OURS)
                self.assertNotEqual(self.compare(OURS.replace(right, wrong)).returncode, 0)

    def test_the_stub_has_every_function_that_the_node_loads(self):
        sources = [path.read_text() for path in (ROOT / "Sources").rglob("*.swift")]
        loaded = {name for text in sources if "import CNVML" in text for name in re.findall(r'"(nvml\w+)"', text)}
        self.assertEqual(loaded, set(FUNCTIONS))
        library = ctypes.CDLL(str(self.stub))
        self.assertEqual([name for name in loaded if not hasattr(library, name)], [])

    def test_a_node_with_the_stub_warns_and_works_without_gpus(self):
        node = self.mesh.create("alpha", "--nvml", self.stub)
        (warning,) = node.wait_until("it warns", lambda: [w for w in node.status()["node"]["warnings"] if "nvml" in w])
        self.assertIn("stub library", warning)
        self.assertEqual([key for key in node.status()["members"][0]["capabilities"] if key.startswith("gpu.")], [])
        self.assertEqual(node.request("POST", "/v1/call/meshnode/echo/x", "1").status, 200)
        self.assertEqual(node.stop(), 0)

    def test_the_stubs_banner_becomes_one_line(self):
        self.assertRegex(self.probe(self.stub)["failures"]["gpu"], r"\AnvmlInit_v2: [^\n!]*stub library.* \(9\)\Z")

    def test_what_a_driver_prints_is_not_taken_for_its_answer(self):
        probed = self.probe(self.build_driver("-DPRINTS"))
        self.assertEqual(probed["capabilities"].get("gpu.count"), "3", probed["failures"])

    def test_the_node_reads_a_driver_that_is_built_with_nvidias_header(self):
        probed = self.probe(self.build_driver())
        self.assertEqual(probed["failures"], {"gpu.2": "nvmlDeviceGetName: GPU is lost (15)"})
        expected = {
            **{"count": "3", "driver": "570.86", "cuda": "12.8", "0.model": "Model 0", "0.uuid": "GPU-0"},
            **{"0.memory.total": "24576MiB", "0.memory.free": "17408MiB", "0.utilization": "37%"},
            **{"0.temperature": "63C", "0.mig": "off", "1.mig": "on", "1.utilization": None},
            **{"1.mig.3.profile": "5g.20gb", "1.mig.3.uuid": "GPU-5", "1.mig.0.uuid": None},
            **{"2.uuid": None, "3.uuid": None, "4.memory.unified": "on"},
        }
        self.assertEqual({key: probed["capabilities"].get(f"gpu.{key}") for key in expected}, expected)


if __name__ == "__main__":
    unittest.main()
