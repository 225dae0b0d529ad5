"""`worker --check`: replays the open runs against this code, and executes no step."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator, Mapping

import aiohttp

from .._errors import ConnectionDenied, ConnectionFailed, MeshError, MeshTimeout, from_wire
from .._network._connection import Connection, Frame
from .._network._http import NETWORK_ERRORS, Transport, unreachable
from .._run._jobs import follow_jobs
from .._run._loop import prepare_loop
from .._state._system import FileSystem, StateMode
from .._waiting import wait_for
from .._worker._handler import Handler
from .._worker._runner import Runner
from .._worker._worker import PROTOCOL
from ._mesh import AgentMesh

_SILENCE_SECONDS = 120


async def report(mesh: AgentMesh) -> int:
    """Prints the runs that would stall, and returns their number."""
    # A run that fails in the check does not fail in the mesh.
    logging.getLogger("meshnode").setLevel(logging.ERROR)
    count = stalled = 0
    try:
        checks = _check(mesh._transport, mesh._agents, mesh.instance_id, mesh.slots, mesh.state)
        async with contextlib.aclosing(checks) as results:
            async for result in results:
                count += 1
                if result.get("stalled"):
                    stalled += 1
                    print(_describe(result), flush=True)
    finally:
        await mesh.close()
    print(f"checked {count} open run{'' if count == 1 else 's'}; {stalled or 'none'} would stall on this code")
    return stalled


def _describe(result: Frame) -> str:
    stall, version = result["stalled"], result.get("version")
    place = f" at {stall['step']}" if stall.get("step") else ""
    text = f"run {result['run']} of {result['agent']} would stall{place}: {stall['reason']}"
    facts = {"location": "at ", "recorded": "recorded: ", "asked": "now: ", "hint": ""}
    text += "".join(f"; {label}{stall[name]}" for name, label in facts.items() if stall.get(name))
    if result.get("attached"):
        own = f"its version {version}" if version else "its own code"
        text += f" (a worker of {own} is still attached; keep that until the run has ended)"
    return "".join(each if each.isprintable() else repr(each)[1:-1] for each in text)


async def _check(
    transport: Transport, agents: Mapping[str, Handler], instance: str, slots: int, state: StateMode
) -> AsyncGenerator[Frame]:
    """The `checked` frames."""
    features = prepare_loop(asyncio.get_running_loop())
    follow_jobs()
    connection = await _connect(transport)
    contracts = [handler.declaration for handler in agents.values()]
    connection.send(
        {
            "type": "hello",
            "protocol": PROTOCOL,
            "instance": instance,
            "slots": slots,
            "agents": contracts,
            "features": features,
        }
    )
    executions: dict[int, Runner] = {}
    # A check must not write.
    frames, file_system = connection.frames(), FileSystem(transport, state, may_share=False)
    try:
        while (frame := await wait_for(anext(frames, None), _SILENCE_SECONDS)) is not None:
            kind = frame["type"]
            if (execution := executions.get(frame.get("id", -1))) is not None:
                execution.receive(frame)
            elif kind == "run":
                handler, files = agents[frame["agent"]], file_system.files(frame, ())
                executions[frame["id"]] = Runner(connection, frame, handler, files, executions.pop, lambda *_: None)
            elif kind == "checked":
                yield frame
            elif kind == "check_done":
                return
            elif kind == "error":
                raise from_wire(frame["error"])
        raise ConnectionFailed("the node closed the connection before the check was complete", hint="try again")
    except asyncio.TimeoutError:
        raise MeshTimeout(f"the node sent nothing for {_SILENCE_SECONDS} s during the check") from None
    finally:
        for execution in list(executions.values()):
            execution.stop()
        file_system.close()
        await connection.close()


async def _connect(transport: Transport) -> Connection:
    failure: MeshError = ConnectionFailed("there is no node to connect to")
    for node in transport.nodes:
        try:
            return Connection(await transport.websocket(node, "/v1/workers/check"), is_check=True)
        except aiohttp.WSServerHandshakeError as error:
            if error.status in (401, 403):
                hint = "set MESHNODE_API_KEY to a key that may read all runs, or set MESHNODE_ADMIN_TOKEN"
                raise ConnectionDenied(f"the node at {node} refused the token for a check", hint=hint) from None
            failure = ConnectionFailed(f"the node at {node} answered {error.status} to a check")
        except NETWORK_ERRORS as error:
            failure = unreachable(node, error)
    raise failure
