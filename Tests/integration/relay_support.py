"""A network between a page and a node, which a test can cut."""

import contextlib
import socket
import socketserver
import threading
from urllib.parse import urlsplit


class Relay(socketserver.ThreadingTCPServer):
    """The network between the page and one node."""

    daemon_threads = True

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.target, self.is_cut, self.open, self.refused = urlsplit(node.addresses["http"]), False, set(), 0

    def finish_request(self, page, _):
        if self.is_cut:
            self.refused += 1
            return
        with contextlib.suppress(OSError), socket.create_connection((self.target.hostname, self.target.port)) as node:
            self.open.add(page)
            threading.Thread(target=self.copy, args=(page, node), daemon=True).start()
            self.copy(node, page)

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def cut(self):
        self.is_cut = True
        while self.open:
            with contextlib.suppress(OSError):
                self.open.pop().shutdown(socket.SHUT_RDWR)
