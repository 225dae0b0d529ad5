"""Served models on real Ollama, and embeddings on llama.cpp and ONNX Runtime. The GPUs are stand-ins."""

import json
import unittest
from pathlib import Path

import httpx
import openai

import real_model
from serving_support import ServingCase
from support import Mesh

SENTENCES = ["The cat sleeps on the sofa.", "A kitten is napping on the couch.", "Café prices rose 3.5% in 2024."]


def cosine(left, right):
    return sum(a * b for a, b in zip(left, right, strict=True))


class Ollama(ServingCase):
    layout = (("alpha", 0), ("beta", 1), ("gamma", 1))

    def test_it_answers_and_survives_its_node(self):
        program = real_model.find_ollama()
        if program is None:
            self.skipTest("NOT TESTED HERE: neither ollama nor a conda client is in PATH")
        file = real_model.model_file(real_model.SMALL)
        self.deploy("plain", engine="ollama", program=program, source=str(file))
        self.wait_ready("plain")
        # Ollama does not recognize this file's chat template.
        modelfile = self.mesh.folder / "Modelfile"
        modelfile.write_text(f"FROM {file}\n{(real_model.PROGRAMS / 'smollm2.Modelfile').read_text()}")
        # The real engine does not see the stand-in GPUs.
        self.deploy("unseen", engine="ollama", program=program, source=str(file), gpu={"memory": "8GiB"})
        self.assert_unavailable("unseen", "Ollama loaded the model on the CPU")
        self.deploy("small", engine="ollama", program=program, source=str(modelfile), requires='name != "alpha"')
        self.assert_answers_and_survives_its_node("small")


class OllamaContext(ServingCase):
    layout = (("alpha", 0),)

    def test_the_model_gets_its_whole_context(self):
        program = real_model.find_ollama() or self.skipTest("there is neither ollama nor a conda client")
        self.deploy("plain", engine="ollama", program=program, source=str(real_model.model_file(real_model.SMALL)))
        self.wait_ready("plain")
        variables = Path(f"/proc/{self.programs()[0]}/environ").read_text().split("\0")
        (address,) = (each.partition("=")[2] for each in variables if each.startswith("OLLAMA_HOST="))
        (loaded,) = httpx.get(f"http://{address}/api/ps", trust_env=False).json()["models"]
        # Ollama's default is 4,096.
        self.assertEqual(loaded["context_length"], 8192)

    def test_an_agent_learns_of_an_overflow_also_through_chat_completions(self):
        program = real_model.find_ollama() or self.skipTest("there is neither ollama nor a conda client")
        source = str(real_model.model_file(real_model.SMALL))
        self.deploy("plain", engine="ollama", program=program, source=source, env={"OLLAMA_CONTEXT_LENGTH": "256"})
        self.wait_ready("plain")
        variables = Path(f"/proc/{self.programs()[0]}/environ").read_text().split("\0")
        (address,) = (each.partition("=")[2] for each in variables if each.startswith("OLLAMA_HOST="))
        # A mesh refuses URLs of its own engines.
        outsider = self.enterContext(Mesh()).create("outsider")
        servers = [(self.node, "mesh", {}), (outsider, "openai_compat", {"endpoint": f"http://{address}/v1"})]
        for node, provider, fields in servers:
            primary = {"provider": provider, "model": "plain", "max_tokens": 4, **fields}
            agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": provider}}
            document = json.dumps({**agent, "spec": {"model": {"primary": primary}, "partial_answers": True}})
            self.succeed(node.command("apply", "-f", "-", input=document))
            self.refuse(node.command("run", provider, "river stone " * 300), 1, "exceeds the model's context")
            self.assertTrue(self.succeed(node.command("run", provider, "One, two,")).stdout.strip())


class Embeddings(ServingCase):
    layout = (("alpha", 0),)

    def embed(self, model):
        vectors = [each.embedding for each in self.client.embeddings.create(model=model, input=SENTENCES).data]
        self.assertEqual([len(vector) for vector in vectors], [384] * 3)
        self.assertGreater(cosine(vectors[0], vectors[1]), cosine(vectors[0], vectors[2]) + 0.3)
        return vectors

    def test_llama_cpp_embeds_a_passage_of_more_than_512_tokens(self):
        program = real_model.find_llama_server() or self.skipTest("there is neither llama-server nor a conda client")
        # The embedding model's own limit is 512.
        source, args = str(real_model.model_file(real_model.SMALL)), ["--threads", "1", "--pooling", "mean"]
        self.deploy("long", engine="llama.cpp", program=program, source=source, embeddings=True, args=args)
        self.assertGreater(self.client.embeddings.create(model="long", input="word " * 600).usage.prompt_tokens, 512)

    def test_llama_cpp_and_onnx_runtime_agree(self):
        program = real_model.find_llama_server()
        if program is None:
            self.skipTest("NOT TESTED HERE: neither llama-server nor a conda client is in PATH")
        python = real_model.python_with("onnx", "onnxruntime==1.31.1", "tokenizers==1.0.1")
        self.deploy("onnx", engine="onnx", program=str(python), source="hf://Xenova/all-MiniLM-L6-v2/onnx/model.onnx")
        source = str(real_model.model_file(real_model.EMBEDDINGS))
        self.deploy(
            "gguf", engine="llama.cpp", program=program, source=source, embeddings=True, args=["--threads", "1"]
        )
        for left, right in zip(self.embed("onnx"), self.embed("gguf"), strict=True):
            self.assertGreater(cosine(left, right), 0.999)
        with self.assertRaisesRegex(openai.BadRequestError, "the limit is 512"):
            self.client.embeddings.create(model="onnx", input="word " * 600)


if __name__ == "__main__":
    unittest.main()
