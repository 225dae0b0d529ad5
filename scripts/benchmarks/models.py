"""Measures SmolLM2-135M on llama.cpp through the mesh, beside the same engines called directly.

Requests enter at a node that has no replica. Exits with 1 if a target is missed.
"""

import argparse
import contextlib
import http.client
import json
import math
import random
import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import real_model
from meshlocal import Failure, Mesh

NAME = "bench"
WORDS = ("river", "stone", "window", "market", "garden", "letter", "engine", "winter", "bridge", "candle", "forest")
Messages = list[dict[str, str]]


@dataclass(frozen=True)
class Reply:
    first_token_ms: float
    tokens_per_second: float
    text: str
    # The tokens of the prompt that were not in the engine's cache.
    evaluated: int
    # The time that the engine itself reports for them.
    prompt_ms: float


@dataclass(frozen=True)
class Endpoint:
    address: str
    token: str = ""

    def chat(self, messages: Messages, tokens: int) -> Reply:
        body = {"model": NAME, "messages": messages, "stream": True, "temperature": 0, "ignore_eos": True}
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        pieces: list[tuple[float, str]] = []
        timings = {"prompt_n": 0, "prompt_ms": 0.0}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=600)) as connection:
            connection.connect()
            began = time.perf_counter()
            connection.request(
                "POST", "/v1/chat/completions", json.dumps({**body, "max_tokens": tokens}).encode(), headers
            )
            response = connection.getresponse()
            for line in response:
                chunk = json.loads(line[6:]) if line.startswith(b"data: {") else {}
                timings = chunk.get("timings", timings)
                choices = chunk.get("choices")
                if choices and (text := choices[0]["delta"].get("content")):
                    pieces.append((time.perf_counter(), text))
        if len(pieces) < 2:
            raise Failure(f"{self.address} answered {response.status} with {len(pieces)} tokens")
        speed = (len(pieces) - 1) / (pieces[-1][0] - pieces[0][0])
        answer = "".join(text for _, text in pieces)
        return Reply((pieces[0][0] - began) * 1000, speed, answer, int(timings["prompt_n"]), timings["prompt_ms"])


class Bench:
    def __init__(self, mesh: Mesh, program: str) -> None:
        self.mesh, self.program = mesh, program
        self.node = mesh.create("alpha", "--http", f"{mesh.address}:0")
        for name in ("beta", "gamma"):
            mesh.join(name)
        mesh.wait_replicas()
        token = (self.node.data / "admin.token").read_text().strip()
        self.gateway = Endpoint(self.node.addresses["http"].removeprefix("http://"), token)

    def serve(self, replicas: int, *arguments: str) -> list[Endpoint]:
        """Starts new engines, and returns their own addresses."""
        spec = {
            "engine": "llama.cpp",
            "program": self.program,
            "source": str(real_model.model_file(real_model.SMALL)),
            "args": ["--threads", "1", *arguments],
            "requires": 'name != "alpha"',
            "replicas": {"min": replicas},
        }
        metadata = {"name": NAME, "version": str(time.monotonic())}
        document = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": metadata, "spec": spec}
        result = self.node.command("apply", "-f", "-", input=json.dumps(document))
        if result.returncode != 0:
            raise Failure(result.stderr)

        def is_ready() -> bool:
            found = self.node.request("GET", f"/v1/serving/{NAME}").json.get("replicas", [])
            return [(each["state"], each["outdated"]) for each in found] == [("ready", False)] * replicas

        self.node.wait_until("the replicas are ready", is_ready, 300, poll=0.5)
        commands = [Path(f"/proc/{pid}/cmdline").read_text().split("\0") for pid in self.mesh.processes()]
        return [Endpoint(f"127.0.0.1:{words[words.index('--port') + 1]}") for words in commands if "--alias" in words]


def report(name: str, value: float, unit: str, target: str = "", is_met: bool = True) -> bool:
    verdict = f" target {target}: {'met' if is_met else 'MISSED'}" if target else ""
    print(f"{name:<60} {value:9.2f} {unit:<4}{verdict}".rstrip(), flush=True)
    return is_met


def overhead(bench: Bench, options: Any) -> bool:
    """Alternates between the two ways, and compares within each pair, since the machine's speed drifts."""
    (engine,) = bench.serve(1, "--parallel", "1", "--ctx-size", "1024")
    question = [{"role": "user", "content": "Tell me a story."}]

    def pairs(count: int, tokens: int) -> list[tuple[Reply, Reply]]:
        found = []
        for number in range(count):
            replies = {way: way.chat(question, tokens) for way in [engine, bench.gateway][:: 1 if number % 2 else -1]}
            found.append((replies[engine], replies[bench.gateway]))
        return found

    pairs(2, 4)
    short, long = pairs(options.requests, 4), pairs(max(2, options.requests // 10), options.tokens)
    added = statistics.median(through.first_token_ms - direct.first_token_ms for direct, through in short)
    share = 100 * statistics.median(through.tokens_per_second / direct.tokens_per_second for direct, through in long)
    report("first token, engine called directly (p50)", statistics.median(a.first_token_ms for a, _ in short), "ms")
    is_quick = report("first token, added through another node (p50)", added, "ms", "at most 5 ms", added <= 5)
    report(
        "tokens per second, engine called directly (p50)", statistics.median(a.tokens_per_second for a, _ in long), "/s"
    )
    return report("tokens per second through another node (p50)", share, "%", "at least 97 %", share >= 97) and is_quick


def converse(options: Any, endpoint: Callable[[int], Endpoint]) -> list[Reply]:
    """The replies of all turns but the first, which no replica can have cached."""
    generator = random.Random(1)
    conversations: list[Messages] = [[] for _ in range(options.conversations)]
    replies, requests = [], 0
    for turn in range(options.turns):
        for messages in generator.sample(conversations, len(conversations)):
            words = generator.choices(WORDS, k=options.words if turn == 0 else 8)
            messages.append({"role": "user", "content": " ".join(words)})
            reply = endpoint(requests).chat(messages, 8)
            requests += 1
            messages.append({"role": "assistant", "content": reply.text})
            if turn > 0:
                replies.append(reply)
    return replies


def affinity(bench: Bench, options: Any) -> bool:
    """Each replica caches two thirds of the conversations: its share with room to spare, but not all of them.

    The target is for the mean. Round robin, too, then finds most conversations cached, so both medians are cache hits.
    """
    slots = max(1, options.conversations * 2 // 3)
    # A word is one token, and the chat template, the question and the answer of a turn are fewer than 64.
    context = 256 * math.ceil((options.words + 64 * (options.turns + 1)) / 256)
    cache = [
        "--parallel",
        str(slots),
        "--ctx-size",
        str(slots * context),
        "--cache-ram",
        "0",
        "--slot-prompt-similarity",
        "0.5",
    ]
    engines = bench.serve(2, *cache)
    in_turn = converse(options, lambda number: engines[number % 2])
    bench.serve(2, *cache)
    routed = converse(options, lambda _: bench.gateway)
    ways = {"round robin": in_turn, "through the mesh": routed}
    for way, replies in ways.items():
        times = [reply.first_token_ms for reply in replies]
        report(
            f"turns that missed the cache, {way}", sum(r.evaluated > options.words for r in replies), f"of {len(times)}"
        )
        report(f"prompt tokens evaluated, {way}", sum(reply.evaluated for reply in replies), "")
        report(f"the engine's prompt time, {way} (mean)", statistics.mean(r.prompt_ms for r in replies), "ms")
        report(f"first token, {way} (p50)", statistics.median(times), "ms")
        report(f"first token, {way} (mean)", statistics.mean(times), "ms")
    prompt_share = 100 * sum(reply.prompt_ms for reply in routed) / sum(reply.prompt_ms for reply in in_turn)
    report("the mesh's prompt time as a share of round robin's", prompt_share, "%")
    share = 100 * sum(reply.first_token_ms for reply in routed) / sum(reply.first_token_ms for reply in in_turn)
    return report("the mesh's time to the first token, of round robin's", share, "%", "at most 50 %", share <= 50)


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench models", description=__doc__)
    parser.add_argument("--requests", type=int, default=100, help="pairs of requests for the first token")
    parser.add_argument("--tokens", type=int, default=100, help="tokens of each answer for the speed")
    parser.add_argument("--conversations", type=int, default=9)
    parser.add_argument("--turns", type=int, default=4)
    parser.add_argument("--words", type=int, default=250, help="words of a conversation's first message")
    parser.add_argument("--only", choices=["overhead", "routing"])
    options = parser.parse_args()
    program = real_model.find_llama_server()
    if program is None:
        raise Failure("neither llama-server nor a conda client is in PATH")
    with Mesh() as mesh:
        bench = Bench(mesh, program)
        parts = {"overhead": overhead, "routing": affinity}
        results = [part(bench, options) for name, part in parts.items() if options.only in (None, name)]
        return 0 if all(results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"scripts/bench models: {failure}")
