"""A stand-in for a model's engine, for faults and timing. It answers with its process id and its GPUs.

usage: fake_engine.py PORT [FILE]    with FILE, it is not healthy until that exists

The last message may be `hold PATH`: the stream stays open until PATH exists, and a hang-up creates PATH.closed.
With `crash PATH`, the first engine to receive it creates PATH and exits without an answer.
"""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if all(map(os.path.exists, sys.argv[2:])) else 503)
        self.end_headers()

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        content = request["messages"][-1]["content"]
        verb, _, path = content.partition(" ")
        if verb == "crash" and not Path(path).exists():
            Path(path).touch()
            os._exit(3)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        answer = {"pid": os.getpid(), "gpus": os.environ["CUDA_VISIBLE_DEVICES"], "size": len(content)}
        if "temperature" in request:
            sampling = {name: request.get(name) for name in ("temperature", "max_tokens")}
            answer["request"] = {"messages": len(request["messages"]), **sampling}
        self.chunk(json.dumps(answer))
        try:
            while verb == "hold" and not Path(path).exists():
                time.sleep(0.05)
                self.chunk(" ")
            self.wfile.write(b"data: [DONE]\n\n")
        except OSError:
            Path(path + ".closed").touch()

    def chunk(self, text):
        self.wfile.write(f"data: {json.dumps({'choices': [{'index': 0, 'delta': {'content': text}}]})}\n\n".encode())

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    print("loading the weights", file=sys.stderr, flush=True)
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
