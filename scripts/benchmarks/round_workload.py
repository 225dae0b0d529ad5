"""The agent that scripts/bench round gives to every system, and how it is timed."""

import argparse
import functools
import http.client
import json
import statistics
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any

from meshlocal import Failure
from tool_model import ANSWER_BYTES, SYSTEM, TOOL_DESCRIPTION, TOOL_PARAMETERS, text

QUESTION = text(1 << 20, 200)
SHORT, LONG, WARM_UP_RUNS = 5, 200, 5
Message = dict[str, Any]
Agent = Callable[[int], Awaitable[object]]
"""Makes a run with this many tool calls, and returns its answer."""

tool_result = functools.cache(text)


def round_name(calls: int) -> str:
    return f"{calls} calls, time for a round"


def stored_name(calls: int) -> str:
    return f"{calls} calls, stored for a run"


def request_body(calls: int, messages: list[Message]) -> dict[str, Any]:
    function = {"name": "lookup", "description": TOOL_DESCRIPTION, "parameters": TOOL_PARAMETERS}
    return {
        "model": f"calls-{calls}",
        "messages": [{"role": "system", "content": SYSTEM}, *messages],
        "tools": [{"type": "function", "function": function}],
        "stream": True,
        "stream_options": {"include_usage": True},
    }


def check_last_request(calls: int, options: argparse.Namespace) -> None:
    """Fails unless the system has sent the model the whole conversation, exactly as the others do."""
    messages: list[Message] = [{"role": "user", "content": QUESTION}]
    for number in range(calls):
        function = {"name": "lookup", "arguments": f'{{"number":{number}}}'}
        call = {"id": f"call_{number}", "type": "function", "function": function}
        messages.append({"role": "assistant", "content": "", "tool_calls": [call]})
        messages.append({"role": "tool", "tool_call_id": call["id"], "content": text(number, options.result_bytes)})
    with closing(http.client.HTTPConnection(options.model, timeout=60)) as connection:
        connection.request("GET", "/last")
        found = connection.getresponse().read()
    if json.loads(found) != request_body(calls, messages):
        raise Failure(f"the last request of {calls} calls is not the expected one: {found[:600]!r} … {found[-600:]!r}")


async def run_seconds(agent: Agent, calls: int) -> float:
    began = time.perf_counter()
    answer = await agent(calls)
    seconds = time.perf_counter() - began
    if not isinstance(answer, str) or len(answer) != ANSWER_BYTES:
        raise Failure(f"a run of {calls} calls did not return the model's answer, but {answer!r}")
    return seconds


async def warm_up(agent: Agent) -> None:
    for _ in range(WARM_UP_RUNS):
        await run_seconds(agent, SHORT)


async def time_round(agent: Agent, calls: int, options: argparse.Namespace) -> tuple[float, int]:
    """The median time of a run divided by its calls, in milliseconds, and the number of runs."""
    times = [await run_seconds(agent, calls)]
    while sum(times) < options.seconds:
        times.append(await run_seconds(agent, calls))
    check_last_request(calls, options)
    return 1000 * statistics.median(times) / calls, len(times)
