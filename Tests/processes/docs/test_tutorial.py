"""Follows docs/tutorial.md with a scripted model; tutorial_reader.py says how."""

import unittest

from scripted import ModelHandler, ScriptedServer
from tutorial_support import TutorialCase, reply


class Tutorial(TutorialCase):
    def test_it_works_as_typed_and_repeats_nothing(self):
        model = ScriptedServer(ModelHandler, [reply])
        self.addCleanup(model.close)
        self.follow(OPENAI_BASE_URL=f"{model.url}/v1", OPENAI_API_KEY="unused-key")
        asked = [request.body["messages"][-1]["content"] for request in model.requests]
        # The second request about order 8 is its evaluation.
        self.assertEqual([asked.count(f"Please refund order {order}.") for order in (7, 8)], [1, 2])


if __name__ == "__main__":
    unittest.main()
