"""Measures recall at 5 by vectors, by words and by both, with all-MiniLM-L6-v2. Exits with 1 if a target is missed.

One pipeline holds the answers of Python's FAQ without their headings, generated orders, and generated error codes.
The questions are those headings, model-written paraphrases of some, and templates with an identifier.
A sample of them is asked again with cross-encoder/ms-marco-MiniLM-L6-v2 as the reranker, which needs a conda client.
"""

import argparse
import functools
import random
import re
import runpy
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

from meshlocal import Mesh, Node
from real_model import HOST, PROGRAMS, cached, free_port, python_with_transformers, run, server_process
from search import define, post, serve_embeddings

HERE = Path(__file__).resolve().parent
MODES = ("vectors", "words", "hybrid")
RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"
# A reranked search takes seconds, so only a sample is asked.
RERANKED = {"order numbers": 15, "error codes": 15, "FAQ headings": 44, "paraphrases": 44}
Questions = dict[str, list[tuple[str, str]]]
"""By kind. A passage is right if its source or its text contains the second string."""


def download_faq(directory: Path, scratch: Path) -> None:
    run("env", "-C", scratch, "apt-get", "download", "-qq", "python3.11-doc")
    run("dpkg-deb", "--extract", next(scratch.glob("*.deb")), scratch)
    next(scratch.glob("**/_sources/faq")).rename(directory)


def prose(faq: Path) -> tuple[dict[str, str], Questions]:
    answers: dict[str, str] = {}
    for file in sorted(faq.glob("*.rst*")):
        parts = re.split(r"^(.+)\n[-=]{4,}\n", file.read_text(), flags=re.MULTILINE)
        for heading, text in zip(parts[1::2], parts[2::2], strict=True):
            if heading.endswith("?"):
                answers[heading] = re.sub(r"(?m)^\.\. _.*", "", text)  # A label names the next question.
    # A search also reads a document's name, so the heading cannot be its source.
    sources = {heading: f"doc-{number:016x}" for number, heading in enumerate(answers)}
    pairs = [line.split(" | ") for line in (HERE / "retrieval_paraphrases.txt").read_text().splitlines()[1:]]
    paraphrases = [(text, next(sources[each] for each in answers if part in each)) for part, text in pairs]
    documents = {sources[heading]: text for heading, text in answers.items()}
    return documents, {"FAQ headings": list(sources.items()), "paraphrases": paraphrases}


def identifiers() -> tuple[dict[str, str], Questions]:
    draw = random.Random(1)
    orders = [f"{draw.choice('ABC')}-{number}" for number in draw.sample(range(10_000, 100_000), 1000)]
    codes = [f"E{number}" for number in draw.sample(range(1000, 10_000), 300)]
    rows = [f"{each},{draw.choice(['Ann', 'Bob', 'Chen'])},{draw.choice(['shipped', 'open'])}" for each in orders]
    parts, faults = ["pump", "fan", "valve", "sensor"], ["is blocked", "is too hot", "does not respond"]
    errors = [f"{each}: The {draw.choice(parts)} {draw.choice(faults)}. Restart the machine." for each in codes]
    forms = ["{}", "What about {}?", "A customer wrote to us yesterday about {} and wants to know what is going on."]
    questions = {
        kind: [(draw.choice([form, *forms]).format(each), each) for each in draw.sample(values, 50)]
        for kind, form, values in [
            ("order numbers", "What is the status of order {}?", orders),
            ("error codes", "Why does my Python script fail with the error {}?", codes),
        ]
    }
    return {"orders.csv": "\n".join(["order,customer,status", *rows]), "errors.md": "\n\n".join(errors)}, questions


def load_model() -> Callable[[str], list[float]]:
    from huggingface_hub import hf_hub_download

    model, words = (hf_hub_download("Xenova/all-MiniLM-L6-v2", name) for name in ("onnx/model.onnx", "tokenizer.json"))
    engine = runpy.run_path(str(HERE.parents[1] / "Sources/Models/MeshServing/Replicas/onnx_server.py"))
    embedder = engine["Embedder"](argparse.Namespace(model=model, tokenizer=words, pooling="mean"))
    return functools.cache(lambda text: embedder.embed([embedder.tokenize(text)])[0].tolist())


def rank(node: Node, query: str, wanted: str) -> int:
    """The position of the first right passage among five results, from 1. It is 0 if there is none."""
    results = post(node, "/v1/rag/query", pipeline="bench", query=query, top_k=5)["results"]
    return next((at for at, each in enumerate(results, 1) if wanted in each["source"] + each["content"]), 0)


def measure_reranking(node: Node, embeddings: dict[str, str], questions: Questions) -> None:
    python, port = python_with_transformers(), free_port()
    if python is None:
        print("reranking is not measured, because no conda client is in PATH")
        return
    sample = {kind: random.Random(1).sample(questions[kind], count) for kind, count in RERANKED.items()}
    reranker = {"endpoint": f"http://{HOST}:{port}", "model": RERANKER}
    with server_process([str(python), str(PROGRAMS / "serve_reranker.py"), RERANKER, str(port)], port, "/"):
        for label, reranking in ("hybrid", None), ("reranked", reranker):
            define(node, embeddings=embeddings, reranking=reranking)
            seconds = []
            for kind, pairs in sample.items():
                ranks = []
                for pair in pairs:
                    start = time.perf_counter()
                    ranks.append(rank(node, *pair))
                    seconds.append(time.perf_counter() - start)
                print(f"{label}, {len(pairs)} {kind}: {ranks.count(1)} first, {sum(map(bool, ranks))} among five")
            print(f"{label}: the median search takes {statistics.median(seconds):.2f} s")


def measure(mesh: Mesh, documents: dict[str, str], questions: Questions) -> dict[str, dict[str, float]]:
    node, embeddings = mesh.create("alpha"), serve_embeddings(load_model())
    mesh.wait_replicas()
    define(node, embeddings=embeddings)
    stored = [post(node, "/v1/rag/ingest", pipeline="bench", source=s, document=text) for s, text in documents.items()]
    print(f"{sum(each['chunks'] for each in stored)} passages")
    recall: dict[str, dict[str, float]] = {kind: {} for kind in questions}
    for mode in MODES:
        define(node, embeddings=embeddings, retrieval={"mode": mode})
        for kind, pairs in questions.items():
            recall[kind][mode] = sum(rank(node, *pair) > 0 for pair in pairs) / len(pairs)
    measure_reranking(node, embeddings, questions)
    return recall


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench retrieval", description=__doc__)
    parser.add_argument("--faq", type=Path, help="Doc/faq of CPython 3.11; by default from Debian's python3.11-doc")
    answers, by_meaning = prose(parser.parse_args().faq or cached("python-faq", download_faq))
    tables, by_identifier = identifiers()
    questions, is_missed = by_identifier | by_meaning, False
    with Mesh() as mesh:
        for kind, recall in measure(mesh, answers | tables, questions).items():
            target = 0.95 if kind in by_identifier else recall["vectors"]
            figures = ", ".join(f"{mode} {recall[mode]:.2f}" for mode in MODES)
            print(f"recall@5 of {len(questions[kind])} {kind}: {figures}; target {target:.2f}")
            is_missed |= recall["hybrid"] < target
    sys.exit(is_missed)


if __name__ == "__main__":
    main()
