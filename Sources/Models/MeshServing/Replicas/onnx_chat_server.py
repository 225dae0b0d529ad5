"""Serves chat and text completions with ONNX Runtime GenAI, as the engine `onnx`. The daemon embeds this file.

usage: onnx_chat_server.py PORT NAME SOURCE [--revision R] [--folder F] [--context N] [--threads N]

SOURCE is an absolute path, or OWNER/REPO on Hugging Face.
"""

import argparse
import contextlib
import glob
import json
import os
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

from onnx_server import BadRequest, JSONHandler

CONFIG = "genai_config.json"
# The library allocates the cache for the whole context at the start of each request.
CONTEXT_DEFAULT = 8192
# The library cannot be interrupted, so a prompt is read in steps of this many tokens.
PROMPT_STEP = 64
# These do not concern the answer. The mesh reads some of them.
LABELS = ("model", "user", "safety_identifier", "metadata", "prompt_cache_key")
# Parameters that the engine lacks, with the values that ask for nothing.
NEUTRAL: dict[str, list[Any]] = {
    "n": [1],
    "best_of": [1],
    "presence_penalty": [0],
    "frequency_penalty": [0],
    "logit_bias": [{}],
    "logprobs": [False],
    "echo": [False],
    "store": [False],
    "tools": [[]],
    "tool_choice": ["none", "auto"],
    "parallel_tool_calls": [False, True],
}


def unsupported(what: str, param: str) -> BadRequest:
    return BadRequest(f"the onnx engine does not support {what}", param, "unsupported_parameter")


class Request:
    """A checked request. Each parameter is used or refused."""

    def __init__(self, body: dict[str, Any], is_chat: bool) -> None:
        self.rest = {name: value for name, value in body.items() if value is not None and name not in LABELS}
        self.is_chat = is_chat
        self.messages = self.take_messages() if is_chat else []
        self.prompt = "" if is_chat else self.take("prompt", str, "a string")
        if not (self.messages or self.prompt):
            name = "messages" if is_chat else "prompt"
            raise BadRequest(f"{name} is missing or empty", name)
        self.streams = self.take("stream", bool, "true or false")
        self.streams_usage = (self.take("stream_options", dict, "an object") or {}).get("include_usage")
        limits = [self.take_number(name, int, 1, 2**31) for name in ("max_tokens", "max_completion_tokens")]
        self.tokens_max = min(filter(None, limits), default=sys.maxsize if is_chat else 16)
        self.temperature = self.take_number("temperature", float, 0, 2)
        self.top_p = self.take_number("top_p", float, 0, 1)
        self.top_k = self.take_number("top_k", int, -1, 2**31)
        self.repetition_penalty = self.take_number("repetition_penalty", float, 0.01, 10)
        self.seed = self.take_number("seed", int, -(2**63), 2**64)
        self.stops = self.take_stops()
        self.schema = self.take_schema()
        for name, value in self.rest.items():
            # In Python 0 equals False, but `logprobs: 0` asks for something.
            if not any(value == v and isinstance(value, bool) == isinstance(v, bool) for v in NEUTRAL.get(name, [])):
                hint = "; llama.cpp, Ollama and vLLM can call tools" if name in ("tools", "tool_choice") else ""
                raise unsupported(f"the parameter '{name}'{hint}", name)

    def take(self, name: str, kind: type | tuple[type, ...], description: str) -> Any:
        value = self.rest.pop(name, None)
        if value is not None and not isinstance(value, kind):
            raise BadRequest(f"{name} must be {description}", name)
        return value

    def take_number(self, name: str, kind: type, low: float, high: float) -> Any:
        value = self.rest.pop(name, None)
        if value is not None and not (type(value) in (int, kind) and low <= value <= high):
            raise BadRequest(f"{name} must be {'an integer' if kind is int else 'a number'} from {low} to {high}", name)
        return value

    def take_stops(self) -> list[str]:
        stops = self.rest.pop("stop", [])
        stops = stops if isinstance(stops, list) else [stops]
        if len(stops) > 16 or not all(isinstance(stop, str) and 0 < len(stop) <= 256 for stop in stops):
            raise BadRequest("stop must be a string of 1 to 256 characters, or a list of at most 16 of them", "stop")
        return list(stops)

    def take_schema(self) -> dict[str, Any] | None:
        wanted = self.take("response_format", dict, "an object") or {"type": "text"}
        if wanted.get("type") in ("text", "json_object"):
            return None if wanted["type"] == "text" else {"type": "object"}
        inner = wanted.get("json_schema") if wanted.get("type") == "json_schema" else None
        if not (isinstance(inner, dict) and isinstance(inner.get("schema"), dict)):
            raise BadRequest(
                "response_format must be text, json_object or json_schema with a schema", "response_format"
            )
        return dict(inner["schema"])

    def take_messages(self) -> list[dict[str, Any]]:
        messages = []
        for message in self.take("messages", list, "a list") or []:
            role = message.get("role") if isinstance(message, dict) else None
            if role in ("tool", "function") or (role and (message.get("tool_calls") or message.get("function_call"))):
                raise unsupported("calls of tools, or their results, in messages", "messages")
            if role not in ("system", "developer", "user", "assistant"):
                raise BadRequest("each message needs the role system, developer, user or assistant", "messages")
            content = message.get("content") or ""
            parts = content if isinstance(content, list) else [{"type": "text", "text": content}]
            if not all(isinstance(part, dict) and part.get("type") == "text" for part in parts):
                raise unsupported("image, audio or file content; send only text", "messages")
            if not all(isinstance(part.get("text"), str) for part in parts):
                raise BadRequest("the text of a message must be a string", "messages")
            text = "\n".join(part["text"] for part in parts)
            messages.append({**message, "role": "system" if role == "developer" else role, "content": text})
        return messages


class Answer:
    """What has been generated. Text that may be the start of a stop sequence is held back."""

    def __init__(self, stops: list[str]) -> None:
        self.stops = stops
        self.held = ""
        self.tokens = 0
        self.finish_reason = "length"

    def add(self, piece: str) -> str:
        """Returns the text that can be sent."""
        text = self.held + piece
        if found := [text.index(stop) for stop in self.stops if stop in text]:
            self.held, self.finish_reason = "", "stop"
            return text[: min(found)]
        end = next((i for i in range(len(text)) if any(stop.startswith(text[i:]) for stop in self.stops)), len(text))
        self.held = text[end:]
        return text[:end]


class Model:
    """Generates one answer at a time, so that memory is needed for only one cache."""

    def __init__(self, library: Any, directory: Path, context: int | None, threads: int | None) -> None:
        self.library = library
        self.lock = threading.Lock()
        self.paused_at = 0.0
        config = library.Config(str(directory))
        if threads:
            config.overlay(json.dumps({"model": {"decoder": {"session_options": {"intra_op_num_threads": threads}}}}))
        self.config = json.loads((directory / CONFIG).read_bytes())
        limit = self.config["model"]["context_length"]
        self.context: int = context or min(limit, CONTEXT_DEFAULT)
        if self.context > limit:
            raise ValueError(f"--context is {context}, but the model's limit is {limit}")
        self.model = library.Model(config)
        # A chat template writes the token that begins a text, and a plain prompt gets it from the tokenizer.
        self.tokenizer, self.plain_tokenizer = library.Tokenizer(self.model), library.Tokenizer(self.model)
        self.tokenizer.update_options(add_special_tokens="false")
        self.plain_tokenizer.update_options(add_special_tokens="true")
        self.end_tokens = {int(token) for token in self.tokenizer.eos_token_ids}

    def encode(self, request: Request) -> Any:
        # The library would cut the text at U+0000, and it takes no surrogates.
        for text in [request.prompt, *(str(value) for message in request.messages for value in message.values())]:
            if "\0" in text or text.encode(errors="replace").decode() != text:
                raise BadRequest("a prompt must not contain U+0000 or an unpaired surrogate")
        if request.is_chat:
            try:
                tokens = self.tokenizer.encode(self.tokenizer.apply_chat_template(json.dumps(request.messages)))
            except RuntimeError as error:
                reason = str(error).strip().partition("\n")[0]
                raise BadRequest(f"the model's chat template failed: {reason}", "messages") from None
        else:
            tokens = self.plain_tokenizer.encode(request.prompt)
        if len(tokens) >= self.context:
            message = f"this model's maximum context length is {self.context} tokens, and the prompt has {len(tokens)}"
            raise BadRequest(message, code="context_length_exceeded")
        return tokens

    def search_options(self, request: Request) -> dict[str, Any]:
        """What the request changes of the model's own settings."""
        options = {"repetition_penalty": request.repetition_penalty, "num_beams": 1, "num_return_sequences": 1}
        if request.seed is not None:
            options["random_seed"] = request.seed % 2**31
        if 0 in (request.temperature, request.top_p):
            options["do_sample"] = False
        elif (request.temperature, request.top_p, request.top_k) != (None, None, None):
            # Many models come with a top_k of 1, under which the other parameters would have no effect.
            own = self.config.get("search", {}).get("top_k", 0)
            top_k = request.top_k if request.top_k is not None else 0 if own == 1 else own
            top_k = min(max(top_k, 0), self.config["model"]["vocab_size"])
            options |= {"do_sample": True, "temperature": request.temperature, "top_p": request.top_p, "top_k": top_k}
        return {name: value for name, value in options.items() if value is not None}

    def start(self, request: Request, length_max: int) -> Any:
        parameters = self.library.GeneratorParams(self.model)
        parameters.set_search_options(max_length=length_max, **self.search_options(request))
        if request.schema is None:
            return self.library.Generator(self.model, parameters)
        try:
            parameters.set_guidance("json_schema", json.dumps(request.schema))
            return self.library.Generator(self.model, parameters)
        except RuntimeError as error:
            raise unsupported(f"this response_format: {error}", "response_format") from None

    def pause(self) -> None:
        """The library holds Python's global lock during a step. Without a pause, a slow model misses health checks."""
        if time.monotonic() - self.paused_at > 0.25:
            time.sleep(0.005)
            self.paused_at = time.monotonic()

    def generate(
        self, request: Request, prompt: Any, answer: Answer, check_client: Callable[[], None]
    ) -> Generator[str, None, None]:
        """Yields a piece of text, which may be empty, for each token."""
        with self.lock:
            check_client()
            generator = self.start(request, min(self.context, len(prompt) + request.tokens_max))
            for start in range(0, len(prompt), PROMPT_STEP):
                generator.append_tokens(prompt[start : start + PROMPT_STEP])
                self.pause()
                check_client()
            decoder = self.tokenizer.create_stream()
            while answer.finish_reason != "stop" and not generator.is_done():
                self.pause()
                check_client()
                generator.generate_next_token()
                token = int(generator.get_next_tokens()[0])
                answer.tokens += 1
                if token in self.end_tokens:
                    answer.finish_reason = "stop"
                else:
                    yield answer.add(decoder.decode(token))
            del generator
        yield answer.held


class Handler(JSONHandler):
    name: str
    model: Model
    is_streaming = False

    def answer(self, body: dict[str, Any]) -> None:
        if self.path not in ("/v1/chat/completions", "/v1/completions"):
            raise BadRequest("this model serves only /v1/chat/completions and /v1/completions")
        request = Request(body, is_chat=self.path == "/v1/chat/completions")
        prompt, answer = self.model.encode(request), Answer(request.stops)
        chat_kind = "chat.completion.chunk" if request.streams else "chat.completion"
        prefix, kind = ("chatcmpl", chat_kind) if request.is_chat else ("cmpl", "text_completion")
        head = {"id": f"{prefix}-{uuid.uuid4().hex}", "object": kind, "created": int(time.time()), "model": self.name}

        def response(text: str, finish_reason: str | None = None) -> dict[str, Any]:
            message = {"content": text} if self.is_streaming else {"role": "assistant", "content": text}
            content = {"delta" if request.streams else "message": message} if request.is_chat else {"text": text}
            return {**head, "choices": [{"index": 0, **content, "logprobs": None, "finish_reason": finish_reason}]}

        def usage() -> dict[str, int]:
            total = len(prompt) + answer.tokens
            return {"prompt_tokens": len(prompt), "completion_tokens": answer.tokens, "total_tokens": total}

        with contextlib.closing(self.model.generate(request, prompt, answer, self.check_client)) as pieces:
            if not request.streams:
                self.reply(200, {**response("".join(pieces), answer.finish_reason), "usage": usage()})
                return
            for piece in filter(None, pieces):
                self.send_event(json.dumps(response(piece)))
        self.send_event(json.dumps(response("", answer.finish_reason)))
        if request.streams_usage:
            self.send_event(json.dumps({**head, "choices": [], "usage": usage()}))
        self.end_stream("[DONE]")

    def check_client(self) -> None:
        """Raises ConnectionError if the client has hung up."""
        with contextlib.suppress(BlockingIOError):
            if not self.connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
                raise ConnectionAbortedError

    def send_event(self, data: str) -> None:
        """The head waits for the first event, so that an earlier error has its own status."""
        if not self.is_streaming:
            self.is_streaming = True
            self.send_response(200)
            self.send_header("Content-Type", "text/event-stream")
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
        event = f"data: {data}\n\n".encode()
        self.wfile.write(b"%x\r\n%b\r\n" % (len(event), event))

    def end_stream(self, data: str) -> None:
        self.send_event(data)
        self.wfile.write(b"0\r\n\r\n")
        self.is_streaming = False

    def fail(self, status: int, error: dict[str, Any]) -> None:
        if self.is_streaming:
            self.end_stream(json.dumps({"error": error}))
        else:
            super().fail(status, error)


def choose_folder(root: Path, source: str, wanted: str | None) -> Path:
    """The directory of the model, relative to `root`."""
    found = sorted(path.parent.relative_to(root) for path in root.rglob(CONFIG))
    if not found:
        sys.exit(f"{source} has no {CONFIG}; convert the model with 'python3 -m onnxruntime_genai.models.builder'")
    folder = Path(wanted) if wanted else found[0] if len(found) == 1 else Path()
    if folder not in found:
        problem = f"has no model in {wanted}" if wanted else "has several models"
        sys.exit(f"{source} {problem}; add --folder to spec.args, with one of: {', '.join(map(str, found))}")
    return folder


def fetch(source: str, revision: str | None, wanted: str | None) -> Path:
    """The directory of the model. Of a repository with several variants, only one is downloaded."""
    if os.path.isabs(source):
        if not os.path.isdir(source):
            sys.exit(f"{source} is not a directory")
        if revision:
            sys.exit(f"--revision is for a repository, and {source} is a directory")
        return source / choose_folder(Path(source), source, wanted)
    os.environ.setdefault("HF_HUB_DISABLE_PROGRESS_BARS", "1")
    from huggingface_hub import snapshot_download

    def download(**patterns: list[str]) -> Path:
        try:
            return Path(snapshot_download(source, revision=revision, **patterns))
        except Exception as error:  # Those of the hub, the network and the disk share no base class.
            sys.exit(f"cannot download {source}: {' '.join(str(error).split())}")

    root = download(allow_patterns=[CONFIG, f"*/{CONFIG}"])
    folder = choose_folder(root, source, wanted)
    inner = [path.parent.relative_to(root) for path in (root / folder).glob(f"*/**/{CONFIG}")]
    own, *others = (str(Path(glob.escape(str(each)), "*")) for each in (folder, *inner))
    return download(allow_patterns=[own], ignore_patterns=[*others, "*.safetensors"]) / folder


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("port", type=int)
    for name in ("name", "source", "--revision", "--folder"):
        parser.add_argument(name)
    for name in ("--context", "--threads"):
        parser.add_argument(name, type=positive)
    options = parser.parse_args()
    try:
        import onnxruntime_genai

        directory = fetch(options.source, options.revision, options.folder)
    except ImportError as error:
        advice = "run 'pip install onnxruntime-genai huggingface_hub', or set spec.program"
        sys.exit(f"{sys.executable} cannot import a package ({error}); {advice}")
    try:
        Handler.model = Model(onnxruntime_genai, directory, options.context, options.threads)
    except (RuntimeError, ValueError, OSError) as error:
        sys.exit(f"cannot load {options.source}: {error}")
    Handler.name = options.name
    Handler.serve(options.port)


if __name__ == "__main__":
    main()
