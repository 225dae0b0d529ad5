"""Serves /v1/embeddings from an ONNX model, as the engine `onnx`. The daemon embeds this file.

usage: onnx_server.py PORT NAME MODEL TOKENIZER [--pooling mean|cls] [--max-tokens N]

onnx_chat_server.py imports the HTTP code, and needs other packages. So packages are imported where they are used.
"""

import argparse
import base64
import json
import os
import sys
from abc import abstractmethod
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

# Otherwise ONNX Runtime reports its use to Microsoft.
os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")

INPUTS_MAX = 2048
BATCH_SIZE = 32


class BadRequest(Exception):
    def __init__(self, message: str, param: str | None = None, code: str | None = None) -> None:
        super().__init__(message)
        self.details = {"type": "invalid_request_error", "param": param, "code": code}


class JSONHandler(BaseHTTPRequestHandler):
    """Answers health checks, and reports errors in the format of the OpenAI API."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    @classmethod
    def serve(cls, port: int) -> None:
        ThreadingHTTPServer.request_queue_size = 256
        ThreadingHTTPServer(("127.0.0.1", port), cls).serve_forever()

    @abstractmethod
    def answer(self, request: dict[str, Any]) -> None:
        """The servers for embeddings and for chat each define this."""

    def do_GET(self) -> None:
        self.reply(200, {"status": "ok"})

    def do_POST(self) -> None:
        try:
            self.answer(self.read_request())
        except ConnectionError:
            self.close_connection = True
        except BadRequest as error:
            self.fail(400, {"message": str(error), **error.details})
        except Exception as error:  # ONNX Runtime's errors share no base class.
            self.fail(500, {"message": f"{type(error).__name__}: {error}", "type": "server_error"})

    def read_request(self) -> dict[str, Any]:
        try:
            request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        except ValueError as error:
            raise BadRequest(f"the body is not JSON: {error}") from None
        if not isinstance(request, dict):
            raise BadRequest("the body must be a JSON object")
        return request

    def fail(self, status: int, error: dict[str, Any]) -> None:
        self.reply(status, {"error": error})

    def reply(self, status: int, value: dict[str, Any]) -> None:
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def load_tokenizer(path: str) -> Any:
    """Without the file's truncation and padding. Since version 1.0, a tokenizer must be compiled."""
    from tokenizers import Tokenizer

    with open(path, "rb") as file:
        tokenizer = Tokenizer.from_str(json.dumps({**json.load(file), "truncation": None, "padding": None}))
    return tokenizer.compile() if hasattr(tokenizer, "compile") else tokenizer


class Embedder:
    def __init__(self, options: argparse.Namespace) -> None:
        import onnxruntime

        self.options = options
        self.tokenizer = load_tokenizer(options.tokenizer)
        providers = ["CPUExecutionProvider"]
        if os.environ.get("CUDA_VISIBLE_DEVICES") and "CUDAExecutionProvider" in onnxruntime.get_available_providers():
            providers.insert(0, "CUDAExecutionProvider")
        self.session = onnxruntime.InferenceSession(options.model, providers=providers)

    def tokenize(self, text: str) -> list[int]:
        return [int(token) for token in self.tokenizer.encode(text).ids]

    def embed(self, batch: list[list[int]]) -> Any:
        """One unit vector for each list of tokens."""
        import numpy as np

        ids = np.zeros((len(batch), max(map(len, batch))), dtype=np.int64)
        mask = np.zeros_like(ids)
        for row, tokens in enumerate(batch):
            ids[row, : len(tokens)] = tokens
            mask[row, : len(tokens)] = 1
        known = {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)}
        output = self.session.run(None, {each.name: known[each.name] for each in self.session.get_inputs()})[0]
        if output.ndim == 3:
            output = output[:, 0] if self.options.pooling == "cls" else (output * mask[:, :, None]).sum(axis=1)
        return (output / np.maximum(np.linalg.norm(output, axis=1, keepdims=True), 1e-12)).astype("<f4")

    def answer(self, request: dict[str, Any]) -> dict[str, Any]:
        texts = request.get("input")
        texts = [texts] if isinstance(texts, str) else texts
        if not (isinstance(texts, list) and 0 < len(texts) <= INPUTS_MAX and all(isinstance(t, str) for t in texts)):
            raise BadRequest(f"input must be a string or a list of 1 to {INPUTS_MAX} strings")
        try:
            tokens = [self.tokenize(text) for text in texts]
        except (TypeError, ValueError) as error:
            raise BadRequest(f"input cannot be tokenized: {error}") from None
        for index, each in enumerate(tokens):
            if len(each) > self.options.max_tokens:
                raise BadRequest(f"input {index} has {len(each)} tokens, and the limit is {self.options.max_tokens}")
        vectors = [v for start in range(0, len(tokens), BATCH_SIZE) for v in self.embed(tokens[start:][:BATCH_SIZE])]
        if request.get("dimensions") not in (None, len(vectors[0])):
            raise BadRequest(f"this model has {len(vectors[0])} dimensions, which cannot be changed")
        is_base64 = request.get("encoding_format") == "base64"
        values = [base64.b64encode(vector.tobytes()).decode() if is_base64 else vector.tolist() for vector in vectors]
        count = sum(map(len, tokens))
        return {
            "object": "list",
            "model": self.options.name,
            "data": [{"object": "embedding", "index": index, "embedding": value} for index, value in enumerate(values)],
            "usage": {"prompt_tokens": count, "total_tokens": count},
        }


class Handler(JSONHandler):
    embedder: Embedder

    def answer(self, request: dict[str, Any]) -> None:
        if self.path != "/v1/embeddings":
            raise BadRequest("this model serves only /v1/embeddings")
        self.reply(200, self.embedder.answer(request))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("port", type=int)
    for name in ("name", "model", "tokenizer"):
        parser.add_argument(name)
    parser.add_argument("--pooling", choices=["mean", "cls"], default="mean")
    parser.add_argument("--max-tokens", type=int, default=512)
    options = parser.parse_args()
    try:
        Handler.embedder = Embedder(options)
    except ImportError as error:
        sys.exit(f"{sys.executable} lacks {error.name}; run 'pip install onnxruntime tokenizers', or set spec.program")
    Handler.serve(options.port)


if __name__ == "__main__":
    main()
