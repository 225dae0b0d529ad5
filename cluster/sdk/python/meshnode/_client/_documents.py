"""The documents of RAG pipelines."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pydantic import BaseModel, Field

from .._network._http import Transport, segment
from .._values import _json
from .._values._passages import Filter, Passage, passages, search_fields


class Ingested(BaseModel):
    """What `ingest` has stored."""

    pipeline: str
    source: str
    chunks: int
    changed: bool
    """False if the pipeline had this version already."""
    warnings: list[str] = Field(default_factory=list)
    """What was left out of a file."""


class Documents:
    _transport: Transport

    async def search(
        self,
        pipeline: str,
        query: str,
        *,
        top_k: int | None = None,
        filter: Filter | None = None,
        timeout: float | None = 300,
    ) -> list[Passage]:
        """The passages of a RAG pipeline that best match the query, the best first. In a handler, use `ctx.search`."""
        fields = search_fields(pipeline, query, top_k, filter)
        body = _json.encode_input(fields, "the query")
        response = await self._transport.request("POST", "/v1/rag/query", body, timeout=timeout)
        return passages(response.json()["results"])

    async def ingest(
        self,
        pipeline: str,
        document: str | bytes | os.PathLike[str],
        *,
        source: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        encoding: str | None = None,
        timeout: float | None = 3600,
    ) -> Ingested:
        """Adds a document to a RAG pipeline, or replaces the one with this `source`. It needs the role `admin`.

            await mesh.ingest("docs", "Refunds take five days.", source="refunds.md")
            await mesh.ingest("docs", Path("terms.pdf"))

        A string is the text itself, of up to 1 MiB. A path or bytes are a file, from which the node extracts the text.
        `encoding`, such as "gbk", applies to a text file without a byte order mark. The default is UTF-8.
        """
        if isinstance(document, os.PathLike) and await asyncio.to_thread(os.path.isdir, document):
            raise ValueError(f"{document} is a directory; ingest each of its files, or use 'meshnode rag sync'")
        if isinstance(document, str):
            if source is None and not metadata and await asyncio.to_thread(os.path.exists, document):
                raise ValueError(f"a string is the text itself; pass Path({document!r}), or give this text a source=")
            fields = {"pipeline": pipeline, "document": document, "source": source, "metadata": dict(metadata or {})}
            body = _json.encode_input(fields, "the document")
            stored = await self._transport.change("ingest", "POST", "/v1/rag/ingest", body, timeout=timeout)
            return Ingested.model_validate(stored)
        query = {"source": source, "metadata": json.dumps(dict(metadata)) if metadata else None, "encoding": encoding}
        if isinstance(document, os.PathLike):
            query |= {"source": source or os.fspath(document), "path": os.path.realpath(document)}
            document = await asyncio.to_thread(Path(document).read_bytes)
        elif not isinstance(document, bytes) or not source:
            raise TypeError('a document is a string, a Path, or bytes with a name such as source="terms.pdf"')
        path, headers = f"/v1/rag/pipelines/{segment(pipeline)}/documents", {"Content-Type": "application/octet-stream"}
        options = {"query": query, "headers": headers, "timeout": timeout}
        return Ingested.model_validate(await self._transport.change("ingest", "PUT", path, document, **options))
