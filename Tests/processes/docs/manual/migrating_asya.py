import asyncio
from pathlib import Path

from meshnode import asya
from meshnode.asya import flow

ACTORS = """
import asyncio

async def draft(p): return {**p, "score": 70}
async def check_facts(p): return "facts"
async def check_style(p): return "style"
async def revise(p): return {**p, "score": p["score"] + 10}
"""
exec(ACTORS)


def before(block):
    """A flow is compiled from its file."""
    if "@flow" in block:
        Path("flows.py").write_text(f"from meshnode.asya import flow\n{ACTORS}\n{block}")


async def check():
    asya.serve(mesh, "flows.py")
    assert await mesh.call("review", {}) == {"score": 80, "notes": ["facts", "style"]}
