"""Reads a stream of events."""

import json


def next_event(stream, name):
    """The data of the next server-sent event with this name."""
    while (line := stream.readline()) != f"event: {name}\n".encode():
        assert line, f"the stream ended before '{name}'"
    return json.loads(stream.readline().removeprefix(b"data: "))
