"""What the tests of agent frameworks share."""

from scripted import ModelHandler


class IdentifyingHandler(ModelHandler):
    """Gives each call an id of its own, which the frameworks need."""

    def send_call(self, call):
        function = {"name": call.name, "arguments": call.arguments}
        self.send_delta({"tool_calls": [{"index": 0, "id": call.name, "type": "function", "function": function}]})

    def send_delta(self, delta, finish_reason=None):
        super().send_delta({"role": "assistant", **delta}, finish_reason)
