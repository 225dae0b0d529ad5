"""The official clients, and a split GGUF, with the real llama.cpp. Requests enter at a node that has no replica."""

import functools
import json
import os
import subprocess
import threading
import unittest
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from serving_support import QUESTION, ServingCase, text_of

# isort: split
import real_model


class Hub(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


class RealEngine(ServingCase):
    layout = (("alpha", 0), ("beta", 1))

    def setUp(self) -> None:
        super().setUp()
        self.program = real_model.find_llama_server() or self.skipTest("NOT TESTED HERE: there is no llama-server")
        self.file = real_model.model_file(real_model.SMALL)

    def serve(self, name: str, source: str, *arguments: str, **spec: Any) -> None:
        args, requires = ["--threads", "1", "--ctx-size", "1024", *arguments], 'name == "beta"'
        self.deploy(name, engine="llama.cpp", program=self.program, source=source, args=args, requires=requires, **spec)
        self.assertEqual([replica["node"] for replica in self.wait_ready(name)], ["beta"])

    def tokens(self, model: str, requests: int) -> tuple[int, int]:
        def total() -> Any:
            total = self.node.request("GET", f"/v1/usage?since=1h&model={model}").json["total"]
            return total["steps"] == requests and (total["tokens_in"], total["tokens_out"])

        return self.node.wait_until(f"{requests} requests are counted", total, poll=0.2)

    def test_anthropics_client_streams(self) -> None:
        python = real_model.python_with("anthropic-2.25.0", "anthropic==2.25.0")
        self.serve("small", str(self.file), aliases=["claude-small"])
        command = [python, Path(__file__).with_name("anthropic_client.py"), self.node.addresses["http"], "claude-small"]
        environment = {"PATH": os.environ["PATH"], "ANTHROPIC_API_KEY": self.client.api_key}
        result = subprocess.run([*command, QUESTION], env=environment, capture_output=True, text=True, timeout=300)
        got = json.loads(self.succeed(result).stdout)
        self.assertGreater(len(got["pieces"]), 3)
        self.assertIn("Paris", "".join(got["pieces"]))
        self.assertIn("Paris", got["text"])
        self.assertEqual((got["models"], got["refusal"]), (["claude-small", "small"], "not_found_error"))
        output = sum(usage["output_tokens"] for usage in got["usage"])
        self.assertEqual(self.tokens("claude-small", 2), (2 * got["counted"], output))

    def test_openais_client_streams_from_a_split_file(self) -> None:
        splitter, hub = Path(self.program).with_name("llama-gguf-split"), self.mesh.folder / "hub"
        (files := hub / "o/r/resolve/main/f16").mkdir(parents=True)
        subprocess.run(
            [splitter, "--split-max-tensors", "100", self.file, files / "m"], check=True, capture_output=True
        )
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Hub, directory=hub)))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        env = {"HF_ENDPOINT": f"http://127.0.0.1:{server.server_port}"}
        self.serve("split", "hf://o/r/f16/m-00001-of-00003.gguf", env=env)

        options = {"temperature": 0, "max_tokens": 16}
        chunks = list(self.stream("split", QUESTION, stream_options={"include_usage": True}, **options))
        self.assertIn("Paris", text_of(chunks))
        self.assertGreater(len(chunks), 3)
        usage = chunks[-1].usage
        self.assertEqual(self.tokens("split", 1), (usage.prompt_tokens, usage.completion_tokens))
        # The same again, of which the engine reports only its timings.
        self.assertIn("Paris", text_of(self.stream("split", QUESTION, **options)))
        self.assertEqual(self.tokens("split", 2), (2 * usage.prompt_tokens, 2 * usage.completion_tokens))
        stream = self.client.completions.create(model="split", prompt="one, two, three,", stream=True, **options)
        self.assertIn("four", "".join(choice.text for chunk in stream for choice in chunk.choices))

    def test_reranking_passes(self) -> None:
        """This model is not trained to rank, so its scores mean nothing."""
        self.serve("ranker", str(real_model.model_file(real_model.EMBEDDINGS)), "--reranking", embeddings=True)
        request = {"model": "ranker", "query": "a cat", "documents": ["a kitten", "a tax form"]}
        answer = self.client.post("/rerank", body=request, cast_to=object)
        self.assertEqual(sorted(result["index"] for result in answer["results"]), [0, 1])
        self.assertEqual(self.tokens("ranker", 1), (answer["usage"]["prompt_tokens"], 0))


if __name__ == "__main__":
    unittest.main()
