"""Measures one agent with 5 and with 200 tool calls, beside LangGraph and a bare loop.

A round is a call of the scripted model and a call of the tool. Its time is that of a whole run, divided by the tool
calls. Every system sends the model the same requests, which the benchmark checks.

  meshnode    three nodes. The Python agent uses ctx.chat, and shares a process with its caller. The YAML agent's tool
              is a webhook, which takes a further HTTP request.
  LangGraph   one PostgreSQL server, and durability="sync". Its ordinary state uses add_messages, which stores the whole
              list at each step. DeltaChannel, here without snapshots, stores each message once. The PostgreSQL
              checkpointer does not support TranscriptChannel.
  bare loop   stores nothing

The systems take turns, each time with a new client process. A figure is the median of the turns, with their range.

LangGraph's stored bytes are the growth of PostgreSQL's tables and indexes, which compress large values. meshnode's are
what runs add to the uncompressed state of a new mesh of one node, and are measured once. Its written bytes are given
twice: as the log entries that every replica writes, and as all that the node sends to its disk during the runs, which
includes the padding to blocks of 4 KiB and the watermark. Neither includes later flushes and compactions.

Exits with 1 if a target is missed.
"""

import argparse
import contextlib
import math
import os
import sys

from agents import Figure, measure_all, start_nodes
from meshlocal import Mesh, Node
from peer_servers import postgres
from round_nodes import apply_agents
from round_workload import LONG, SHORT, round_name
from rounds import System, add_options, compare
from run_costs import wait_leaders_spread
from tool_model import tool_model
from workers import in_process

LANGGRAPH = "LangGraph with add_messages"
DELTAS = "LangGraph with DeltaChannel"
TARGETS = {(LANGGRAPH, round_name(SHORT)): 0.33, (LANGGRAPH, round_name(LONG)): 0.15, (DELTAS, round_name(SHORT)): 1.0}
AGENTS = ["Python", "YAML"]


def peers_at(url: str, options: argparse.Namespace) -> list[System]:
    def peer(label: str, name: str, channel: str = "") -> System:
        return System(label, lambda: in_process("round_peers.py", name, options, (), channel=channel, url=url))

    return [
        peer(LANGGRAPH, "langgraph", "add_messages"),
        peer(DELTAS, "langgraph", "DeltaChannel"),
        peer("a bare loop", "bare_loop"),
    ]


async def measure(options: argparse.Namespace) -> list[Figure]:
    meshes: dict[str, list[Node]] = {}
    stored: dict[str, list[Figure]] = {}

    async def ours(binary: str) -> list[Figure]:
        nodes = meshes[binary]
        place = {"data": str(nodes[0].data), "processes": [node.process.pid for node in nodes]}
        return await in_process("round_nodes.py", "timing", options, (), **place) + stored.get(binary, [])

    with contextlib.ExitStack() as stack:
        options.model = stack.enter_context(tool_model())
        for binary in {os.environ["MESHNODE"], options.against or os.environ["MESHNODE"]}:
            if not options.no_bytes:
                stored[binary] = await in_process("round_nodes.py", "storage", options, (), binary=binary)
            nodes = meshes[binary] = start_nodes(stack.enter_context(Mesh(binary)))
            wait_leaders_spread(nodes)
            apply_agents(nodes, options)
            print(f"{binary} runs as the processes", *(node.process.pid for node in nodes), file=sys.stderr)
        has_peers = not (options.alone or options.against)
        peers = peers_at(stack.enter_context(postgres(1, ())), options) if has_peers else []
        return await compare(ours, peers, TARGETS, options)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="scripts/bench round", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_options(parser, repeat=3)
    parser.add_argument("--alone", action="store_true", help="measure only meshnode, as for a profile")
    parser.add_argument("--no-bytes", action="store_true", help="leave out the stored and written bytes")
    parser.add_argument("--agents", choices=AGENTS, nargs="+", default=AGENTS, help="of meshnode; default: both")
    parser.add_argument("--calls", type=int, nargs="+", default=[SHORT, LONG], help=f"default: {SHORT} {LONG}")
    parser.add_argument("--result-bytes", type=int, default=1000, help="of each tool call; default: 1000")
    parser.add_argument("--seconds", type=float, default=1, help="each timing goes on for at least this; default: 1")
    options = parser.parse_args()
    if not all(0 < calls < 1000 for calls in options.calls) or not 0 < options.result_bytes <= 65536:
        parser.error("--calls must be from 1 to 999, and --result-bytes from 1 to 65536")
    if not 0 < options.seconds < math.inf:
        parser.error("--seconds must be positive")
    if "Python" not in options.agents and not (options.alone or options.against):
        parser.error("the peers are compared with the Python agent; add it to --agents, or pass --alone")
    options.calls, options.agents = sorted(set(options.calls)), sorted(set(options.agents))
    measure_all(["round"], lambda _: measure(options), math.inf)  # each process has a deadline of its own


if __name__ == "__main__":
    main()
