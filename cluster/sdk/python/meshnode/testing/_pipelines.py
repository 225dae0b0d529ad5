"""The fake node's RAG pipelines. A paragraph is a passage, and its score is the share of the query's words in it."""

from __future__ import annotations

import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from aiohttp import web

from .._network._connection import Frame

Texts = Mapping[str, Mapping[str, str]]
"""By pipeline and source."""
_UNSPACED = "\u0e00-\u109f\u1780-\u17ff\u3040-\u9fff\uac00-\ud7af"


def _words(text: str) -> set[str]:
    return set(re.findall(rf"[{_UNSPACED}]|\d+|[^\W\d_{_UNSPACED}]+", text.lower()))


class FakePipelines:
    def __init__(self, app: web.Application, texts: Texts, lacking: Callable[[str], Exception]) -> None:
        self._texts, self._lacking = texts, lacking
        app.router.add_post("/v1/rag/query", self._query)
        app.router.add_post("/v1/rag/ingest", self._ingest)
        app.router.add_put("/v1/rag/pipelines/{name}/documents", self._upload)

    def reset(self) -> None:
        self._stored: dict[str, dict[str, list[Frame]]] = {name: {} for name in self._texts}
        for pipeline, documents in self._texts.items():
            for source, text in documents.items():
                self._store(pipeline, text, source, {})

    def search(self, request: Frame) -> Frame:
        """The outcome of a step."""
        if (name := request["pipeline"]) not in self._stored:
            hint = "ingest a document, or pass FakeNode(mesh, documents={PIPELINE: {SOURCE: TEXT}})"
            return {"error": {"code": "not_found", "message": f"there is no RAG pipeline '{name}'", "hint": hint}}
        wanted = _words(request["query"])
        found = [
            (each, wanted & _words(each["content"]))
            for parts in self._stored[name].values()
            for each in parts
            if _is_allowed(each["source"], each["metadata"], request.get("filter", {}))
        ]
        counts = Counter(word for _, shared in found for word in shared)
        # As on a node, an identifier outweighs other words, and a rare word a frequent one.
        found.sort(key=lambda pair: -sum((10 if word.isdigit() else 1) / counts[word] for word in sorted(pair[1])))
        best = found[: request.get("top_k") or 5] if wanted else []
        return {"value": [each | {"score": len(shared) / len(wanted)} for each, shared in best]}

    def _store(self, pipeline: str, document: str, source: str | None, metadata: Frame) -> Frame:
        source = source or metadata.get("source") or "doc-" + hashlib.sha256(document.encode()).hexdigest()[:16]
        texts = filter(None, map(str.strip, re.split(r"\n\s*\n", document)))
        new = [{"content": text, "source": source, "chunk": i, "metadata": metadata} for i, text in enumerate(texts)]
        documents = self._stored.setdefault(pipeline, {})
        old, documents[source] = documents.get(source, []), new
        return {"pipeline": pipeline, "source": source, "chunks": len(new), "changed": new != old}

    async def _query(self, request: web.Request) -> web.Response:
        if "error" in (outcome := self.search(await request.json())):
            return web.json_response(outcome, status=404)
        return web.json_response({"results": outcome["value"]})

    async def _ingest(self, request: web.Request) -> web.Response:
        return web.json_response(self._store(**await request.json()))

    async def _upload(self, request: web.Request) -> web.Response:
        content, source = await request.read(), request.query["source"]
        if "\ufffd" in (text := content.decode(errors="replace")):
            text = content.decode(request.query.get("encoding", "utf-8"), errors="replace")
        if re.search("[\0\ufffd]", text) or source.lower().endswith((".pdf", ".rtf", ".eml", ".html", ".htm")):
            raise self._lacking("extractors for files other than plain text in UTF-8")
        metadata = json.loads(request.query.get("metadata", "{}"))
        return web.json_response(self._store(request.match_info["name"], text, source, metadata))


def _is_allowed(source: str, metadata: Mapping[str, Any], allowed: Mapping[str, list[Any]]) -> bool:
    """Whether a document passes the `filter` of `search_fields`. Unlike in Python, `True` differs from 1."""
    own = {**metadata, "source": source}
    return all(
        any(each == own.get(key) and isinstance(each, bool) == isinstance(own[key], bool) for each in values)
        for key, values in allowed.items()
    )
