"""Text generation by the engine `onnx`, with ONNX Runtime GenAI and SmolLM2-135M: alone, and started by a node."""

import contextlib
import hashlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import openai

import onnx_support
import real_model
from meshlocal import wait_until
from serving_support import QUESTION, ServingCase, text_of
from support import ROOT

SERVER = ROOT / "Sources/Models/MeshServing/Replicas/onnx_chat_server.py"
MESSAGES = [{"role": "user", "content": QUESTION}]
ANSWER = "The capital of France is Paris."
COUNTING = "1, 2, 3, 4, 5, 6,"


def model_directory():
    directory = onnx_support.directory()
    if directory is None:
        raise unittest.SkipTest("NOT TESTED HERE: there is no conda client in PATH")
    return directory


@contextlib.contextmanager
def serve(source, *flags, **environment):
    port = real_model.free_port()
    command = [str(onnx_support.python()), str(SERVER), str(port), "small", str(source), "--threads", "1", *flags]
    with (
        real_model.server_process(command, port, "/health", no_proxy="*", **environment),
        openai.OpenAI(
            base_url=f"http://127.0.0.1:{port}/v1",
            api_key="unused",
            http_client=openai.DefaultHttpxClient(trust_env=False),
            timeout=120,
            max_retries=0,
        ) as client,
    ):
        yield client


class Requests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.client = cls.enterClassContext(serve(model_directory()))

    def chat(self, messages=MESSAGES, **options):
        return self.client.chat.completions.create(model="small", messages=messages, **options)

    def complete(self, prompt=COUNTING, **options):
        return self.client.completions.create(model="small", prompt=prompt, **options)

    def test_a_chat_uses_the_template_and_ends_by_itself(self):
        whole = self.chat()
        self.assertEqual((whole.choices[0].message.content, whole.choices[0].finish_reason), (ANSWER, "stop"))
        # The question alone has 7 tokens.
        self.assertEqual((whole.usage.prompt_tokens, whole.usage.completion_tokens), (37, 8))
        *chunks, last = self.chat(stream=True, stream_options={"include_usage": True})
        self.assertEqual((text_of(chunks), last.usage, last.choices), (ANSWER, whole.usage, []))
        self.assertEqual([chunk.choices[0].finish_reason for chunk in chunks], [None] * 7 + ["stop"])
        self.assertEqual([chunk.choices[0].delta.role for chunk in chunks], ["assistant"] + [None] * 7)

    def test_a_conversation_of_several_steps_is_read_whole(self):
        messages = [
            {"role": "developer", "content": "Answer briefly."},
            {"role": "user", "content": [{"type": "text", "text": "My cat is called Biscuit."}]},
            {"role": "assistant", "content": "That is a fine name for a cat, and I will remember it. " * 4},
            {"role": "user", "content": "What is my cat called?"},
        ]
        answer = self.chat(messages, max_tokens=12)
        self.assertGreater(answer.usage.prompt_tokens, 64)
        self.assertIn("Biscuit", answer.choices[0].message.content)

    def test_token_limits(self):
        for name in ("max_tokens", "max_completion_tokens"):
            (choice,) = self.chat(**{name: 2}).choices
            self.assertEqual((choice.message.content, choice.finish_reason), ("The capital", "length"))
        self.assertEqual(self.chat(max_tokens=10**6).choices[0].message.content, ANSWER)
        self.assertEqual(self.complete().usage.completion_tokens, 16)

    def test_a_stop_sequence_may_span_tokens_and_is_never_sent(self):
        cases = [([", 9", "10"], " 7, 8", "stop"), (" 7", "", "stop"), (["9, x"], " 7, 8, 9,", "length")]
        for stop, text, reason in cases:
            with self.subTest(stop):
                (choice,) = self.complete(stop=stop, max_tokens=9).choices
                self.assertEqual((choice.text, choice.finish_reason), (text, reason))
                choices = [chunk.choices[0] for chunk in self.complete(stop=stop, max_tokens=9, stream=True)]
                self.assertEqual(("".join(each.text for each in choices), choices[-1].finish_reason), (text, reason))

    def test_a_character_of_several_tokens_arrives_whole(self):
        chunks = self.complete("😀😀😀😀😀", max_tokens=6, stream=True)
        self.assertEqual([chunk.choices[0].text for chunk in chunks], ["😀", "😀", ""])

    def test_sampling_parameters_have_an_effect(self):
        def text(**options):
            return self.complete("Once", max_tokens=6, extra_body=options).choices[0].text

        greedy, sampled = text(temperature=0), text(temperature=2, seed=1)
        self.assertEqual(text(temperature=2, seed=1), sampled)
        self.assertEqual(len({greedy, sampled, text(temperature=2, seed=2**40 + 2)}), 3)
        for narrow in ({"top_p": 0}, {"top_p": 1e-6}, {"top_k": 1}):
            self.assertEqual(text(temperature=2, seed=1, **narrow), greedy, narrow)
        self.assertNotEqual(text(temperature=2, seed=1, top_k=10**6), sampled)
        penalized = self.complete(max_tokens=3, extra_body={"repetition_penalty": 10})
        self.assertNotEqual(penalized.choices[0].text, " 7,")

    def test_a_response_format_is_enforced(self):
        schema = {"properties": {"city": {"type": "string"}}, "required": ["city"], "additionalProperties": False}
        wanted = {"type": "json_schema", "json_schema": {"name": "answer", "schema": {"type": "object", **schema}}}
        self.assertEqual(json.loads(self.chat(response_format=wanted).choices[0].message.content), {"city": "Paris"})
        start = self.chat(response_format={"type": "json_object"}, max_tokens=2).choices[0].message.content
        self.assertEqual(start[0], "{")

    def test_what_is_not_done_is_refused(self):
        call = {"id": "1", "type": "function", "function": {"name": "f", "arguments": "{}"}}
        cases = [
            ({"tools": [{"type": "function", "function": {"name": "f"}}]}, "not support the parameter 'tools'"),
            ({"messages": [{"role": "assistant", "tool_calls": [call]}]}, "not support calls of tools"),
            ({"messages": [{"role": "user", "content": [{"type": "image_url"}]}]}, "not support image"),
            ({"messages": [{"role": "user", "content": "a\0b"}]}, "U+0000"),
            ({"messages": [{"role": "user", "content": "\ud800"}]}, "surrogate"),
            ({"messages": [{"role": "user", "content": 7}]}, "must be a string"),
            ({"messages": ["hello"]}, "needs the role"),
            ({"messages": []}, "messages is missing"),
            ({"messages": [{"role": "user", "content": "word " * 9000}]}, "maximum context length is 8192"),
            ({"response_format": {"type": "json_schema", "json_schema": {"schema": {"type": "x"}}}}, "response_format"),
            ({"response_format": {"type": "xml"}}, "response_format must be"),
            ({"n": 2}, "'n'"),
            ({"logprobs": 0}, "'logprobs'"),
            ({"presence_penalty": 1}, "'presence_penalty'"),
            ({"temprature": 1}, "'temprature'"),
            ({"temperature": "1"}, "temperature must be a number from 0 to 2"),
            ({"max_tokens": 0}, "max_tokens must be an integer"),
            ({"stop": [""]}, "stop must be"),
        ]
        url = f"{self.client.base_url}chat/completions"
        with httpx.Client(trust_env=False, timeout=120) as client:
            for fields, words in cases:
                with self.subTest(words):
                    response = client.post(url, content=json.dumps({"messages": MESSAGES, "stream": True, **fields}))
                    self.assertEqual(response.status_code, 400)
                    self.assertIn(words, response.json()["error"]["message"])
            self.assertEqual([client.post(url, content=body).status_code for body in ("{", "[]")], [400, 400])
        with self.assertRaisesRegex(openai.BadRequestError, "serves only /v1/chat/completions"):
            self.client.embeddings.create(model="small", input="hello")
        neutral = {"n": 1, "frequency_penalty": 0.0, "tools": [], "user": "ann", "logprobs": None}
        self.assertEqual(self.chat(max_tokens=1, **neutral).choices[0].message.content, "The")

    def test_a_hang_up_frees_the_model(self):
        """Each of these requests would take longer than the client's timeout."""
        for fields in ({"stream": True}, {"stream": False}, {"prompt": COUNTING * 400}):
            body = json.dumps({"prompt": COUNTING, "max_tokens": 8000, **fields})
            with self.subTest(list(fields)), socket.create_connection(("127.0.0.1", self.client.base_url.port)) as peer:
                peer.sendall(f"POST /v1/completions HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
                wait_until("the model is busy", self.is_busy)
                self.assertTrue(real_model.answers(self.client.base_url.port, "/health"))
                peer.close()
                self.assertEqual(self.complete(max_tokens=2, timeout=60).choices[0].text, " 7")

    def is_busy(self):
        try:
            return not self.complete(max_tokens=1, timeout=2)
        except openai.APITimeoutError:
            return True

    def test_concurrent_requests_get_their_own_answers(self):
        with ThreadPoolExecutor() as pool:
            answers = pool.map(lambda count: self.complete(max_tokens=count).choices[0].text, (2, 3, 5))
        self.assertEqual(list(answers), [" 7", " 7,", " 7, 8"])


class Hub(BaseHTTPRequestHandler):
    """A stand-in for Hugging Face with one repository, `acme/small`, at the revision `v1`."""

    commit = "a" * 40

    def do_GET(self):
        path, files = self.path.partition("?")[0], self.server.files
        name = path.removeprefix(f"/acme/small/resolve/{self.commit}/")
        if path in (f"/api/models/acme/small/revision/{each}" for each in ("v1", self.commit)):
            siblings = [{"rfilename": each} for each in files]
            body = json.dumps({"id": "acme/small", "sha": self.commit, "siblings": siblings}).encode()
        elif path == f"/api/models/acme/small/tree/{self.commit}":
            entries = [{"path": n, "size": f.stat().st_size, "oid": self.tag(n)} for n, f in files.items()]
            body = json.dumps([{"type": "file", **entry} for entry in entries]).encode()
        elif name in files:
            self.server.fetched.add(name)
            body = files[name].read_bytes()
        else:
            return self.send_error(404)
        self.send_response(200)
        for header in (("Content-Length", len(body)), ("ETag", f'"{self.tag(name)}"'), ("X-Repo-Commit", self.commit)):
            self.send_header(*header)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def tag(self, name):
        return hashlib.sha1(name.encode()).hexdigest()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def hub(*folders):
    """Has the model in each of the folders. Yields the server, and the variables that point a client to it."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server, tempfile.TemporaryDirectory() as cache:
        files = list(model_directory().glob("[!.]*"))
        server.files = {str(Path(folder, file.name)): file for folder in folders for file in files}
        server.fetched = set()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server, {"HF_ENDPOINT": f"http://127.0.0.1:{server.server_port}", "HF_HUB_CACHE": cache}
        finally:
            server.shutdown()


class Start(unittest.TestCase):
    def setUp(self):
        self.model = model_directory()
        self.scratch = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def assert_fails(self, words, source, *flags, python=None, **environment):
        command = [python or onnx_support.python(), SERVER, "0", "small", source, *flags]
        environment = {**os.environ, "no_proxy": "*", **environment}
        result = subprocess.run(command, capture_output=True, text=True, timeout=120, env=environment)
        self.assertEqual(result.returncode, 1)
        self.assertIn(words, result.stderr.splitlines()[-1])
        self.assertNotIn("Traceback", result.stderr)

    def test_errors_say_what_to_change(self):
        self.assert_fails("pip install onnxruntime-genai", self.model, python=sys.executable)
        self.assert_fails("is not a directory", self.scratch / "missing")
        self.assert_fails("has no genai_config.json; convert", self.scratch)
        self.assert_fails("the model's limit is 8192", self.model, "--context", "9000")
        for content in ("{", (self.model / "genai_config.json").read_text()):
            (self.scratch / "genai_config.json").write_text(content)
            self.assert_fails(f"cannot load {self.scratch}", self.scratch)

    def test_a_base_model_with_other_settings(self):
        """It has no chat template, begins a text with a token, and comes with a top_k of 1."""
        for name in ("model.onnx", "model.onnx.data", "tokenizer.json"):
            subprocess.run(["cp", self.model / name, self.scratch], check=True)
        for name, old, new in (
            ("genai_config.json", '"top_k": 50', '"top_k": 1'),
            ("tokenizer_config.json", '"bos_token"', '"add_bos_token": true, "bos_token"'),
        ):
            (self.scratch / name).write_text((self.model / name).read_text().replace(old, new))
        with serve(self.scratch, "--context", "8") as client:
            with self.assertRaisesRegex(openai.BadRequestError, "chat template"):
                client.chat.completions.create(model="small", messages=MESSAGES)
            one, two = (client.completions.create(model="small", prompt="Once", temperature=2, seed=n) for n in (1, 2))
            self.assertNotEqual(one.choices[0].text, two.choices[0].text)
            self.assertEqual((one.usage.prompt_tokens, one.usage.total_tokens), (2, 8))
            with self.assertRaisesRegex(openai.BadRequestError, "maximum context length is 8 "):
                client.completions.create(model="small", prompt=QUESTION)

    def test_one_variant_of_a_repository_is_downloaded_and_then_needs_no_hub(self):
        with hub("cpu/fp32", "cuda") as (server, variables):
            self.assert_fails("cannot download acme/other", "acme/other", **variables)
            self.assert_fails("with one of: cpu/fp32, cuda", "acme/small", "--revision", "v1", **variables)
            for _ in range(2):
                with serve("acme/small", "--revision", "v1", "--folder", "cpu/fp32", **variables) as client:
                    answer = client.chat.completions.create(model="small", messages=MESSAGES)
                self.assertEqual(answer.choices[0].message.content, ANSWER)
                server.shutdown()
                server.server_close()
            self.assertEqual({name for name in server.fetched if "cuda" in name}, {"cuda/genai_config.json"})


class Served(ServingCase):
    layout = (("alpha", 0),)

    def deploy_onnx(self, source, *args, **spec):
        program = str(onnx_support.python())
        self.deploy("small", engine="onnx", program=program, source=source, args=["--threads", "1", *args], **spec)

    def test_clients_and_agents_use_a_directory(self):
        self.deploy_onnx(str(model_directory()), "--context", "256")
        self.assertEqual(text_of(self.stream("small", QUESTION)), ANSWER)
        self.assertEqual(
            self.client.completions.create(model="small", prompt=COUNTING, max_tokens=2).choices[0].text, " 7"
        )
        primary = {"provider": "onnx", "model": "small", "max_tokens": 16, "temperature": 0}
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "guide"}}
        document = json.dumps({**agent, "spec": {"model": {"primary": primary}, "partial_answers": True}})
        self.succeed(self.node.command("apply", "-f", "-", input=document))
        self.assertIn("Paris", self.succeed(self.node.command("run", "guide", QUESTION)).stdout)
        self.refuse(self.node.command("run", "guide", "river stone " * 300), 1, "exceeds the model's context")
        spec = {"model": {"primary": primary}, "tools": [{"name": "datetime_now", "type": "builtin"}]}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps({**agent, "spec": spec})))
        self.refuse(self.node.command("run", "guide", QUESTION), 1, "does not support the parameter 'tools'")

    def test_a_repository_is_downloaded(self):
        with hub("") as (_, variables):
            self.deploy_onnx("hf://acme/small@v1", env=variables)
            self.assertEqual(text_of(self.stream("small", QUESTION)), ANSWER)


if __name__ == "__main__":
    unittest.main()
