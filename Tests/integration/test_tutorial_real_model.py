"""Follows docs/tutorial.md with SmolLM2-1.7B, a small model that is trained to call tools."""

import unittest

import real_model
from tutorial_support import TutorialCase


class RealModel(TutorialCase):
    def test_it_works_as_typed(self):
        # Ollama's threads would occupy every core, and starve beside another test.
        program = real_model.find_llama_server() or self.skipTest("there is neither llama-server nor a conda client")
        # The last evaluation compares two answers to one request, so the model must not sample them at random.
        with real_model.serve_llama([program, "--temp", "0", "--seed", "1"], real_model.WITH_TOOLS) as server:
            self.follow(f"openai:{server.model}", OPENAI_BASE_URL=server.endpoint)
        print(self.transcript)


if __name__ == "__main__":
    unittest.main()
