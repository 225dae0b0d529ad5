"""Measures LangGraph or a bare loop for scripts/bench round.

Both call the model with aiohttp, and the tool directly. LangGraph thus pays neither for a model's client library nor
for its ToolNode.
"""

import argparse
import importlib
import json
import os
import uuid
from typing import Annotated, Any, TypedDict

import aiohttp

from agents import Figure
from round_workload import QUESTION, Message, request_body, round_name, stored_name, time_round, tool_result, warm_up
from workloads import report

TABLES_SIZE = "SELECT sum(pg_total_relation_size(relid)) AS bytes FROM pg_stat_user_tables"

compact = json.JSONEncoder(separators=(",", ":")).encode


async def ask(session: aiohttp.ClientSession, model: str, calls: int, messages: list[Message]) -> Message:
    reply: Message = {"role": "assistant", "content": ""}
    async with session.post(f"http://{model}/v1/chat/completions", json=request_body(calls, messages)) as response:
        response.raise_for_status()
        async for line in response.content:
            if line.startswith(b"data: {"):
                delta = json.loads(line[6:])["choices"][0]["delta"]
                reply["content"] += delta.get("content", "")
                for call in delta.get("tool_calls", []):
                    reply.setdefault("tool_calls", []).append({key: call[key] for key in ("id", "type", "function")})
    return reply


async def bare_loop(options: argparse.Namespace) -> list[Figure]:
    async def agent(calls: int) -> object:
        messages: list[Message] = [{"role": "user", "content": QUESTION}]
        while "tool_calls" in (reply := await ask(session, options.model, calls, messages)):
            messages.append(reply)
            for call in reply["tool_calls"]:
                result = tool_result(json.loads(call["function"]["arguments"])["number"], options.result_bytes)
                messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})
        return reply["content"]

    async with aiohttp.ClientSession() as session:
        await warm_up(agent)
        return [Figure(round_name(n), (await time_round(agent, n, options))[0], "ms") for n in options.calls]


def message_channel(name: str) -> object:
    reducers = importlib.import_module("langgraph.graph.message")
    if name == "add_messages":
        return reducers.add_messages
    # By default, it would also store the whole list after every 100 updates.
    channels = importlib.import_module("langgraph.channels")
    return channels.DeltaChannel(reducers._messages_delta_reducer, snapshot_frequency=10_000)


def as_request(message: Any) -> Message:
    """A message of LangChain as the model gets it."""
    if message.type == "human":
        return {"role": "user", "content": message.content}
    if message.type == "tool":
        return {"role": "tool", "tool_call_id": message.tool_call_id, "content": message.content}
    calls = [
        {"id": call["id"], "type": "function", "function": {"name": call["name"], "arguments": compact(call["args"])}}
        for call in message.tool_calls
    ]
    return {"role": "assistant", "content": message.content, "tool_calls": calls}


def build_graph(session: aiohttp.ClientSession, options: argparse.Namespace) -> Any:
    """The usual agent of two nodes."""
    graphs, kinds = importlib.import_module("langgraph.graph"), importlib.import_module("langchain_core.messages")
    configs = importlib.import_module("langgraph.config")

    class State(TypedDict):
        messages: Annotated[list[Any], message_channel(options.channel)]

    async def model(state: State) -> State:
        calls = configs.get_config()["configurable"]["calls"]
        reply = await ask(session, options.model, calls, list(map(as_request, state["messages"])))
        wanted = [
            {"id": call["id"], "name": call["function"]["name"], "args": json.loads(call["function"]["arguments"])}
            for call in reply.get("tool_calls", [])
        ]
        return {"messages": [kinds.AIMessage(reply["content"], tool_calls=wanted)]}

    async def tools(state: State) -> State:
        results = [
            kinds.ToolMessage(tool_result(call["args"]["number"], options.result_bytes), tool_call_id=call["id"])
            for call in state["messages"][-1].tool_calls
        ]
        return {"messages": results}

    # LangGraph would run a plain function in a thread.
    async def route(state: State) -> str:
        return "tools" if state["messages"][-1].tool_calls else str(graphs.END)

    builder = graphs.StateGraph(State).add_node(model).add_node(tools)
    return builder.add_edge(graphs.START, "model").add_conditional_edges("model", route).add_edge("tools", "model")


async def langgraph(options: argparse.Namespace) -> list[Figure]:
    os.environ["LANGSMITH_TRACING"] = "false"
    savers = importlib.import_module("langgraph.checkpoint.postgres.aio")

    async def agent(calls: int) -> object:
        config = {"configurable": {"thread_id": uuid.uuid4().hex, "calls": calls}, "recursion_limit": 2 * calls + 10}
        state = await graph.ainvoke({"messages": [("user", QUESTION)]}, config, durability="sync")
        return state["messages"][-1].content

    async def stored_bytes() -> int:
        return int((await (await saver.conn.execute(TABLES_SIZE)).fetchone())["bytes"])

    figures = []
    async with aiohttp.ClientSession() as session, savers.AsyncPostgresSaver.from_conn_string(options.url) as saver:
        await saver.setup()
        graph = build_graph(session, options).compile(checkpointer=saver)
        await warm_up(agent)
        for calls in options.calls:
            before = await stored_bytes()
            milliseconds, runs = await time_round(agent, calls, options)
            figures.append(Figure(round_name(calls), milliseconds, "ms"))
            if not options.no_bytes:
                figures.append(Figure(stored_name(calls), (await stored_bytes() - before) / runs / 1024, "KiB"))
    return figures


if __name__ == "__main__":
    report(langgraph, bare_loop)
