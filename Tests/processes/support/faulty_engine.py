"""A stand-in for an engine that is healthy but fails requests. It answers with its process id.

usage: faulty_engine.py PORT DIRECTORY

The file DIRECTORY/PID names its fault: `error` answers 500, `cut` breaks off each answer, and `embeddings` answers 500
except at /v1/embeddings. A request with `provoke` gets a 500. One with `hold` streams while DIRECTORY/hold exists, and
meanwhile test requests wait, as they do when all slots are taken: those for one token, and repeated ones.
With the fault `echo` it prints each request, and with `quote` it answers 500 with the request.
"""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FAULT, HOLD = Path(sys.argv[2], str(os.getpid())), Path(sys.argv[2], "hold")
SEEN: set[bytes] = set()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.answer(200)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        fault = FAULT.read_text() if FAULT.exists() else ""
        if fault == "echo":
            print("ValueError:", body.decode(), flush=True)
        if fault == "quote":
            return self.answer(500, body)
        if b"provoke" in body or fault == "error" or (fault == "embeddings" and self.path != "/v1/embeddings"):
            return self.answer(500)
        while HOLD.exists() and (json.loads(body).get("max_tokens") == 1 or body in SEEN):
            time.sleep(0.02)
        SEEN.add(body)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.event(json.dumps({"pid": os.getpid()}))
        while b"hold" in body and HOLD.exists():
            time.sleep(0.02)
            self.event(" ")
        self.close_connection = fault == "cut"
        if not self.close_connection:
            self.wfile.write(b"0\r\n\r\n")
        return None

    def answer(self, status: int, body: bytes = b"{}") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def event(self, text: str) -> None:
        line = f"data: {json.dumps({'choices': [{'index': 0, 'delta': {'content': text}}]})}\n\n".encode()
        self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
