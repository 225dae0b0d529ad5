"""The smallest agent: `meshnode dev` in this directory, then `meshnode run shout "hello mesh"`."""

from collections.abc import AsyncIterator

from meshnode import Mesh

mesh = Mesh()


@mesh.agent
async def shout(text: str) -> AsyncIterator[str]:
    """Repeats a text, louder."""
    for word in text.split():
        yield word.upper() + " "
