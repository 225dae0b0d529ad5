"""What to use instead of the names and options of the systems that programs migrate from."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn, TypeVar, cast

from ._notices import warn_once

F = TypeVar("F", bound=Callable[..., Any])

#: The exports of everything-is-an-actor, in groups that share their advice.
ACTOR_NAMES = {
    "ActorSystem AgentSystem MoASystem": "use Mesh",
    "ActorRef ReplyChannel": "give the actor's path to mesh.ask or mesh.tell",
    "StopMode StopPolicy": "give stop=OneTime(), AfterMessage(...) or AfterIdle(...) to @mesh.actor",
    "SupervisorStrategy OneForOneStrategy": "give restarts=RestartBudget(...) to @mesh.actor",
    "AllForOneStrategy": "only the Swift library restarts siblings together",
    "Directive DirectiveResult": "let the `decide` of a RestartBudget return 'resume', 'restart' or 'stop'",
    "Mailbox MemoryMailbox FastMailbox ThreadedMailbox RedisMailbox": "every mailbox is replicated; see mailbox_limit=",
    "MailboxFullError ActorStoppedError": "catch MeshError",
    "Dispatcher PoolDispatcher": "a handler that is a plain `def` runs on a thread",
    "Middleware": "a middleware is a function `async (ctx, message, next)`",
    "DeadLetter": "see the hook on_failure, and `meshnode deadletters`",
    "VirtualActorRegistry RegistryStore": "every actor is virtual, and the mesh stores its ctx.state",
    "ask_with_retry RetryEnvelope IdempotencyStore": "mesh.ask retries under an idempotency key",
    "Free FlatMap Pure Suspend lift_free run_free ActorF AskF SpawnF StopF TellF": "write plain async code",
    "ask tell tell_direct spawn stop get_ref": "use mesh.ask, mesh.tell and ctx.stop; a message starts its actor",
    "MockInterpreter MockRef MockSystem run_free_mock": "use meshnode.testing.FakeNode",
    "Either Left Right map2 product ComposableFuture ComposableStream": "use exceptions, tasks and async iterators",
    "sequence traverse": "use ctx.sequence and ctx.traverse",
    "AgentActor": "register a function with @mesh.agent",
    "ActorConfig AgentCard": "use AgentSpec, or the options of @mesh.actor",
    "Task TaskResult TaskStatus": "mesh.call takes the input and returns the output; Run.get() has the status",
    "TaskEvent RunStream StreamEvent StreamResult": "use Run.events()",
    "LangChainAgent": "use a YAML agent with the pattern `react`, or meshnode.langgraph",
}
FLOW_NAMES = {
    "Continue Done": 'a loop\'s body returns {"continue": value} or {"done": value}',
    "FlowFilterError": "catch MeshError with the code filter_rejected",
    "Interpreter interpret interpret_stream": "use flow.apply(mesh, name), and then call it as an agent",
    "to_dict from_dict": "use flow.to_dict() and Flow.from_dict(data)",
    "to_mermaid": "use `meshnode flow draw`",
    "QuorumResult": "at_least returns a dictionary with `succeeded` and `failed`",
    "LayerOutput": 'an aggregator returns {"result": ..., "directive": ...}',
    "format_references": "an aggregator gets that text as `references`",
}
#: The exports of `asya_lab.flow`.
COMPILER_NAMES = {
    "compile FlowCompiler FlowInfo ActorInfo": "there is no compile step; use `meshnode worker FILE`",
    "FlowCompileError": "catch meshnode.asya.FlowError",
}
_CONNECTION_OPTIONS = {
    "creds": "give an API key or a JWT as token=",
    "tls_cert": "a client authenticates with token=",
    "tls_key": "a client authenticates with token=",
    "tls_ca": "use ca_file=",
}


def missing(module: str, groups: Mapping[str, str], name: str) -> NoReturn:
    """A module's `__getattr__`. It also warns, since `from module import name` drops the text of the error."""
    problem = f"module '{module}' has no attribute '{name}'"
    for names, advice in groups.items():
        if name in names.split():
            problem += f"; {advice}"
            warn_once(problem)
    raise AttributeError(problem)


def explaining_nats_options(initializer: F) -> F:
    """Gives OpenAgentMesh's connection options an error with advice, without adding them to the signature."""

    @functools.wraps(initializer)
    def checked(*arguments: Any, **options: Any) -> None:
        for name, advice in _CONNECTION_OPTIONS.items():
            if options.pop(name, None) is not None:
                raise TypeError(f"OpenAgentMesh's option {name}= is for NATS; {advice}")
        initializer(*arguments, **options)

    return cast(F, checked)


def warn_of_nats_settings() -> None:
    """For a client that was given no node, and that OpenAgentMesh's settings might be expected to direct."""
    found = [name for name in ("OAM_URL", "OAM_CREDS") if os.environ.get(name)]
    with contextlib.suppress(OSError):
        files = (directory / ".oam-url" for directory in (Path.cwd(), *Path.cwd().parents))
        found += [str(file) for file in files if file.is_file()][:1]
    for setting in found:
        warn_once(f"{setting} has no effect; set MESHNODE_NODE, and MESHNODE_API_KEY if the node needs a key")
