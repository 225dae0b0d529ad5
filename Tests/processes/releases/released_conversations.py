"""What the recording of a release's conversations shares with the tests that continue them."""

import threading
from typing import Any

from released_support import Services
from scripted import Call, Request, Status, is_summary, text_of

ADDRESS = ("127.67.0.3", 17967)
TOOLS = ("quick", "slow", "bulky", "risky")
# Of the model `small`, at four bytes a token.
WINDOW_TOKENS = 4500
NOTE, PICTURE = b"the code is 4711", b"\x89PNG\r\n\x1a\n a picture"


class ConversationServices(Services):
    """The model calls the tools that the user's last message names, one at a time, and answers with their results.

    It answers only while `gate` is set. In the phase "old" it fails instead, if that message has the word `broken`.
    The tool `slow` never answers.
    """

    def __init__(self, phase: str) -> None:
        self.accepted: list[Request] = []
        """The requests to the model that have fitted into its window."""
        super().__init__(phase, ADDRESS)
        self.gate.set()

    def reply(self, request: Request) -> list[Any]:
        if (tool := request.path[1:]) in TOOLS:
            result = f"{tool}-{self.phase}" + " data" * (2400 if tool == "bulky" else 0)
            return [*([threading.Event()] if tool == "slow" else []), Status(200, result)]
        messages = request.body["messages"]
        tokens = sum(len(text_of(message)) for message in messages) // 4
        if request.body["model"] == "small" and tokens > WINDOW_TOKENS:
            text = f"This model's maximum context length is {WINDOW_TOKENS} tokens. However, you requested {tokens}."
            return [Status(400, {"error": {"code": "context_length_exceeded", "message": text}})]
        self.accepted.append(request)
        if is_summary(request):
            return [f"summary-{self.phase}"]
        last = max(index for index, message in enumerate(messages) if message["role"] == "user")
        words = text_of(messages[last]).split()
        results = [text_of(message).split()[0] for message in messages[last:] if message["role"] == "tool"]
        if left := [word for word in words if word in TOOLS][len(results) :]:
            return [self.gate, Call(left[0], {"order": 7})]
        if "broken" in words and self.phase == "old":
            return [Status(400, {"error": {"message": "as planned"}})]
        return [self.gate, " ".join([*results, f"said-{self.phase}"])]

    def last_messages(self) -> list[dict[str, Any]]:
        """The latest request for a turn."""
        return next(request for request in reversed(self.accepted) if not is_summary(request)).body["messages"]
