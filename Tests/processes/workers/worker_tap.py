"""Sits between a worker and its node's socket, and keeps the frames of both."""

import contextlib
import json
import socket
import struct
import threading

TEXT = 0x81


class Tap:
    """`change` may alter each frame of the node before the worker gets it, and `change_own` each of the worker."""

    def __init__(self, node, directory, change=lambda frame: None, change_own=lambda frame: None):
        directory.mkdir()
        self.data, self._target, self._change = (
            directory,
            f"{node.data}/api.sock",
            {"node": change, "worker": change_own},
        )
        self.frames = []
        """Each with its sender, `worker` or `node`."""
        self.delivered = set()
        """The types of the frames that were written to the worker."""
        self._to_node, self._is_cut = [], False
        self._worker_socket = None
        self._listener = socket.create_server(f"{directory}/api.sock", family=socket.AF_UNIX)
        threading.Thread(target=self._accept, daemon=True).start()

    def of(self, sender, kind=None):
        return [frame for who, frame in list(self.frames) if who == sender and kind in (None, frame["type"])]

    def add(self, frame):
        """The node gets the frame as if from the worker, which must be silent."""
        payload = json.dumps(frame).encode()
        self._worker_socket.sendall(struct.pack(">BBH4x", TEXT, 128 | 126, len(payload)) + payload)

    def cut(self):
        """The node sees the connection end, and the worker does not."""
        self._is_cut = True
        for each in self._to_node:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.cut()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=self._listener.accept()[:1], daemon=True).start()

    def _serve(self, worker):
        with worker, socket.socket(socket.AF_UNIX) as node:
            node.connect(self._target)
            self._to_node.append(node)
            is_client = threading.Event()
            threading.Thread(target=self._pass, args=("node", node, worker, is_client), daemon=True).start()
            self._pass("worker", worker, node, is_client)

    def _pass(self, sender, source, target, is_client):
        with source.makefile("rb") as reader, contextlib.suppress(OSError, struct.error):
            head = b""
            while not head.endswith(b"\r\n\r\n") and (line := reader.readline()):
                head += line
            if head.startswith(b"GET /v1/connect "):
                is_client.set()  # The frames of a client's connection pass unseen.
            target.sendall(head)
            is_socket = b"websocket" in head.lower() and not is_client.is_set()
            if is_socket and sender == "worker":
                self._worker_socket = target
            read = self._message if is_socket else lambda *_: reader.read1()
            while data := read(sender, reader):
                with contextlib.suppress(OSError):
                    target.sendall(data)
                if sender == "node":
                    self.delivered.update(frame["type"] for frame in self.of("node"))
        if not self._is_cut:
            with contextlib.suppress(OSError):
                target.shutdown(socket.SHUT_RDWR)

    def _message(self, sender, reader):
        kind, second = struct.unpack("BB", reader.read(2))
        size = second & 127
        size = size if size < 126 else int.from_bytes(reader.read(2 if size == 126 else 8), "big")
        mask = reader.read(4) if second & 128 else bytes(4)
        payload = bytes(byte ^ mask[index % 4] for index, byte in enumerate(reader.read(size)))
        if kind == TEXT:
            frames = [json.loads(line) for line in payload.splitlines()]
            for frame in frames:
                self._change[sender](frame)
            self.frames += [(sender, frame) for frame in frames]
            payload = "\n".join(map(json.dumps, frames)).encode()
        size, masked = len(payload), second & 128
        length = bytes([masked | size]) if size < 126 else struct.pack(">BH", masked | 126, size)
        return bytes([kind]) + length + bytes(4 if masked else 0) + payload
