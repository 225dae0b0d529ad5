"""What a worker or an engine has written about a user is gone after the erasure, whenever the program fails."""

import json
import os
import secrets
import signal
import sys

import openai

from serving_support import FOLDER, ServingCase

WORKER = """
import os
from pydantic import BaseModel
from meshnode import Actor, Mesh, Retry, method

mesh = Mesh()

class Empty(BaseModel):
    pass

@mesh.actor("/bidders/{name}", user="{name}", retry=Retry(attempts=1))
class Bidder(Actor[Empty]):
    @method
    async def fail(self, text: str) -> None:
        raise ValueError("boom " + text)

@mesh.actor("/crashers/{name}", user="{name}")
class Crasher(Actor[Empty]):
    @method
    async def fail(self, text: str) -> None:
        print("boom", text)
        os._exit(3)

mesh.run()
"""


class ErasedOutput(ServingCase):
    layout = (("alpha", 0),)

    def setUp(self) -> None:
        super().setUp()
        # The tests share the log.
        self.address = f"ann-{secrets.token_hex(4)}@example.com"

    def start_worker(self, name: str) -> int:
        (file := self.mesh.folder / "auction.py").write_text(WORKER)
        self.deploy(name, "Worker", command=[sys.executable, str(file)])
        self.wait_ready(name)
        (pid,) = self.programs()
        return int(pid)

    def start_engine(self, name: str, fault: str) -> int:
        self.deploy(name, command=[sys.executable, str(FOLDER / "faulty_engine.py"), "{port}", str(self.mesh.folder)])
        self.wait_ready(name)
        (pid,) = self.programs()
        (self.mesh.folder / str(pid)).write_text(fault)
        return int(pid)

    def send(self, path: str) -> None:
        response = self.node.request("POST", f"/v1/send{path}?method=fail", json.dumps({"text": self.address}))
        self.assertLess(response.status, 300, response.body)
        self.node.wait_until("it is logged", lambda: f"boom {self.address}" in self.logs(), poll=0.1)

    def logs(self) -> str:
        return self.succeed(self.node.command("logs", "--all", "--lines", "4096")).stdout

    def kill(self, name: str, pid: int) -> None:
        os.kill(pid, signal.SIGKILL)
        view = self.wait_view(name, "it has failed", lambda view: view["failures"])
        self.assertIn("killed by signal 9", view["failures"][0]["reason"])

    def erase(self) -> None:
        response = self.node.request("DELETE", "/v1/users/ann")
        self.assertEqual(response.status, 200, response.body)

    def assert_nothing_shows(self) -> None:
        models = self.succeed(self.node.command("models", "-o", "json")).stdout
        shown = {"logs": self.logs(), "models": models, "status": json.dumps(self.node.status())}
        self.assertEqual([place for place, text in shown.items() if self.address in text], [])

    def test_a_worker_fails_after_the_erasure(self) -> None:
        pid = self.start_worker("after")
        self.send("/bidders/ann")
        self.erase()
        self.assert_nothing_shows()
        self.kill("after", pid)
        self.assert_nothing_shows()

    def test_a_worker_fails_before_the_erasure(self) -> None:
        pid = self.start_worker("before")
        self.send("/bidders/ann")
        self.kill("before", pid)
        self.erase()
        self.assert_nothing_shows()

    def test_a_worker_crashes_on_a_waiting_message_before_it_counts_as_ready(self) -> None:
        self.start_worker("early")
        self.send("/crashers/ann")
        self.wait_view("early", "it fails again", lambda view: any(each["count"] > 1 for each in view["failures"]))
        self.erase()
        self.assertNotIn(self.address, str(self.view("early")))

    def test_an_engine_fails_after_the_erasure(self) -> None:
        pid = self.start_engine("late", "echo")
        self.engine("late", self.address)
        self.erase()
        self.engine("late", "bob's question")
        self.kill("late", pid)
        self.assert_nothing_shows()
        self.assertIn("bob's question", self.logs())

    def test_an_engine_fails_before_the_erasure(self) -> None:
        pid = self.start_engine("soon", "echo")
        self.engine("soon", self.address)
        self.kill("soon", pid)
        self.assertIn(self.address, self.logs())
        self.erase()
        self.assert_nothing_shows()

    def test_an_engine_quotes_the_request_that_tests_it(self) -> None:
        pid = self.start_engine("quoting", "")
        self.engine("quoting", self.address)
        (self.mesh.folder / str(pid)).write_text("quote")
        for _ in range(3):
            with self.assertRaises(openai.APIError):
                self.engine("quoting")
        self.wait_view("quoting", "it has failed", lambda view: "a test request: 500" in str(view["failures"]))
        self.erase()
        self.assert_nothing_shows()
