"""An engine runs on its reserved GPUs and within its reservation. The GPUs and the engines are stand-ins."""

import unittest

from gpu_rig import RTX_3060, RTX_4090, GPUCase, Machine, weights

MIB = 2**20


class Devices(GPUCase):
    def test_an_engine_that_sees_no_gpu_fails_with_the_cause(self) -> None:
        self.start(Machine(RTX_4090, build="CPU"))
        self.deploy("chat", gpu={"memory": "8GiB"})
        status, message = self.ask("chat")
        self.assertEqual(status, 503)
        self.assertIn("llama-server sees no GPU", message)

    def test_a_vulkan_build_uses_only_the_reserved_cards(self) -> None:
        machine = Machine(RTX_4090, RTX_3060, RTX_4090, build="Vulkan")
        self.start(machine)
        for index in 1, 2:
            uuid = machine.cards[index]["uuid"]
            self.deploy(f"chat{index}", gpu={"memory": "8GiB"}, requires=f'gpu.uuid == "{uuid}"')
            self.assertEqual(self.engine(f"chat{index}")["uuids"], [uuid])
            self.assertFalse(self.view(f"chat{index}").get("warnings"))
        self.deploy("plain")
        self.assertEqual(self.engine("plain")["cards"], [])
        self.assertIn("reserves none", self.deploy("layers", args=["-ngl", "99"], replicas={"min": 0}))


class Memory(GPUCase):
    def setUp(self) -> None:
        super().setUp()
        self.file.write_bytes(weights(context=131072))

    def test_auto_reserves_the_estimate(self) -> None:
        self.start(Machine(RTX_3060))
        self.deploy("chat", gpu={"memory": "auto"})
        self.assertEqual(self.engine("chat")["context"], 32768)
        (replica,) = self.wait_ready("chat")
        estimate = (4700 + 4096 + 512) * MIB
        self.assertEqual((replica["reserved_bytes"], replica["estimated_bytes"]), (estimate, estimate))
        self.assertEqual(replica["context"], 32768)
        refused = self.try_deploy("other", engine="vllm", gpu={"memory": "auto"})
        self.assertIn("only with the engine llama.cpp", refused.stderr)

    def test_auto_takes_a_smaller_context_if_no_card_is_large_enough(self) -> None:
        self.file.write_bytes(weights(size=9000, context=131072))
        self.start(Machine(RTX_3060))
        self.deploy("chat", gpu={"memory": "auto"})
        self.assertEqual(self.engine("chat")["context"], 16384)
        self.assertIn("only a context of 16384 tokens", self.explain("chat"))

    def test_a_small_size_keeps_the_usual_context_while_the_card_has_room(self) -> None:
        self.start(Machine(RTX_4090))
        self.deploy("large", gpu={"memory": "14GiB"})
        self.assertEqual(self.engine("large")["context"], 65536)
        self.deploy("small", gpu={"memory": "8GiB"})
        self.assertEqual(self.engine("small")["context"], 32768)
        self.assertIn("the reservation was raised", self.explain("small"))

    def test_a_written_size_decides_the_context_on_a_full_card(self) -> None:
        self.start(Machine(RTX_4090))
        self.deploy("large", gpu={"memory": "15GiB"})
        self.wait_ready("large")
        self.deploy("small", gpu={"memory": "8GiB"})
        self.assertEqual(self.engine("small")["context"], 16384)
        self.assertEqual(self.wait_ready("small")[0]["reserved_bytes"], 8192 * MIB)

    def test_without_the_estimator_a_margin_binds_and_auto_fails(self) -> None:
        self.start(Machine(RTX_4090, can_estimate=False))
        self.deploy("small", gpu={"memory": "6GiB"})
        self.assertEqual(self.engine("small")["context"], 32768)
        self.assertIn("may exceed its reservation", self.explain("small"))
        self.deploy("chat", gpu={"memory": "6GiB"})
        self.assertLessEqual(self.engine("chat")["taken"], 6144)
        self.deploy("unknown", gpu={"memory": "auto"})
        status, message = self.ask("unknown")
        self.assertEqual(status, 503)
        self.assertIn("there is no llama-fit-params", message)

    def test_vllm_gets_its_share_of_the_whole_card(self) -> None:
        self.start(Machine(RTX_4090, flags=["--capability", "gpu.0.memory.total=20GiB"]))
        self.deploy("told", engine="vllm", gpu={"memory": "4GiB"})
        self.assertLessEqual(self.engine("told")["taken"], 4096)
        self.deploy("own", engine="vllm", gpu={"memory": "4GiB"}, args=["--gpu-memory-utilization=0.5"])
        self.assertEqual(self.engine("own")["taken"] * MIB, self.wait_ready("own")[0]["reserved_bytes"])
        self.assertIn("more than spec.gpu.memory", self.explain("own"))


if __name__ == "__main__":
    unittest.main()
