"""A scripted OpenAI-compatible model that calls a tool, in a process of its own and with little CPU time.

The model `calls-N` calls `lookup` once in each reply until the conversation has N results, and then answers.
`POST /lookup/BYTES` is that tool as a webhook, and `GET /last` returns the last request to the model.
"""

import asyncio
import contextlib
import json
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

from meshlocal import Failure

SYSTEM, TOOL_DESCRIPTION = "Look up the records, and then answer.", "Looks up a record."
# As the Python SDK describes `lookup(number: int)`.
TOOL_PARAMETERS = {
    "title": "lookup",
    "type": "object",
    "properties": {"number": {"title": "Number", "type": "integer"}},
    "required": ["number"],
    "additionalProperties": False,
}
ANSWER_BYTES = 400
# Far from the seeds of questions and results, which would otherwise begin with the same words.
ANSWER_SEEDS = 1 << 40
LETTERS = random.Random(1)
WORDS = ["".join(LETTERS.choices("aeioustrnlmdk", k=LETTERS.randint(3, 9))) for _ in range(3000)]


def text(seed: int, size: int) -> str:
    """Random words, so that stored texts do not compress as repeated ones would."""
    return " ".join(random.Random(seed).choices(WORDS, k=size // 4 + 1))[: size - 1] + "."


def agent_definition(name: str, address: str, calls: int, **tool: str) -> dict[str, Any]:
    """An agent whose runs make this many tool calls. `tool` has the tool's type, and the fields of that type."""
    primary = {"provider": "openai_compat", "endpoint": f"http://{address}/v1", "model": f"calls-{calls}"}
    spec = {
        "model": {"primary": primary},
        "prompts": {"system": SYSTEM},
        "orchestration": {"max_iterations": calls + 1},
        "tools": [{"name": "lookup", "description": TOOL_DESCRIPTION, "parameters": TOOL_PARAMETERS, **tool}],
    }
    return {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec}


@contextlib.contextmanager
def tool_model() -> Iterator[str]:
    """Starts the model, and yields its address. It ends when its standard input closes."""
    command = [sys.executable, "-c", f"import sys; sys.path = {sys.path!r}; import tool_model; tool_model.main()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        if not (address := process.stdout.readline().strip()):
            raise Failure("the scripted model did not start")
        yield address


class Model:
    def __init__(self) -> None:
        self.last_request = b"null"
        self.answers = 0

    def respond(self, path: bytes, body: bytes) -> tuple[bytes, bytes]:
        """The content type and the content."""
        if path == b"/last":
            return b"application/json", self.last_request
        if path.startswith(b"/lookup/"):
            return b"text/plain", text(json.loads(body)["number"], int(path.removeprefix(b"/lookup/"))).encode()
        self.last_request = body
        return b"text/event-stream", self.reply(body)

    def reply(self, request: bytes) -> bytes:
        # Parsing a long conversation would take as much time as a client needs for its round.
        wanted, made = int(re.findall(rb'"calls-(\d+)"', request)[0]), request.count(b'"tool_call_id"')
        delta: dict[str, Any]
        if made < wanted:
            function = {"name": "lookup", "arguments": f'{{"number":{made}}}'}
            call = {"index": 0, "id": f"call_{made}", "type": "function", "function": function}
            delta, reason = {"tool_calls": [call]}, "tool_calls"
        else:
            self.answers += 1
            delta, reason = {"content": text(ANSWER_SEEDS + self.answers, ANSWER_BYTES)}, "stop"
        usage = {"prompt_tokens": len(request) // 4, "completion_tokens": 20}
        events = [
            {"choices": [{"index": 0, "delta": {"role": "assistant", **delta}}]},
            {"choices": [{"index": 0, "delta": {}, "finish_reason": reason}], "usage": usage},
        ]
        return "".join(f"data: {data}\n\n" for data in [*map(json.dumps, events), "[DONE]"]).encode()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        hang_ups = (ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError)
        with contextlib.closing(writer), contextlib.suppress(*hang_ups):
            while head := await reader.readuntil(b"\r\n\r\n"):
                length = re.search(rb"(?i)content-length: *(\d+)", head)
                kind, content = self.respond(head.split()[1], await reader.readexactly(int(length[1]) if length else 0))
                writer.write(
                    b"HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s"
                    % (kind, len(content), content)
                )


def main() -> None:
    async def serve() -> None:
        server = await asyncio.start_server(Model().serve, "127.0.0.1", 0, backlog=4096, limit=1 << 20)
        print(f"127.0.0.1:{server.sockets[0].getsockname()[1]}", flush=True)
        await asyncio.to_thread(sys.stdin.read)

    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve())
