"""A KV pipeline: no stage calls another. Each watches some keys, and writes the keys that the next one watches.

    meshnode dev cluster/examples/kv-pipeline
    meshnode run submit "A mesh runs agents. The agents survive when a node of the mesh fails."
    meshnode kv list

A stage that starts late catches up on the existing keys. It may see a key twice, and then writes the same result.
"""

import hashlib
import re
from collections import Counter
from contextlib import aclosing

from pydantic import BaseModel

from meshnode import AgentMesh, Context

mesh = AgentMesh()


class Document(BaseModel):
    id: str
    text: str
    keywords: list[str] = []


@mesh.agent(sources=[mesh.kv_source("docs.*.raw")])
async def extract(document: Document) -> None:
    """Finds the most frequent words."""
    words = Counter(re.findall(r"\w{4,}", document.text.lower()))
    document.keywords = [word for word, _ in words.most_common(2)]
    await mesh.kv.put_model(f"docs.{document.id}.extracted", document)


@mesh.agent(sources=[mesh.kv_source("docs.*.extracted")])
async def summarize(document: Document) -> None:
    """Picks the sentence with the most keywords."""
    sentences = re.split(r"(?<=[.!?])\s+", document.text)
    best = max(sentences, key=lambda sentence: sum(word in sentence.lower() for word in document.keywords))
    await mesh.kv.put(f"docs.{document.id}.summary", f"{best} [{', '.join(document.keywords)}]")


async def first_value(key: str) -> str:
    async with aclosing(mesh.kv.watch(key)) as values:
        return await anext(values)


@mesh.agent(timeout=60)
async def submit(text: str, ctx: Context) -> str:
    """Puts a text into the pipeline, and waits for its summary."""
    document = Document(id=hashlib.sha256(text.encode()).hexdigest()[:12], text=text)
    await ctx.step("store", mesh.kv.put_model, f"docs.{document.id}.raw", document)
    return await ctx.step("wait", first_value, f"docs.{document.id}.summary")


if __name__ == "__main__":
    mesh.run()
