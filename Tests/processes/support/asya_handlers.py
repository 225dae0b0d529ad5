"""Handlers and a flow as they are written for Asya, for test_asya.py. Nothing here imports meshnode."""

import asyncio
import os
import pathlib
import time


def log(line):
    with open("asya.log", "a") as file:
        print(line, file=file)


def first(payload: dict):
    log(f"first {payload['id']}")
    yield "FLY", {"text": "started"}
    yield "SET", ".headers.origin", (yield "GET", ".route.curr")
    yield payload


class Gate:
    def __init__(self, file="gate"):
        self.file = pathlib.Path(file)

    def wait(self, payload: dict) -> dict:
        log(f"gate {payload['id']}")
        deadline = time.monotonic() + 60
        while not self.file.exists() and time.monotonic() < deadline:
            time.sleep(0.02)
        return {**payload, "pid": os.getpid()}


async def last(payload: dict):  # asya: actor
    yield "FLY", {"text": "ending"}
    yield {**payload, "prev": (yield "GET", ".route.prev"), "origin": (yield "GET", ".headers.origin")}


def flaky(payload: dict):  # asya: actor
    if (attempt := (yield "GET", ".status.attempt")) <= payload["failures"]:
        raise (PermissionError if payload.get("is_fatal") else ConnectionError)(f"attempt {attempt}")
    yield {"attempt": attempt}


def fallback(payload: dict):  # asya: actor
    yield {"error": (yield "GET", ".status.error.type")}


def remember(payload: dict) -> dict:
    pathlib.Path("/state", payload["name"]).write_text(payload["text"])
    return {name: pathlib.Path("/state", name).read_text() for name in os.listdir("/state")}


async def square(number: int) -> int:
    return number * number


def review(payload: dict):
    yield "SET", ".route.next[:0]", ["x-pause"]
    fields = [{"name": "approved", "type": "boolean"}]
    yield {**payload, "_pause_metadata": {"prompt": f"Accept {payload['total']}?", "fields": fields}}


async def add_squares(p: dict) -> dict:  # asya: flow
    p["squares"] = await asyncio.gather(*(square(number) for number in range(p["count"])))
    p["total"] = sum(p.pop("squares"))
    try:
        p = flaky(p)
    except KeyError:
        p = review(p)
    return p
