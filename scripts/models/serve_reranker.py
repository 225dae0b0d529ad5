"""Serves a cross-encoder from Hugging Face behind the /rerank API, on one thread.

usage: serve_reranker.py REPOSITORY PORT
"""

import http.server
import json
import sys

import torch
from transformers import AutoModelForSequenceClassification, AutoTokenizer


def main(repository: str, port: int) -> None:
    torch.set_num_threads(1)
    torch.set_grad_enabled(False)
    tokenizer = AutoTokenizer.from_pretrained(repository)
    model = AutoModelForSequenceClassification.from_pretrained(repository)

    def score(query: str, text: str) -> float:
        return float(model(**tokenizer(query, text, truncation=True, return_tensors="pt")).logits[0, 0])

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self, value: object) -> None:
            body = json.dumps(value).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            self.answer({})

        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            scores = [score(request["query"], text) for text in request["documents"]]
            best = sorted(range(len(scores)), key=lambda index: -scores[index])[: request.get("top_n")]
            self.answer({"results": [{"index": index, "relevance_score": scores[index]} for index in best]})

    http.server.HTTPServer(("127.0.0.1", port), Handler).serve_forever()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
