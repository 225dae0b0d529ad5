"""Turns the source of a `@flow` function into a graph.

A block is compiled from its last statement to its first, so each statement knows its successor.
"""

from __future__ import annotations

import ast
import builtins
import sys
from dataclasses import dataclass, replace
from typing import TypeVar

from ._graph import Branch, Call, Catch, Code, Graph, Node, Reraise
from ._source import MARKERS, FlowError, Function, Source

_Node = TypeVar("_Node", bound=Node)
_Tree = TypeVar("_Tree", ast.stmt, ast.expr)
_PLAIN = (ast.Assign, ast.AugAssign, ast.Delete, ast.Assert, ast.Expr)


@dataclass(frozen=True)
class _Scope:
    """What the statements around a block mean for it."""

    variable: str
    #: The class of each local name that was assigned as `name = Class()`.
    instances: dict[str, str]
    #: The functions that are being unfolded, outermost first.
    functions: tuple[str, ...]
    on_return: Node
    on_break: Node | None = None
    on_continue: Node | None = None
    catches: tuple[Catch, ...] = ()
    timeout: ast.expr | None = None
    is_handling: bool = False


def compile_flow(source: Source, name: str) -> Graph:
    compiler = _Compiler(source)
    end = Node()
    graph = Graph(name, compiler.function(source.functions[name], end, _Scope("", {}, (), end)))
    called = [actor for node in graph.nodes() if isinstance(node, Call) for actor in node.actors]
    graph.handlers = {actor: compiler.handlers[actor] for actor in called}
    return graph


def _unawaited(value: ast.expr) -> ast.expr:
    return value.value if isinstance(value, ast.Await) else value


def _root(target: ast.expr) -> str | None:
    """The variable that an expression such as `p["a"].b` starts from."""
    while isinstance(target, ast.Subscript | ast.Attribute):
        target = target.value
    return target.id if isinstance(target, ast.Name) else None


def _instantiation(statement: ast.AST, variable: str) -> tuple[str, str] | None:
    match statement:
        case ast.Assign(targets=[ast.Name(id=name)], value=ast.Call(func=kind, args=[], keywords=[])):
            is_class = ast.unparse(kind).rpartition(".")[2][:1].isupper()
            return (name, ast.unparse(kind)) if is_class and name != variable else None
    return None


class _Compiler:
    def __init__(self, source: Source) -> None:
        self.source = source
        self.handlers: dict[str, str] = {}
        self._calls = 0
        self._loops: list[Branch] = []

    def function(self, function: Function, after: Node, outer: _Scope) -> Node:
        parameters = [*function.args.posonlyargs, *function.args.args]
        if len(parameters) != 1:
            raise self.source.error(function, f"{function.name} must have exactly one parameter, the payload")
        variable = parameters[0].arg
        instances = dict(pair for node in ast.walk(function) if (pair := _instantiation(node, variable)))
        scope = _Scope(variable, instances, (*outer.functions, function.name), after)
        return self._block(function.body, after, replace(scope, catches=outer.catches, timeout=outer.timeout))

    def _block(self, statements: list[ast.stmt], after: Node, scope: _Scope) -> Node:
        code: Code | None = None
        for statement in reversed(statements):
            node = self._statement(statement, after, scope)
            if node is not None:
                after = node
            elif code is after:
                code.statements.insert(0, statement)
            else:
                after = code = self._placed(Code(statements=[statement], next=after), scope)
        return after

    def _statement(self, statement: ast.stmt, after: Node, scope: _Scope) -> Node | None:
        """The statement's first node, or None for plain code."""
        match statement:
            case ast.Pass() | ast.Expr(value=ast.Constant()):
                return after
            case ast.Return(value=value):
                if value is None or ast.unparse(value) == scope.variable:
                    return scope.on_return
                assignment = ast.Assign([ast.Name(scope.variable, ast.Store())], value)
                return self._block([ast.copy_location(assignment, statement)], scope.on_return, scope)
            case ast.Break() if scope.on_break:
                return scope.on_break
            case ast.Continue() if scope.on_continue:
                return scope.on_continue
            case ast.If(test=test, body=body, orelse=orelse):
                branch = Branch(test=self._plain(test, scope), otherwise=self._block(orelse, after, scope))
                branch.next = self._block(body, after, scope)
                return self._placed(branch, scope)
            case ast.While(test=test, body=body, orelse=orelse):
                loop = Branch(test=self._plain(test, scope), otherwise=self._block(orelse, after, scope), is_loop=True)
                known = len(self._loops)
                loop.next = self._block(body, loop, replace(scope, on_break=after, on_continue=loop))
                loop.inner_loops = self._loops[known:]
                self._loops.append(loop)
                return self._placed(loop, scope)
            case ast.Try():
                return self._try(statement, after, scope)
            case ast.With(items=[item]) | ast.AsyncWith(items=[item]) if timeout := self._timeout(item, scope):
                return self._block(statement.body, after, replace(scope, timeout=timeout))
            case ast.Raise(exc=None) if scope.is_handling:
                return self._placed(Reraise(), scope)
            case ast.Raise(exc=ast.expr() as error):
                self._plain(error, scope)
                return self._placed(Code(statements=[statement]), scope)
            case ast.For() | ast.AsyncFor():
                raise self.source.error(statement, "a flow cannot have a `for` loop; use `while` or a comprehension")
            case ast.Assign() if _instantiation(statement, scope.variable):
                return after
            case ast.Assign(targets=[target]) if _root(target) == scope.variable:
                if node := self._assignment(statement, target, after, scope):
                    return node
        if not isinstance(statement, _PLAIN):
            raise self.source.error(statement, f"a flow cannot have `{ast.unparse(statement).splitlines()[0]}`")
        self._plain(statement, scope)
        return None

    def _try(self, statement: ast.Try, after: Node, scope: _Scope) -> Node:
        if statement.finalbody:
            # Each way out of the statement passes through its own copy of the `finally` block.
            def through(target: Node, outer: _Scope = scope) -> Node:
                return self._block(statement.finalbody, target, outer)

            after = through(after)
            scope = replace(
                scope,
                on_return=through(scope.on_return),
                on_break=scope.on_break and through(scope.on_break),
                on_continue=scope.on_continue and through(scope.on_continue),
                catches=(Catch(None, through(self._placed(Reraise(), scope))),),
            )
        catches = []
        for clause in statement.handlers:
            if clause.name:
                raise self.source.error(clause, "a flow cannot name an exception; an actor can GET .status.error")
            types = clause.type.elts if isinstance(clause.type, ast.Tuple) else [clause.type] if clause.type else None
            catches.append(Catch(types, self._block(clause.body, after, replace(scope, is_handling=True))))
        after = self._block(statement.orelse, after, scope)
        return self._block(statement.body, after, replace(scope, catches=(*catches, *scope.catches)))

    def _timeout(self, item: ast.withitem, scope: _Scope) -> ast.expr | None:
        match item.context_expr:
            case ast.Call(func=function, args=[delay]) | ast.Call(func=function, keywords=[ast.keyword(value=delay)]):
                if self.source.qualified(ast.unparse(function)) == "asyncio.timeout":
                    return self._plain(delay, scope)
        return None

    def _assignment(self, statement: ast.Assign, target: ast.expr, after: Node, scope: _Scope) -> Node | None:
        """The node for an assignment whose value comes from actors."""
        directive = self.source.directive(statement.lineno, statement.end_lineno or statement.lineno)
        is_whole = isinstance(target, ast.Name)
        value = _unawaited(statement.value)
        if directive == "inline":
            return None
        if not is_whole and (fan_out := self._fan_out(value, scope)):
            fan_out.target, fan_out.next = target, after
            return self._placed(fan_out, scope)
        if not isinstance(value, ast.Call):
            return None
        handler, marker = self._callee(value, scope)
        marker = directive or marker
        function = self.source.functions.get(handler)
        passes_payload = [ast.unparse(argument) for argument in [*value.args, *value.keywords]] == [scope.variable]
        may_unfold = is_whole and passes_payload and marker in (None, "flow", "unfold")
        if function and may_unfold and (start := self._unfold(function, after, scope, is_required=marker is not None)):
            return start
        is_actor = marker in ("actor", "flow") or (marker is None and _root(value.func) in scope.instances)
        if not is_actor and not (marker is None and is_whole and len(value.args) == 1):
            return None
        actor, call = self._call(value, scope)
        node = Call(actors=[actor], calls=ast.List([call], ast.Load()), target=None if is_whole else target, next=after)
        node.passes_payload = passes_payload
        return self._placed(node, scope)

    def _unfold(self, function: Function, after: Node, scope: _Scope, is_required: bool) -> Node | None:
        """The function's body in place of a call. An unmarked function unfolds only if it calls actors itself."""
        if function.name in scope.functions:
            raise self.source.error(function, f"{function.name} calls itself; use a `while` loop")
        calls = self._calls
        try:
            start = self.function(function, after, scope)
        except FlowError:
            if is_required:
                raise
            return None
        return start if is_required or self._calls > calls else None

    def _fan_out(self, value: ast.expr, scope: _Scope) -> Call | None:
        """The node for a list of calls, a comprehension of one, or `asyncio.gather` of either."""
        generators: list[ast.comprehension]
        match value:
            case ast.Call(func=ast.Name(id="list"), args=[inner], keywords=[]):
                return self._fan_out(_unawaited(inner), scope)
            case ast.Call(func=function, keywords=[]) if (
                self.source.qualified(ast.unparse(function)) == "asyncio.gather"
            ):
                match value.args:
                    case [ast.Starred(value=inner)]:
                        return self._fan_out(inner, scope)
                return self._fan_out(ast.List(value.args, ast.Load()), scope)
            case ast.List(elts=elements):
                generators = []
            case (
                ast.ListComp(elt=element, generators=generators) | ast.GeneratorExp(elt=element, generators=generators)
            ):
                elements = [element]
            case _:
                return None
        bound = {_root(name) for each in generators for name in ast.walk(each.target) if isinstance(name, ast.Name)}
        calls = [
            call
            for call in map(_unawaited, elements)
            if isinstance(call, ast.Call) and _root(call.func) not in bound and self._callee(call, scope)[1] != "inline"
        ]
        if not calls or len(calls) < len(elements):
            return None
        actors, entries = zip(*(self._call(call, scope) for call in calls), strict=True)
        listed = ast.ListComp(entries[0], generators) if generators else ast.List(list(entries), ast.Load())
        return Call(actors=list(actors), calls=listed, target=None, is_fan_out=True)

    def _callee(self, call: ast.Call, scope: _Scope) -> tuple[str, str | None]:
        """The handler that a call names, and how it is marked. Python's own functions are always inline."""
        function, wrapper = call.func, None
        match function:
            case ast.Call(func=ast.Name(id=name), args=[wrapped]) if name in MARKERS:
                function, wrapper = wrapped, name
        first, dot, rest = ast.unparse(function).partition(".")
        handler = scope.instances.get(first, first) + dot + rest
        if first == scope.variable or not all(part.isidentifier() for part in handler.split(".")):
            return handler, "inline"
        qualified = self.source.qualified(handler)
        is_imported = qualified != handler or bool(dot)
        is_builtin = qualified == handler and first not in self.source.functions and hasattr(builtins, first)
        if is_builtin or (is_imported and qualified.partition(".")[0] in sys.stdlib_module_names):
            return handler, wrapper or "inline"
        return handler, self.source.marker_of(handler) or wrapper

    def _call(self, call: ast.Call, scope: _Scope) -> tuple[str, ast.expr]:
        """The actor's name, and an expression for `[actor, args, kwargs]`."""
        handler, _ = self._callee(call, scope)
        actor = actor_name(self.source.qualified(handler))
        if self.source.qualified(self.handlers.setdefault(actor, handler)) != self.source.qualified(handler):
            raise self.source.error(call, f"{handler} and {self.handlers[actor]} would both be the agent {actor}")
        self._calls += 1
        arguments = ast.List([self._plain(argument, scope) for argument in call.args], ast.Load())
        keywords = ast.Dict(
            [ast.Constant(keyword.arg) if keyword.arg else None for keyword in call.keywords],
            [self._plain(keyword.value, scope) for keyword in call.keywords],
        )
        return actor, ast.List([ast.Constant(actor), arguments, keywords], ast.Load())

    def _plain(self, code: _Tree, scope: _Scope) -> _Tree:
        """Checks code that the flow's own worker executes."""
        is_inline = self.source.directive(code.lineno, code.end_lineno or code.lineno) == "inline"
        comprehensions = [node.target for node in ast.walk(code) if isinstance(node, ast.comprehension)]
        local = {node for target in comprehensions for node in ast.walk(target)}
        hint = f"give each call a statement of its own, as in {scope.variable} = f({scope.variable})"
        for node in ast.walk(code):
            match node:
                case ast.Yield() | ast.YieldFrom():
                    raise self.source.error(code, "a flow cannot yield; move this into an actor")
                case ast.Name(id=name, ctx=ast.Store()) if name != scope.variable and node not in local:
                    raise self.source.error(code, f'a flow keeps only its payload; write {scope.variable}["{name}"]')
                case ast.Name(id=name) if name in scope.instances:
                    raise self.source.error(code, f"the methods of {name} are actors; {hint}")
                case ast.Call() if not is_inline and self._callee(node, scope)[1] in ("actor", "flow"):
                    raise self.source.error(code, f"{ast.unparse(node.func)} is an actor; {hint}")
        return code

    @staticmethod
    def _placed(node: _Node, scope: _Scope) -> _Node:
        node.variable, node.catches = scope.variable, scope.catches
        if isinstance(node, Call):
            node.timeout = scope.timeout
        return node


def actor_name(handler: str) -> str:
    """The default name of a handler's agent: `function`, or `Class.method`."""
    *owners, function = handler.split(".")
    return (f"{owners[-1]}.{function}" if owners and owners[-1][:1].isupper() else function).lstrip("_")
