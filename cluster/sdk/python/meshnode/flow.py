"""Builds flows. A flow is data: the nodes of the mesh run it, and call the agents that it names.

    from meshnode.flow import agent, pure

    review = agent("writer").flat_map("critic").branch_on("score >= 8", pure("draft"), "editor")
    await review.apply(mesh, "review")
    await mesh.call("review", "a topic")

Wherever a flow is expected, an agent's name or a function with `@mesh.agent` does too. A mapping or a condition is an
expression of the template language, or such a function.
"""

from __future__ import annotations

import functools
import importlib
import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from ._client._client import Client
from ._counterparts import ACTOR_NAMES, FLOW_NAMES, missing
from ._values._durations import Seconds
from ._values._targets import Target, agent_name

__all__ = [
    "Flow",
    "Layer",
    "agent",
    "all_of",
    "approval",
    "ask",
    "at_least",
    "each",
    "fail",
    "loop",
    "loop_with_state",
    "moa_layer",
    "moa_tree",
    "pure",
    "race",
    "receive",
    "sleep",
    "steps",
    "subflow",
    "tool",
    "zip_all",
]
# Assigned like this, it does not make type checkers accept every name.
globals()["__getattr__"] = functools.partial(missing, __name__, ACTOR_NAMES | FLOW_NAMES)


@dataclass(frozen=True)
class Flow:
    """An immutable flow. Each method returns a new one."""

    _sorted: str = field(repr=False)
    # Keeps the order of keys in schemas and constants, which equality ignores.
    _json: str = field(compare=False)

    @classmethod
    def from_dict(cls, data: Any) -> Flow:
        """From the value of `spec.flow`. The node checks it when it is applied."""
        return cls(json.dumps(data, sort_keys=True), json.dumps(data, ensure_ascii=False, allow_nan=False))

    @classmethod
    def from_yaml(cls, text: str) -> Flow:
        """Like `from_dict`. It needs PyYAML."""
        return cls.from_dict(importlib.import_module("yaml").safe_load(text))

    def to_dict(self) -> Any:
        return json.loads(self._json)

    def to_yaml(self) -> str:
        """It needs PyYAML."""
        return str(importlib.import_module("yaml").safe_dump(self.to_dict(), allow_unicode=True))

    def definition(self, name: str, **spec: Any) -> dict[str, Any]:
        """The document of `kind: Flow`. `spec` has its other fields, such as `description`."""
        spec["flow"] = self.to_dict()
        return {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": spec}

    async def apply(self, mesh: Client, name: str, **spec: Any) -> list[str]:
        """Creates or updates the flow in the mesh, and returns the node's warnings."""
        await mesh._ready()
        body = json.dumps(self.definition(name, **spec), ensure_ascii=False).encode()
        applied = await mesh._transport.change("apply", "POST", "/v1/definitions", body)
        return list(applied["definitions"][0].get("warnings") or [])

    def flat_map(self, following: FlowLike) -> Flow:
        """Passes the output to another flow."""
        data = self.to_dict()
        return Flow.from_dict([*(data if isinstance(data, list) else [data]), _data(following)])

    def map(self, function: Function) -> Flow:
        return self.flat_map(pure(function))

    def zip(self, other: FlowLike) -> Flow:
        """Takes a pair, gives each flow its half, and returns a pair."""
        return zip_all(self, other)

    def branch(
        self, cases: Mapping[str, FlowLike], *, by: str | None = None, otherwise: FlowLike | None = None
    ) -> Flow:
        """Continues with the case that `by` names; by default the output's member `type`, or else its JSON type."""
        flows = {name: _data(flow) for name, flow in cases.items()}
        return self.flat_map(_node(branch=flows, by=by, otherwise=_optional(otherwise)))

    def branch_on(self, condition: Function, then: FlowLike, otherwise: FlowLike | None = None) -> Flow:
        return self.flat_map(_node(branch_on=_condition(condition), then=_data(then), otherwise=_optional(otherwise)))

    def filter(self, condition: Function) -> Flow:
        """Fails with `filter_rejected` unless the output meets the condition."""
        return self.flat_map(_node(filter=_condition(condition)))

    def recover(self, function: Function) -> Flow:
        """Turns an error, with `code`, `message` and `hint`, into an output."""
        return self.recover_with(pure(function))

    def recover_with(self, handler: FlowLike) -> Flow:
        """After an error, runs a flow that gets the error."""
        data = _data(handler)
        if isinstance(data, dict) and list(data) == ["map"]:
            return Flow.from_dict({"try": self.to_dict(), "recover": data["map"]})
        return Flow.from_dict({"try": self.to_dict(), "recover_with": data})

    def fallback_to(self, other: FlowLike) -> Flow:
        """After an error, runs a flow that gets the original input."""
        return Flow.from_dict({"try": self.to_dict(), "fallback_to": _data(other)})

    def retry(
        self, max_attempts: int = 3, *, delay: Seconds = 1, exponential: bool = False, fresh: bool = False
    ) -> Flow:
        """A further try continues the failed one. With `fresh` it starts anew, and repeats every effect."""
        return _node(
            retry=self.to_dict(),
            max_attempts=_unless(max_attempts, 3),
            initial_delay_seconds=_unless(_seconds(delay), 1),
            backoff="exponential" if exponential else None,
            fresh=fresh or None,
        )

    def divert_to(self, side: FlowLike, when: Function | None = None) -> Flow:
        """Starts a flow with the output as a run of its own, and does not wait for it."""
        return self.flat_map(_node(divert_to=_data(side), when=None if when is None else _condition(when)))

    def and_then(self, effect: FlowLike) -> Flow:
        """Runs a flow with the output, and keeps the output."""
        return self.flat_map(_node(and_then=_data(effect)))


FlowLike = Flow | Target
Function = str | Callable[..., Any]
"""An expression, or a function that was registered as an agent."""


def agent(target: Target, timeout: Seconds | None = None) -> Flow:
    """Calls an agent. By default the call has no timeout."""
    name = agent_name(target)
    return Flow.from_dict(name) if timeout is None else _node(agent=name, timeout=_seconds(timeout))


def subflow(name: str) -> Flow:
    """Calls a flow that was applied under this name, without a timeout."""
    return _node(flow=name)


def tool(name: str) -> Flow:
    """Calls a built-in tool. The input holds its arguments."""
    return _node(tool=name)


def pure(function: Function) -> Flow:
    """`pure("input | upper")` maps its input."""
    return _node(map=function) if isinstance(function, str) else agent(function)


def steps(*flows: FlowLike) -> Flow:
    """Runs the flows in order. Without any, it returns its input."""
    return Flow.from_dict(_list(flows, 0))


def zip_all(*flows: FlowLike) -> Flow:
    """Takes a list with one input for each flow, and runs them concurrently."""
    return _node(zip=_list(flows, 2))


def all_of(*flows: FlowLike, **named: FlowLike) -> Flow:
    """Gives every flow the input, and returns a list; with keywords, a dictionary."""
    if bool(flows) == bool(named):
        raise ValueError("all_of takes either flows or named flows")
    return _node(all=_list(flows, 1) if flows else {name: _data(flow) for name, flow in named.items()})


def each(flow: FlowLike, concurrency: int = 16) -> Flow:
    """Runs the flow for each element of a list."""
    body = _data(flow)
    # A plain list would read like the `each` of everything-is-an-actor, which is a zip.
    if isinstance(body, list) and len(body) > 1:
        body = {"steps": body}
    return _node(each=body, concurrency=_unless(concurrency, 16))


def race(*flows: FlowLike) -> Flow:
    """The first outcome wins, even if it is an error. `Context.race` waits for a success instead."""
    return _node(race=_list(flows, 2))


def at_least(count: int, *flows: FlowLike) -> Flow:
    """Waits for all flows, and returns `succeeded` and `failed`. Fails if fewer than `count` succeed."""
    return _node(at_least=_quorum(count, len(flows)), flows=_list(flows, 1))


def loop(body: FlowLike, max_iter: int = 10) -> Flow:
    """Repeats the body, which returns `{"continue": value}` or `{"done": value}`."""
    return _node(loop=_data(body), max_iter=_unless(max_iter, 10))


def loop_with_state(body: FlowLike, init_state: Any = None, max_iter: int = 10) -> Flow:
    """Like `loop`. The body takes `[value, state]`, and returns `[control, state]`."""
    return _node(loop_with_state=_data(body), init_state=init_state, max_iter=_unless(max_iter, 10))


def sleep(seconds: Seconds) -> Flow:
    return _node(sleep=_seconds(seconds))


def approval(
    prompt: str,
    timeout: Seconds | None = None,
    *,
    approvers: list[str] | None = None,
    exclude_owner: bool = False,
    end_user: bool = False,
) -> Flow:
    """Passes its input on once a person approves. The prompt is a template, and `approvers` names API keys."""
    who = {"approvers": approvers, "exclude_owner": exclude_owner or None, "end_user": end_user or None}
    return _node(approval=prompt, timeout=_seconds(timeout), **who)


def ask(
    prompt: str,
    schema: Mapping[str, Any] | None = None,
    timeout: Seconds | None = None,
    *,
    approvers: list[str] | None = None,
    exclude_owner: bool = False,
    end_user: bool = False,
) -> Flow:
    """Returns a person's answer, as `input`, `by` and `comment`. If it limits who answers, also as `credential`."""
    who = {"approvers": approvers, "exclude_owner": exclude_owner or None, "end_user": end_user or None}
    return _node(ask=prompt, schema=dict(schema) if schema else None, timeout=_seconds(timeout), **who)


def receive(name: str, timeout: Seconds | None = None) -> Flow:
    """Returns the input of the run's next signal with this name. After `timeout` it fails with `signal_timeout`.

    `all_of(order=steps(), payment=receive("paid"))` also keeps its own input.
    """
    return _node(receive=name, timeout=_seconds(timeout))


def fail(message: str) -> Flow:
    return _node(fail=message)


@dataclass(frozen=True)
class Layer:
    """A layer of a mixture of agents; see `moa_layer`."""

    _fields: Flow


def moa_layer(
    proposers: Iterable[FlowLike], aggregator: FlowLike, min_success: int = 1, timeout: Seconds | None = None
) -> Layer:
    """The aggregator gets `input`, `succeeded`, `failed` and `references`, and may return `result` and `directive`."""
    listed = _list(proposers, 1)
    quorum = _unless(_quorum(min_success, len(listed)), 1)
    return Layer(_node(proposers=listed, aggregator=_data(aggregator), min_success=quorum, timeout=_seconds(timeout)))


def moa_tree(layers: Iterable[Layer]) -> Flow:
    """A mixture of agents: `moa_tree([moa_layer(["a", "b"], "merge"), moa_layer(["c"], "merge")])`."""
    if not (listed := [layer._fields.to_dict() for layer in layers]):
        raise ValueError("a mixture needs at least one layer")
    return _node(mixture=listed)


def _node(**fields: Any) -> Flow:
    return Flow.from_dict({name: value for name, value in fields.items() if value is not None})


def _data(flow: FlowLike) -> Any:
    return flow.to_dict() if isinstance(flow, Flow) else agent_name(flow)


def _optional(flow: FlowLike | None) -> Any:
    return None if flow is None else _data(flow)


def _list(flows: Iterable[FlowLike], least: int) -> list[Any]:
    listed = [_data(flow) for flow in flows]
    if len(listed) < least:
        raise ValueError(f"at least {least} flows are needed, not {len(listed)}")
    return listed


def _condition(condition: Function) -> Any:
    return condition if isinstance(condition, str) else {"agent": agent_name(condition)}


def _quorum(count: int, flows: int) -> int:
    if not 1 <= count <= flows:
        raise ValueError(f"the quorum must be from 1 to the number of flows, {flows}, not {count}")
    return count


def _unless(value: Any, default: int) -> Any:
    return None if value == default else value


def _seconds(duration: Seconds | None) -> float | None:
    if duration is None:
        return None
    seconds = round(duration.total_seconds() if isinstance(duration, timedelta) else duration, 3)
    return int(seconds) if seconds == int(seconds) else seconds
