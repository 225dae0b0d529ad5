"""Follows docs/tutorial.md with SmolLM2-1.7B, a small model that is trained to call tools."""

import unittest

import real_model
from test_tutorial import TutorialCase


class RealModel(TutorialCase):
    def test_it_works_as_typed(self):
        with real_model.serve(real_model.WITH_TOOLS) as server:
            provider = "ollama" if server.provider == "ollama" else "openai"
            endpoint = {f"{provider.upper()}_BASE_URL": server.endpoint}
            self.follow(f"{provider}:{server.model}", **endpoint)
        print(self.transcript)


if __name__ == "__main__":
    unittest.main()
