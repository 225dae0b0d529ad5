"""Asya handlers that use `/state`."""

import concurrent.futures
import hashlib
import os
import random
from pathlib import Path

from meshnode.asya import actor


@actor
def put(payload: dict) -> dict:
    for name, text in payload.get("put", {}).items():
        Path("/state", name).write_text(text)
    if payload.get("fail"):
        raise ValueError("failed on purpose")
    return payload


@actor
def look(payload: dict) -> dict:
    return {str(path.relative_to("/state")): path.read_text() for path in Path("/state").rglob(payload["look"])}


@actor
def tally(payload: dict) -> int:
    file = Path("/state/tally")
    total = int(file.read_text()) + 1 if file.exists() else 1
    file.write_text(str(total))
    return total


@actor
async def journal(payload: dict) -> dict:
    with open("/state/journal", "a") as file:
        print(payload["line"], file=file)
    return payload


@actor
def claim(payload: dict) -> str:
    try:
        with open("/state/claim", "x") as file:
            file.write(payload["name"])
    except FileExistsError:
        return "lost to " + Path("/state/claim").read_text()
    return "won"


@actor
def echo(payload: dict):
    yield {"payload": payload, "headers": (yield "GET", ".headers")}


@actor
def write_large(payload: dict) -> dict:
    data = random.Random(1).randbytes(payload["bytes"])
    Path("/state/large").write_bytes(data)
    return {"written": hashlib.sha256(data).hexdigest()}


@actor
def read_large(payload: dict) -> dict:
    data = Path("/state/large").read_bytes()
    return {**payload, "read": hashlib.sha256(data).hexdigest(), "bytes": os.path.getsize("/state/large")}


@actor
def write_many(payload: dict) -> dict:
    numbers = range(payload["first"], payload["count"])
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda number: Path(f"/state/many/{number}").write_text(str(number)), numbers))
    return payload


@actor
def read_many(payload: dict) -> dict:
    names = os.listdir("/state/many")
    return {
        "root": os.listdir("/state"),
        "complete": sorted(map(int, names)) == list(range(payload["count"])),
        "last": Path(f"/state/many/{payload['count'] - 1}").read_text(),
    }
