"""Measures semantic search over synthetic vectors on three nodes. Exits with 1 if the target is missed.

A scripted model turns each number into a fixed random vector. A search is timed over HTTP, with that model's call.
"""

import argparse
import http.server
import json
import math
import operator
import random
import statistics
import sys
import threading
import time
from typing import Any

from meshlocal import Failure, Mesh, Node

TARGET_MS = 50
RESULTS, CHUNK_SIZE, CHUNKS_PER_DOCUMENT = 10, 16, 1000


def vector(number: int, dimension: int) -> list[int]:
    return [byte - 128 for byte in random.Random(number).randbytes(dimension)]


def serve_embeddings(dimension: int) -> http.server.HTTPServer:
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def log_message(self, *_: object) -> None:
            pass

        def do_POST(self) -> None:
            texts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
            body = json.dumps({"embeddings": [vector(int(text), dimension) for text in texts]}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def post(node: Node, path: str, **body: object) -> Any:
    response = node.request("POST", path, json.dumps(body), timeout=600)
    if response.status != 200:
        raise Failure(f"{path} answered {response.status}: {response.body[:400]}")
    return response.json


def search(node: Node, number: int) -> tuple[set[int], float]:
    """The numbers found, and the milliseconds taken."""
    start = time.perf_counter()
    results = post(node, "/v1/rag/query", pipeline="bench", query=str(number), top_k=RESULTS)["results"]
    return {int(each["content"]) for each in results}, (time.perf_counter() - start) * 1000


def exact(queries: range, count: int, dimension: int) -> list[set[int]]:
    """The nearest vectors by cosine, computed here."""
    targets = [vector(query, dimension) for query in queries]
    scores: list[list[float]] = [[] for _ in targets]
    for number in range(count):
        stored = vector(number, dimension)
        length = math.hypot(*stored)
        for target, column in zip(targets, scores, strict=True):
            column.append(sum(map(operator.mul, stored, target)) / length)
    return [set(sorted(range(count), key=column.__getitem__)[-RESULTS:]) for column in scores]


def measure(mesh: Mesh, count: int, dimension: int, searches: int) -> float:
    nodes = [mesh.create("alpha"), mesh.join("beta"), mesh.join("gamma")]
    mesh.wait_members(3)
    mesh.wait_replicas()
    spec = {
        "embeddings": {"endpoint": f"http://127.0.0.1:{serve_embeddings(dimension).server_port}"},
        "chunking": {"strategy": "fixed", "chunk_size": CHUNK_SIZE, "overlap": 0},
    }
    post(
        nodes[0], "/v1/definitions", apiVersion="meshnode/v1", kind="RAGPipeline", metadata={"name": "bench"}, spec=spec
    )
    start = time.perf_counter()
    for first in range(0, count, CHUNKS_PER_DOCUMENT):
        text = "".join(
            str(number).zfill(CHUNK_SIZE) for number in range(first, min(count, first + CHUNKS_PER_DOCUMENT))
        )
        post(nodes[0], "/v1/rag/ingest", pipeline="bench", source=str(first), document=text)
    print(f"ingest of {count} vectors of {dimension} numbers: {time.perf_counter() - start:.1f} s")
    print(f"first search on another node, which loads them: {search(nodes[1], count)[1]:.0f} ms")
    found, times = zip(*(search(nodes[1], count + index) for index in range(searches)), strict=True)
    median: float = statistics.median(times)
    print(f"search: p50 {median:.1f} ms, slowest {max(times):.1f} ms of {searches}; target p50 < {TARGET_MS} ms")
    expected = exact(range(count, count + min(5, searches)), count, dimension)
    recall = statistics.mean(len(left & right) / len(right) for left, right in zip(found, expected, strict=False))
    print(f"recall@{RESULTS} against an exact search, over {len(expected)} queries: {recall:.2f}")
    return median


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench search", description=__doc__)
    parser.add_argument("--vectors", type=int, default=100_000)
    parser.add_argument("--dimension", type=int, default=384)
    parser.add_argument("--searches", type=int, default=100)
    options = parser.parse_args()
    with Mesh() as mesh:
        median = measure(mesh, options.vectors, options.dimension, options.searches)
    sys.exit(median >= TARGET_MS)


if __name__ == "__main__":
    main()
