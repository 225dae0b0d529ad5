"""Served models on one node: GPUs, scaling, queues, downloads and bad input. The engine is a stand-in."""

import json
import os
import signal
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import ThreadingHTTPServer

import openai

from model_hub import WEIGHTS, Hub
from serving_support import ENGINE, ServingCase, text_of

ON_DEMAND = {"min": 0}
REPORT_GPU = r"""read -r line; id=${line#*\"id\":\"}
printf '{"id":"%s","reply":"%s"}\n' "${id%%\"*}" "$CUDA_VISIBLE_DEVICES"
"""


class OneNode(ServingCase):
    def test_programs_see_only_their_gpus(self):
        self.deploy("both", gpu={"memory": "10GiB", "count": 2})
        self.deploy("second", gpu={"memory": "1GiB"}, requires='gpu.uuid == "GPU-00000001-fake"')
        self.deploy("cpu")
        self.assertEqual(self.engine("both")["gpus"], "GPU-00000000-fake,GPU-00000001-fake")
        self.assertEqual(self.engine("second")["gpus"], "GPU-00000001-fake")
        self.assertEqual(self.engine("cpu")["gpus"], "")
        self.assertEqual([model.id for model in self.client.models.list()], ["both", "cpu", "second"])

        spec = {"path": "/beside", "handler": {"exec": {"command": ["sh", "-c", REPORT_GPU]}}}
        spec["requires"] = 'model("second") && gpu.temperature > 41C'
        actor = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "beside"}, "spec": spec}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(actor)))
        self.assertIn("GPU-00000001-fake", self.succeed(self.node.command("call", "/beside", "--data", "1")).stdout)

        self.assertRegex(
            self.succeed(self.node.command("models")).stdout, r"both +Model +ready +1 .* alpha:gpu.0,gpu.1"
        )
        self.assertIn("10.0GiB reserved", self.succeed(self.node.command("models", "explain", "both")).stdout)
        self.refuse(self.node.command("models", "explain", "secnd"), 4, "did you mean 'second'")
        self.node.wait_until(
            "status has the reservations", lambda: "21.0GiB" in self.node.command("status", "--wide").stdout
        )
        metrics = self.node.request("GET", "/metrics").body.decode()
        self.assertIn('meshnode_serving_first_token_seconds_count{model="both"} 1', metrics)
        self.assertIn('meshnode_serving_tokens_total{model="both"} 1', metrics)

    def test_two_models_take_turns_on_one_card(self):
        for name in ("left", "right"):
            self.deploy(name, gpu={"memory": "50GiB"}, requires='gpu.uuid == "GPU-00000000-fake"', replicas=ON_DEMAND)
        for name in ("left", "right", "left"):
            pid = self.engine(name)["pid"]
            self.assertEqual(self.programs(), [pid])

    def test_a_cold_start_has_one_load_and_a_bounded_queue_and_then_cools_down(self):
        loaded = self.mesh.folder / "loaded"
        self.deploy("cold", command=[*ENGINE, str(loaded)], replicas={"min": 0, "cooldown": "2s"}, queue={"max": 3})
        self.assertEqual(self.view("cold")["state"], "idle")
        with ThreadPoolExecutor() as pool:
            answers = [pool.submit(self.engine, "cold") for _ in range(3)]
            try:
                self.wait_view("cold", "three requests wait", lambda view: view["queue"] == 3)
                with self.assertRaises(openai.RateLimitError) as caught:
                    self.engine("cold")
            finally:
                loaded.touch()
        self.assertEqual(caught.exception.response.headers["Retry-After"], "2")
        (pid,) = {answer.result()["pid"] for answer in answers}
        self.wait_ready("cold", 0)
        self.assertNotEqual(self.engine("cold")["pid"], pid)

    def test_replicas_follow_the_load(self):
        gate = self.mesh.folder / "elastic"
        self.deploy("elastic", replicas={"min": 1, "max": 2, "target_depth": 1, "cooldown": "1s"})
        streams = [self.stream("elastic", f"hold {gate}") for _ in range(3)]
        self.wait_ready("elastic", 2)
        gate.touch()
        for stream in streams:
            text_of(stream)
        self.wait_ready("elastic", 1)

    def test_a_crashed_engine_restarts_and_its_request_is_repeated(self):
        self.deploy("fragile", gpu={"memory": "1GiB"})
        first = self.engine("fragile")["pid"]
        second = self.engine("fragile", f"crash {self.mesh.folder / 'crashed'}")["pid"]
        self.assertNotEqual(first, second)
        self.assertIn("exited with status 3", self.view("fragile")["failures"][0]["reason"])
        os.kill(second, signal.SIGKILL)
        self.assertNotEqual(self.engine("fragile")["pid"], second)

    def test_a_changed_definition_lets_streams_finish(self):
        gate = self.mesh.folder / "changed"
        self.deploy("changing")
        stream = self.stream("changing", f"hold {gate}")
        self.deploy("changing", env={"NEW": "1"})
        states = ["stopping", "ready"]
        self.wait_view(
            "changing", "it is replaced", lambda view: [each["state"] for each in view["replicas"]] == states
        )
        new = self.engine("changing")["pid"]
        gate.touch()
        self.assertNotEqual(json.loads(text_of(stream))["pid"], new)
        self.wait_ready("changing")

    def test_a_model_that_fits_nowhere_says_why(self):
        reason = "alpha: its largest GPU has 80.0GiB, 100GiB needed"
        self.assertIn(reason, self.deploy("giant", gpu={"memory": "100GiB"}))
        self.assert_unavailable("giant", reason)
        self.assertIn(reason, self.succeed(self.node.command("models", "explain", "giant")).stdout)
        self.deploy("crowded", gpu={"memory": "79GiB"})
        self.assert_unavailable("crowded", "gpu.0 has 78.1GiB free")

    def test_an_engine_that_does_not_start_is_named_with_its_output(self):
        gpu = {"memory": "1GiB"}
        self.deploy("missing", engine="vllm", program="no-such-engine", source="/", gpu=gpu)
        self.deploy("fileless", engine="llama.cpp", source="/no/such.gguf", gpu=gpu)
        self.deploy("exiting", command=[sys.executable, "-c", "exit('out of memory')"], gpu=gpu)
        self.deploy("unhealthy", command=[*ENGINE, "/no/such/file"], start_timeout="2s", gpu=gpu)
        self.assert_unavailable("missing", "'no-such-engine' was not found", "spec.program")
        self.assert_unavailable("fileless", "/no/such.gguf does not exist")
        self.assert_unavailable("exiting", "exited with status 1", "out of memory")
        self.assert_unavailable("unhealthy", "did not become healthy", "loading the weights")

    def test_children_in_other_process_groups_end_with_their_engine(self):
        launcher = "import os, subprocess; subprocess.Popen(['sleep', '300'], preexec_fn=os.setpgrp); exit('gave up')"
        self.deploy("launcher", command=[sys.executable, "-c", launcher])
        self.assert_unavailable("launcher", "gave up")
        self.delete_all()
        self.deployed.clear()
        self.assertEqual(self.programs(), [])

    def hub(self):
        hub = ThreadingHTTPServer(("127.0.0.1", 0), Hub)
        hub.starts = []
        threading.Thread(target=hub.serve_forever, daemon=True).start()
        self.addCleanup(hub.server_close)
        self.addCleanup(hub.shutdown)
        return hub, {"HF_ENDPOINT": f"http://127.0.0.1:{hub.server_port}"}

    def test_a_split_file_is_downloaded_whole(self):
        _, env = self.hub()
        names = [f"big-q4-0000{number}-of-00003.gguf" for number in (1, 2, 3)]
        # The engine must get the first part, whichever is named.
        command = ["sh", "-c", f'case $0 in */{names[0]}) exec "$@"; esac', "{source}", *ENGINE]
        self.deploy("split", command=command, source=f"hf://o/split/{names[1]}", env=env)
        self.assertIn("pid", self.engine("split"))
        for name in names:
            self.assertEqual((self.node.data / "models/hub/o/split/main" / name).read_bytes(), WEIGHTS)
        self.deploy("partial", source="hf://o/split/cut-00001-of-00002.gguf", env=env)
        self.assert_unavailable("partial", "cut-00002-of-00002.gguf failed", "no such file")

    def test_downloads_resume_and_are_verified_and_cached(self):
        hub, env = self.hub()
        transfers = []
        for revision in ("1", "2"):
            self.deploy("fetched", command=[*ENGINE, "{source}"], source="hf://o/r/good", env={**env, "N": revision})
            self.wait_ready("fetched")
            transfers.append(len(hub.starts))
        self.assertGreater(hub.starts[-1], 0)
        self.assertEqual(transfers[0], transfers[1])
        cache = self.node.data / "models/hub/o/r/main"
        self.assertEqual((cache / "good").read_bytes(), WEIGHTS)

        for name, cause in ("corrupt", "is corrupt"), ("absent", "no such file"), ("huge", "disk is too full"):
            self.deploy(name, source=f"hf://o/r/{name}", env=env)
            self.assert_unavailable(name, f"hf://o/r/{name} failed", cause)
            self.assertFalse((cache / name).exists())


class Stopping(ServingCase):
    layout = (("alpha", 0),)

    def test_a_node_that_stops_lets_streams_finish(self):
        gate = self.mesh.folder / "stopping"
        self.deploy("last")
        stream = self.stream("last", f"hold {gate}")
        self.node.process.send_signal(signal.SIGTERM)
        self.node.wait_until("the node is leaving", lambda: self.node.status()["node"]["state"] == "leaving")
        gate.touch()
        self.assertIn("pid", json.loads(text_of(stream)))
        self.assertEqual(self.node.wait_exit(), 0)
        self.assertEqual(self.programs(), [])

    def delete_all(self):
        """The node has stopped."""


if __name__ == "__main__":
    unittest.main()
