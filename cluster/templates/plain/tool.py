"""A tool for agents. While this program runs, an agent can list it under spec.tools:

- {name: "<tool>", type: agent, agent: "<agent>", description: Counts the words of a text.}
"""

from meshnode import Mesh

mesh = Mesh()


@mesh.agent("<agent>")
async def count_words(query: str) -> int:
    """Counts the words of a text."""
    return len(query.split())


if __name__ == "__main__":
    mesh.run()
