"""Definitions of schedules, and the due times of their runs."""

import datetime
import json

ECHO, WAIT = {"map": "input"}, {"approval": "Go on?"}


def document(kind, name, **spec):
    return json.dumps({"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def due(run):
    """The run's due time, in milliseconds since 1970."""
    text = run["labels"]["scheduled_for"].replace("Z", "+00:00")
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)
