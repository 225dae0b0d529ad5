"""Executes the graph of a flow. Its own code runs in recorded steps, so it need not be deterministic."""

from __future__ import annotations

import ast
import copy
import functools
import os
import uuid
from collections import Counter
from typing import Any

from .. import _threads
from .._errors import MeshError
from ._conflicts import until_stored
from ._envelope import Envelope, Route
from ._failures import failed, handler_error, raise_first_failure
from ._graph import Branch, Call, Code, Graph, Node, Reraise
from ._markers import FUNCTIONS
from ._names import callee
from ._resiliency import matches
from ._router import BACK_TO_FLOW, CallOptions, Router

_RESULT = "__result__"
_CALLEE = "__callee__"


class Flow:
    def __init__(self, graph: Graph, names: dict[str, Any], filename: str) -> None:
        """`names` are the globals of the flow's module."""
        self._graph, self._names, self._filename = graph, names, filename
        self._iterations_max = int(os.environ.get("ASYA_MAX_LOOP_ITERATIONS", "100"))

    async def __call__(self, router: Router, envelope: Envelope, options: CallOptions) -> list[Envelope]:
        """The messages that leave the flow. Each actor that emits several makes the rest of the flow run for each."""
        inside = envelope.replace(route=Route(prev=envelope.route.prev, curr=BACK_TO_FLOW))
        results = await self._walk(router, self._graph.start, Counter(), {}, inside)
        raise_first_failure(results)
        return [
            result.replace(route=envelope.route.model_copy(update={"prev": result.route.prev}).advanced())
            if result.route.curr == BACK_TO_FLOW
            else result
            for result in results
        ]

    async def _walk(
        self, router: Router, node: Node | None, iterations: Counter[Node], caught: dict[str, Any], envelope: Envelope
    ) -> list[Envelope]:
        """Takes a message from `node` to the end. `caught` is the status of the error that was caught last."""
        iterations = iterations.copy()
        while node is not None and envelope.route.curr == BACK_TO_FLOW:
            successor = node.next
            try:
                if isinstance(node, Branch):
                    is_false, envelope = await self._record(router, node, ast.UnaryOp(ast.Not(), node.test), envelope)
                    successor, results = node.otherwise if is_false else self._enter(node, iterations), [envelope]
                elif isinstance(node, Reraise):
                    results = [envelope.ended(**caught)]
                elif isinstance(node, Code):
                    results = [(await self._record(router, node, node.statements, envelope))[1]]
                else:
                    results = await self._call(router, node, envelope) if isinstance(node, Call) else [envelope]
            except MeshError as error:
                results = [failed(envelope.replace(route=self._route(envelope, self._graph.name)), error)]
            if len(results) > 1:
                return await router.each(functools.partial(self._fork, router, node, iterations, caught), results)
            node, caught, envelope = self._caught(node, results[0]) or (successor, caught, results[0])
        return [envelope]

    async def _fork(
        self, router: Router, node: Node, iterations: Counter[Node], caught: dict[str, Any], envelope: Envelope
    ) -> list[Envelope]:
        successor, caught, envelope = self._caught(node, envelope) or (node.next, caught, envelope)
        return await self._walk(router, successor, iterations, caught, envelope)

    def _caught(self, node: Node, envelope: Envelope) -> tuple[Node, dict[str, Any], Envelope] | None:
        """Where a failed message continues, if an `except` clause takes it."""
        for catch in node.catches if envelope.failed else ():
            if catch.types is None or matches(map(self._class_name, catch.types), envelope.status["error"]):
                status = {"reason": "PolicyRouted", "error": envelope.status["error"]}
                return catch.target, envelope.status, envelope.replace(route=self._route(envelope), status=status)
        return None

    def _class_name(self, expression: ast.expr) -> str:
        written = ast.unparse(expression)
        try:
            kind = eval(written, self._names)
            return str(kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}")
        except (NameError, AttributeError):
            return written  # Only the actor's worker has the class.

    def _enter(self, node: Branch, iterations: Counter[Node]) -> Node | None:
        if node.is_loop:
            iterations[node] += 1
            for inner in node.inner_loops:
                del iterations[inner]
            if iterations[node] > self._iterations_max:
                problem = f"the loop `{node.label}` of '{self._graph.name}' ran {self._iterations_max} times"
                raise MeshError("max_iterations", problem, hint="set ASYA_MAX_LOOP_ITERATIONS for the flow's worker")
        return node.next

    async def _call(self, router: Router, node: Call, envelope: Envelope) -> list[Envelope]:
        calls: list[Any]
        if node.passes_payload and node.timeout is None:
            calls, timeout = [[node.actors[0], [envelope.payload], {}]], None
        else:
            both = ast.List([node.calls, node.timeout or ast.Constant(None)], ast.Load())
            (calls, timeout), envelope = await self._record(router, node, both, envelope)

        def send(number: int) -> Any:
            actor, arguments, keywords = calls[number]
            is_payload = len(arguments) == 1 and not keywords
            message = envelope.replace(route=self._route(envelope, actor), payload=arguments[0] if is_payload else None)
            if node.is_fan_out:
                seed = f"{envelope.id}/{len(envelope.route.prev)}/{number}"
                message = message.replace(id=str(uuid.uuid5(uuid.NAMESPACE_URL, seed)), parent_id=envelope.id)
            options = CallOptions(arguments=None if is_payload else (arguments, keywords), timeout=timeout)
            return router.send(message, options)

        if node.target is None:
            return list(await send(0))
        answers = await router.ctx.sequence(functools.partial(send, number) for number in range(len(calls)))
        for result in (result for results in answers for result in results):
            if result.failed:
                return [envelope.ended(**result.status)]
        values = [None if results[0].aborted else results[0].payload for results in answers]
        assignment = ast.copy_location(ast.Assign([node.target], ast.Name(_RESULT, ast.Load())), node.target)
        _, envelope = await self._record(router, node, [assignment], envelope, values if node.is_fan_out else values[0])
        route = Route(prev=[*envelope.route.prev, *node.actors], curr=BACK_TO_FLOW)
        return [envelope.replace(route=route)]

    async def _record(
        self, router: Router, node: Node, code: list[ast.stmt] | ast.expr, envelope: Envelope, result: Any = None
    ) -> tuple[Any, Envelope]:
        """Executes statements or an expression in a step. Returns the value, and the message as the code left it."""
        tree = ast.Module(code, []) if isinstance(code, list) else ast.Expression(code)

        async def evaluate() -> Any:
            names = {**FUNCTIONS, **self._names, node.variable: copy.deepcopy(envelope.payload), _RESULT: result}
            names[_CALLEE] = callee
            mode = "exec" if isinstance(code, list) else "eval"
            compiled = compile(_with_callees(tree), self._filename, mode, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
            try:
                value = await _threads.invoke(eval, compiled, names)
            except Exception as error:
                raise handler_error(error) from error
            has_changed = isinstance(code, list) or names[node.variable] != envelope.payload
            return {"value": value, "changes": {"payload": names[node.variable]} if has_changed else {}}

        async def execute(_text: str) -> Any:
            return await until_stored(evaluate)

        async with router.open_steps:
            # The code is the step's argument, so a run stalls if it has changed since the step was recorded.
            recorded = await router.ctx.step("code", execute, node.label)
        return recorded["value"], envelope.replace(**recorded["changes"])

    @staticmethod
    def _route(envelope: Envelope, actor: str | None = None) -> Route:
        """A route to the actor and back, or without one, a route that is back at the flow."""
        return Route(prev=envelope.route.prev, curr=actor or BACK_TO_FLOW, next=[BACK_TO_FLOW] if actor else [])


def _with_callees(tree: ast.Module | ast.Expression) -> ast.Module | ast.Expression:
    """A copy in which each `f(x)` is `callee(f)(x)`, so that a module stands for its function."""
    tree = copy.deepcopy(tree)
    for call in [each for each in ast.walk(tree) if isinstance(each, ast.Call)]:
        call.func = ast.Call(ast.Name(_CALLEE, ast.Load()), [call.func], [])
    return ast.fix_missing_locations(tree)
