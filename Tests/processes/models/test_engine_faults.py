"""A command that fails every request loses its replica, and one whose callers are to blame keeps it."""

import sys

import openai

from serving_support import FOLDER, ServingCase


class EngineFaults(ServingCase):
    layout = (("alpha", 0),)

    def start(self, fault: str) -> int:
        """Returns the process id of an engine that has not had a request yet."""
        command = [sys.executable, str(FOLDER / "faulty_engine.py"), "{port}", str(self.mesh.folder)]
        self.name = f"chat-{fault or 'good'}"
        self.deploy(self.name, command=command, queue={"timeout": "20s"})
        self.wait_ready(self.name)
        (pid,) = self.programs()
        (self.mesh.folder / str(pid)).write_text(fault)
        return int(pid)

    def fail_three_requests(self, text: str = "hello") -> None:
        for _ in range(3):
            with self.assertRaises(openai.APIError):
                self.engine(self.name, text)

    def assert_replaced(self, pid: int) -> None:
        self.wait_view(self.name, "the replica fails", lambda view: "a test request" in str(view["failures"]))
        self.assertNotEqual(self.engine(self.name)["pid"], pid)

    def test_an_engine_that_has_never_answered_is_replaced(self) -> None:
        pid = self.start("error")
        self.fail_three_requests()
        self.assert_replaced(pid)

    def test_an_engine_whose_answers_break_off_is_replaced(self) -> None:
        pid = self.start("cut")

        def has_failed() -> bool:
            try:
                return bool(self.engine(self.name)["pid"] != pid)
            except openai.APIError:
                return False

        self.node.wait_until("another engine answers", has_failed)
        self.assert_replaced(pid)

    def test_requests_to_the_wrong_route_end_no_replica(self) -> None:
        pid = self.start("embeddings")
        # The later requests are admitted only after the engine has passed its test.
        for _ in range(2):
            self.fail_three_requests()
        self.assertEqual(([int(each) for each in self.programs()], self.view(self.name)["failures"]), ([pid], []))

    def test_a_running_stream_clears_an_engine_that_is_too_busy_for_its_test(self) -> None:
        pid = self.start("")
        hold = self.mesh.folder / "hold"
        hold.touch()
        self.addCleanup(hold.unlink)
        with self.stream(self.name, "hold"):
            self.fail_three_requests("provoke")
            self.assertEqual(self.engine(self.name)["pid"], pid)
