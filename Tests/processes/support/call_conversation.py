"""One conversation of call_table.py: what its user does, and what must then be true of it."""

import json
import unittest
from typing import Any

from api_support import need, send
from call_table import Scripts, images_in
from scripted import text_of
from support import Node

ASYNC = {"Prefer": "respond-async"}
CALL_KINDS = ("tool", "agent", "question")


class Conversation:
    def __init__(self, node: Node, agent: str, case: int, scripts: Scripts, run: str = "") -> None:
        self.node, self.agent, self.case, self.run = node, agent, case, run
        self.script, self.kind = scripts[case], scripts[case].kind
        self.session = f"/v1/agents/{agent}/sessions/case-{case}"
        self.test = unittest.TestCase()
        self.test.maxDiff = None

    def view(self) -> Any:
        view = need(self.node, "GET", f"/v1/runs/{self.run}")
        self.test.assertIsNone(view["stalled"])
        return view

    def say(self, text: str, **fields: Any) -> str:
        body = {"input": text, "session": f"case-{self.case}", **fields}
        return need(self.node, "POST", f"/v1/agents/{self.agent}/run", body, headers=ASYNC)["id"]

    def begin(self) -> None:
        self.run = self.say(f"Help {self.case}.")

    def answer(self, view: Any) -> None:
        for question in view["questions"]:
            body = {"input": self.kind.answer, "question": question["id"]}
            need(self.node, "POST", f"/v1/runs/{self.run}/resume", body, headers=ASYNC)

    def finish(self, status: str, code: str | None = None) -> Any:
        """Answers the run's questions until it ends."""

        def ended() -> Any:
            view = self.view()
            if status != "canceled":
                self.answer(view)
            return view["ended"] and view

        view = self.node.wait_until("the run ends", ended)
        self.test.assertEqual(view["status"], status, view["error"])
        if code:
            self.test.assertEqual(view["error"]["code"], code, view["error"])
        return view

    def reach_hold(self) -> None:
        """Begins the run, and waits until it is at its kind's `hold` and its other call has ended."""

        def is_there() -> bool:
            view = self.view()
            self.test.assertIsNone(view["ended"], view)
            if self.kind.hold != "question":
                self.answer(view)
            is_held = view["questions"] if self.kind.hold == "question" else self.script.is_held
            has_ended = any(step["ended"] and step["kind"] in CALL_KINDS for step in view["steps"])
            return bool(is_held) and (has_ended or len(self.kind.uses) == 1)

        self.script.holds = True
        self.begin()
        self.node.wait_until(f"the run waits at {self.kind.hold}", is_there)
        self.script.holds = False

    def cancel(self) -> Any:
        need(self.node, "POST", f"/v1/runs/{self.run}/cancel")
        view = self.finish("canceled")
        path = f"/v1/runs/{self.run}/descendants"
        self.node.wait_until("its children have ended", lambda: need(self.node, "GET", path)["open"] == 0)
        return view

    def retry(self) -> Any:
        self.script.then = "answer"
        self.run = need(self.node, "POST", f"/v1/runs/{self.run}/retry", {}, headers=ASYNC)["id"]
        return self.finish("completed")

    def go_on(self, **fields: Any) -> list[dict[str, Any]]:
        """Takes another turn, and returns what the model has got for it."""
        earlier, self.run = self.run, self.say(f"Next {self.case}.", **fields)
        self.test.assertEqual(self.finish("completed")["output"], "Hello.")
        self.run = earlier
        return self.script.prompts[-1]

    def messages(self) -> list[dict[str, Any]]:
        """The session gets a run's messages a moment after that run's end."""

        def settled() -> Any:
            session = need(self.node, "GET", self.session)
            return session["running"] is None and session

        return self.node.wait_until("the session has no open run", settled)["messages"]

    def rewind(self) -> Any:
        return need(self.node, "POST", f"{self.session}/rewind", {"before": self.messages()[0]["id"]})

    def check_messages(
        self, messages: list[dict[str, Any]], rounds: list[list[tuple[Any, str]]], texts: list[str]
    ) -> None:
        """Checks a session's messages or a model's. A round pairs calls with results, and `texts` come last."""
        # A model gets the images of a round in a message of the user.
        shown = [each for each in messages if each["role"] != "system" and not images_in([each])]
        roles = [role for calls in rounds for role in ["assistant", *["tool"] * len(calls)]]
        roles += [("assistant", "user")[index % 2] for index in range(len(texts))]
        self.test.assertEqual([each["role"] for each in shown], ["user", *roles], shown)
        said = [text_of(each) for each in shown if each["role"] != "tool" and not each.get("tool_calls")]
        self.test.assertEqual(said, [f"Help {self.case}.", *texts])
        asked = [call for each in shown for call in each.get("tool_calls") or []]
        results = [each for each in shown if each["role"] == "tool"]
        self.test.assertEqual(len({call["id"] for call in asked}), len(asked))
        expected = [pair for calls in rounds for pair in calls]
        for call, result, (use, pattern) in zip(asked, results, expected, strict=True):
            made, wanted = call.get("function", call), use.call(self.case)
            self.test.assertEqual((made["name"], json.loads(made["arguments"])), (wanted.name, wanted.arguments))
            self.test.assertEqual(result["tool_call_id"], call["id"])
            self.test.assertRegex(text_of(result).replace("\n", " "), pattern, f"the result of {use.tool}")

    def check_next_turn(self, rounds: list[list[tuple[Any, str]]], last: str, **fields: Any) -> None:
        """The next turn's model gets these rounds and the run's last text, and the session has the same."""
        prompt, texts = self.go_on(**fields), [last, f"Next {self.case}."]
        self.check_messages(prompt, rounds, texts)
        self.check_messages(self.messages(), rounds, [*texts, "Hello."])
        self.check_images(prompt)
        self.check_file(is_there=True)

    def check_images(self, prompt: list[dict[str, Any]]) -> None:
        self.test.assertEqual(images_in(prompt), int(self.kind.file == "chart.png"), "the images that the model gets")

    def check_file(self, is_there: bool) -> None:
        if self.kind.file:
            listing = send(self.node, "GET", f"{self.session}/workspace")[1]
            self.test.assertEqual(self.kind.file in json.dumps(listing), is_there, listing)

    def check_effects(self, count: int) -> None:
        self.test.assertEqual(len(self.script.effects), count, f"the effects are {self.script.effects}")

    def check_steps(self, view: Any, is_stopped: bool = False) -> None:
        """Each call that has begun has one step that executes it, and every approval or inner step names its call."""
        model = next(step["key"] for step in view["steps"] if step["kind"] == "model")
        steps = [step for step in view["steps"] if step["kind"] in (*CALL_KINDS, "step")]
        self.test.assertEqual([step["key"] for step in steps if "call" not in step], [])
        for index, use in enumerate(self.kind.uses):
            own = [step for step in steps if (step["call"]["step"], step["call"]["index"]) == (model, index)]
            asks = use.tool in ("grant", "careful") or use.amount > 100
            has_begun = not asks or (self.kind.answer and not (is_stopped and self.kind.hold == "question"))
            executing = [step["name"] for step in own if not step["call"].get("part")]
            self.test.assertEqual(executing, [use.tool] * has_begun, own)
            parts = [step["kind"] for step in own if step["call"].get("part")]
            self.test.assertEqual(parts, ["question"] * asks + ["step"] * (use.tool == "careful"), own)

    def check_note(self) -> None:
        """After a rewind, the model hears only of the calls that were effects."""
        prompt = self.go_on()
        text = json.dumps([text_of(each) for each in prompt])
        self.test.assertNotIn("tool", [each["role"] for each in prompt])
        self.test.assertEqual(f"{self.kind.uses[-1].tool} " in text, self.kind.is_effect, text)
        self.test.assertNotIn("pause", text)
        self.check_file(is_there=False)

    def results(self, moment: str = "result") -> list[tuple[Any, str]]:
        """The first round, with the results that the field `moment` of each call names."""
        return [(use, getattr(use, moment) or use.result) for use in self.kind.uses]
