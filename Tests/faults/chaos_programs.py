"""The programs behind the actors of a chaos run (docs/reference/handlers.md): the first part of its path says what an actor does."""
import json
import os
import sys
import time


def note(message):
    """Writes down what it gets, in one write, so that the lines of several programs do not mix."""
    body = message["body"]
    line = {"type": "processed", "object": message["path"], "client": body["client"], "number": body["number"]}
    notes = os.open(os.environ["NOTES"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(notes, (json.dumps(line) + "\n").encode())
    os.close(notes)
    return {}


def pass_on(message):
    """To the next on the way that the message names; the last is a queue. The state counts what has left here, and the
    message takes the number along: who reads the queue sees of every actor whether a turn was lost or done twice."""
    count = message.get("state", 0) + 1
    to, *way = message["body"]["way"]
    body = {**message["body"], "way": way, "counts": [*message["body"]["counts"], [message["path"], count]]}
    return {"state": count, "send": [{"to": to, "body": body if way else {"push": body}}]}


def wait(message):
    """Sets the timer that a message asks for. What comes by a timer, or was delayed, goes on to the queue of this actor."""
    body = message["body"]
    if "at_ms" in body and message["kind"] == "tell":
        return {"timers": [{"name": body["client"], "at_ms": body["at_ms"], "body": body}]}
    # By the clock that no fault changes.
    early = max(0, body["due"] - time.monotonic_ns()) / 1e9
    return {"send": [{"to": body["to"], "body": {"push": {**body, "early": early}}}]}


def main():
    does = {"chaos": note, "chain": pass_on, "timer": wait}
    for line in sys.stdin:
        message = json.loads(line)
        # A failure is the news of a dead letter, and those are looked at in the end.
        answer = {} if message["kind"] == "failure" else does[message["path"].split("/")[1]](message)
        print(json.dumps({"id": message["id"], "reply": True, **answer}), flush=True)


if __name__ == "__main__":
    main()
