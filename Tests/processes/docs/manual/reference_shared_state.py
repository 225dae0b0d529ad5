from pydantic import BaseModel

from meshnode import KVEntry


class Task(BaseModel):
    title: str


async def check():
    assert not (await mesh.contract("triage")).invocable
