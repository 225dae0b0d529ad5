"""The ledger of GPU memory: one account for each card, and no GPU for a replica that still downloads."""

from concurrent.futures import ThreadPoolExecutor

from gpu_rig import RTX_4090, GPUCase, Machine, weights

HALF_AND_MORE = {"memory": "16GiB"}


class Accounts(GPUCase):
    def test_two_nodes_of_a_machine_share_the_account_of_its_card(self) -> None:
        machine = Machine(RTX_4090)
        self.start(machine, machine)
        self.deploy("chat", gpu=HALF_AND_MORE)
        self.wait_ready("chat")
        self.deploy("code", gpu=HALF_AND_MORE)
        status, message = self.ask("code")
        self.assertEqual(status, 503)
        self.assertIn("16.0GiB reserved by model/chat on another node of that machine", message)

        self.assertIn("its largest GPU has 24564MiB, 24576MiB needed", self.deploy("large", gpu={"memory": "24GiB"}))

    def test_a_model_serves_while_its_successor_downloads(self) -> None:
        self.start(Machine(RTX_4090))
        self.deploy("old", gpu=HALF_AND_MORE, replicas={"min": 0})
        first = self.engine("old")["pid"]
        commit = self.hub.push(weights("new"))
        self.hub.flowing.clear()
        self.deploy("new", source="hf://acme/new/new.gguf", gpu=HALF_AND_MORE, replicas={"min": 0})
        with ThreadPoolExecutor() as pool:
            answer = pool.submit(self.engine, "new")
            try:
                self.wait("the download has begun", lambda: self.hub.downloads)
                (replica,) = self.view("new")["replicas"]
                self.assertEqual((replica["devices"], replica["reserved_bytes"]), ([], 0))
                self.assertEqual(self.engine("old")["pid"], first)
            finally:
                self.hub.flowing.set()
            context = answer.result()["context"]

        view = self.view("new")
        (replica,) = view["replicas"]
        self.assertEqual((view["commit"], view["warnings"], replica["context"]), (commit, [], context))
        self.assertLessEqual(replica["estimated_bytes"], replica["reserved_bytes"])
        self.assertRegex(
            self.explain("new"), rf"(?s)commit {commit}.*GiB estimated, \S+ taken, context of {context} tokens"
        )
        self.assertEqual(self.view("old")["replicas"], [])

    def test_a_model_that_turns_out_too_large_is_refused_with_the_sizes(self) -> None:
        self.start(Machine(RTX_4090))
        self.file.write_bytes(weights(size=30_000))
        self.deploy("huge", gpu={"memory": "auto"}, replicas={"min": 0})
        status, message = self.ask("huge")
        self.assertEqual(status, 503)
        self.assertRegex(message, r"its largest GPU has 24\.0GiB, 3\d\.\dGiB needed")
