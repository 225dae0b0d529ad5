"""The other host on which GitHub keeps the logs of jobs and the objects of Git LFS. Its URLs are signed."""

import http.server
import re
import threading

import git_server

SIGNATURE = "sig=7Hq2Lm90ZxPw"


class Handler(git_server.Handler):
    server: "Storage"

    def serve(self) -> None:
        request = git_server.GitRequest(self.command, self.path, self.headers, self.read_body())
        self.server.requests.append(request)
        path, _, query = self.path.partition("?")
        if query != SIGNATURE or self.headers["Authorization"]:
            return self.send_head(403, {}, 0)
        if self.command == "PUT":
            self.server.blobs[path] = request.body
            return self.send_head(200, {}, 0)
        if path not in self.server.blobs:
            return self.send_head(404, {}, 0)
        content, status, headers = self.server.blobs[path], 200, {}
        # As in Azure's Blob service, a range must name its start.
        if start := re.fullmatch(r"bytes=(\d+)-", self.headers.get("Range", "")):
            headers = {"Content-Range": f"bytes {start[1]}-{len(content) - 1}/{len(content)}"}
            content, status = content[int(start[1]) :], 206
        self.send_head(status, headers, len(content))
        self.wfile.write(content)

    do_GET = do_PUT = serve


class Storage(http.server.ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.blobs: dict[str, bytes] = {}
        self.requests: list[git_server.GitRequest] = []
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def url(self, path: str) -> str:
        return f"http://127.0.0.1:{self.server_port}{path}?{SIGNATURE}"
