"""A web server on loopback that records its requests, and packages for it to serve."""

import http.server
import io
import ssl
import tarfile
import threading
import zipfile

import git_server


class Handler(git_server.Handler):
    def serve(self):
        body = b"" if self.path in self.server.unread else self.read_body()
        self.server.requests.append(git_server.GitRequest(*self.requestline.split()[:2], self.headers, body))
        self.server.peers.append(self)
        page = self.server.pages.get(self.path, self.server.pages.get("*"))
        if callable(page):
            page(self)
            return
        data = page.encode() if isinstance(page, str) else page or b""
        self.send_head(404 if page is None else 200, {"Content-Type": "text/html"}, len(data))
        if self.command != "HEAD":
            self.wfile.write(data)

    do_GET = do_HEAD = do_OPTIONS = do_POST = do_PUT = do_PATCH = do_DELETE = do_TRACE = serve


class Site(http.server.ThreadingHTTPServer):
    """`pages` has for each path, or for "*", a body or a function that answers through the handler."""

    request_queue_size = 256

    def __init__(self, pages, tls: ssl.SSLContext | None = None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.pages = pages
        # The paths whose requests are answered without reading their bodies.
        self.unread = set()
        self.requests = []
        # For each request, the handler of its connection.
        self.peers = []
        self.host = f"localhost:{self.server_port}"
        self.url = f"{'https' if tls else 'http'}://{self.host}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    @property
    def seen(self):
        return [f"{request.method} {request.path}" for request in self.requests]


def zipped(files):
    with zipfile.ZipFile(data := io.BytesIO(), "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return data.getvalue()


def tarred(files):
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


def python_index(name="answer", files=None):
    """The pages of an index at /simple with one package."""
    wheel = f"/simple/{name}/{name}-1-py3-none-any.whl"
    content = {
        **(files or {f"{name}.py": "print('the answer is 42')"}),
        f"{name}-1.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
        f"{name}-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{name}-1.dist-info/RECORD": "",
    }
    return {f"/simple/{name}/": f'<!DOCTYPE html><a href="{wheel}">{name}</a>', wheel: zipped(content)}
