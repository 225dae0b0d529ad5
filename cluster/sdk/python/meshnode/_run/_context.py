"""The two contexts. `call` takes functions that take either, so its types are here."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextvars import ContextVar
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, TypedDict, TypeVar, cast, overload

from .._actors._calls import ActorCall
from .._threads import block
from .._values._durations import Seconds
from .._values._passages import Filter, Passage, passages, search_fields
from .._values._targets import Target, agent_name
from .._values._usage import Budget
from ._actor_methods import is_actor, step_name
from ._blocking import BlockingMethods
from ._chat import Chat, ChatOptions, Prompt
from ._jobs import thread_call
from ._methods import Methods
from ._step_method import Pending

if TYPE_CHECKING:
    from typing_extensions import Unpack

A = TypeVar("A")
T = TypeVar("T")
Input = TypeVar("Input", contravariant=True)
Output = TypeVar("Output", covariant=True)


class ChildOptions(TypedDict, total=False):
    session: str | None
    context: dict[str, Any] | None
    timeout: float | timedelta | None
    budget: Budget | None


class _WithKeyword(Protocol[Input, Output]):
    def __call__(self, input: Input, /, *, ctx: Any) -> Output: ...


class _OnlyKeyword(Protocol[Output]):
    def __call__(self, *, ctx: Any) -> Output: ...


class Context(Methods):
    """The current run. After a crash or a long wait the handler starts again from the top, and each of these methods
    returns its recorded result. So the handler must make the same calls again, and have its effects inside steps.

        @mesh.agent
        async def research(topic: str, ctx: Context) -> str:
            hits = await ctx.step("search", search, topic)
            return await ctx.call("writer", await ctx.traverse(hits, "summarize"))

    A method takes its key when it is called, not when it is awaited. A call that is never awaited fails the run.
    """

    @property
    def blocking(self) -> BlockingContext:
        """The same methods for use in a thread, such as in a step's plain `def` function."""
        return BlockingContext(self, self._execution.loop)

    @overload
    def chat(self, model: str, prompt: Prompt, **options: Unpack[ChatOptions]) -> Pending[str]: ...
    @overload
    def chat(self, model: str, prompt: Prompt, *, returns: type[T], **options: Unpack[ChatOptions]) -> Pending[T]: ...
    @overload
    def chat(self, model: str, prompt: Prompt, *, returns: object, **options: Unpack[ChatOptions]) -> Pending[Any]: ...
    def chat(self, model: str, prompt: Prompt, *, returns: Any = str, **options: Unpack[ChatOptions]) -> Pending[Any]:
        """Has the node call a model, and returns its answer: text, or an instance of `returns`.

            reply = await ctx.chat("small", question, system="Be brief.", tools=[lookup], history=True)

        `model` is a served model, an agent whose `spec.model` to use, or a name such as "openai:gpt-6-luna".
        `prompt` is a string or a list of messages, and `history` puts the session's last runs before it. `tools` are
        functions, which may take a context, or methods of an actor, such as `Account.at(user).pay`.
        Each model call and each tool call is a step, and text streams to the
        run's readers.
        With `strict_tools=True`, the provider keeps the model's arguments to the schemas of these functions.
        `mcp` names an agent whose MCP tools the model gets too, and `parameters` go into the model's request.
        `tools_of` names an agent whose tools and skills it gets, with their approvals and the workspace.
        With `steer=True` and `history`, the model also gets the messages that come meanwhile with `on_busy="steer"`.
        The function does not see those, so its own checks of the input do not apply to them.
        An answer that ends at the token limit raises `model_truncated`. With `partial=True` the chat returns it.
        Once `max_turns` replies have called tools, the chat raises `max_iterations`. The calls of that last reply do
        not execute, so the default of 10 allows nine rounds of calls and an answer.
        """
        return self._watch("chat", _chat(self, self.blocking, model, prompt, returns, options))

    def search(
        self, pipeline: str, query: str, *, top_k: int | None = None, filter: Filter | None = None
    ) -> Pending[list[Passage]]:
        """Has the node search a RAG pipeline as a step, and returns the passages, the best first.

            passages = await ctx.search("docs", "refund policy", top_k=5, filter={"customer": "acme"})

        `top_k` is by default the pipeline's. `filter` names the metadata that a document must have, with one value or a
        list of values for each key. The run's `sources` list the documents found.
        """
        return self._watch("search", _search(self, search_fields(pipeline, query, top_k, filter)))

    @overload
    def call(self, agent: ActorCall[T], *, timeout: Seconds | None = None) -> Pending[T]: ...
    @overload
    def call(
        self, agent: str, input: Any = None, *, returns: type[T], **options: Unpack[ChildOptions]
    ) -> Pending[T]: ...
    @overload
    def call(
        self, agent: str, input: Any = None, *, returns: Any = None, **options: Unpack[ChildOptions]
    ) -> Pending[Any]: ...
    @overload
    def call(
        self, agent: Agent[A, Any], input: A, *, returns: type[T], **options: Unpack[ChildOptions]
    ) -> Pending[T]: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: type[T], **options: Unpack[ChildOptions]
    ) -> Pending[T]: ...
    @overload
    def call(self, agent: Agent[A, Chunks], input: A, **options: Unpack[ChildOptions]) -> Pending[Any]: ...
    @overload
    def call(self, agent: Trigger[Chunks], input: None = None, **options: Unpack[ChildOptions]) -> Pending[Any]: ...
    @overload
    def call(self, agent: Agent[A, Awaitable[T]], input: A, **options: Unpack[ChildOptions]) -> Pending[T]: ...
    @overload
    def call(self, agent: Trigger[Awaitable[T]], input: None = None, **options: Unpack[ChildOptions]) -> Pending[T]: ...
    @overload
    def call(self, agent: Agent[A, T], input: A, **options: Unpack[ChildOptions]) -> Pending[T]: ...
    @overload
    def call(self, agent: Trigger[T], input: None = None, **options: Unpack[ChildOptions]) -> Pending[T]: ...
    @overload
    def call(
        self, agent: Agent[A, Any], input: A, *, returns: Any, **options: Unpack[ChildOptions]
    ) -> Pending[Any]: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: Any, **options: Unpack[ChildOptions]
    ) -> Pending[Any]: ...
    def call(
        self,
        agent: Target | ActorCall[Any],
        input: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        timeout: Seconds | None = None,
        budget: Budget | None = None,
        returns: Any = None,
    ) -> Pending[Any]:
        """Runs an agent as a child, on any worker, and returns its output: JSON data, or the type `returns`.

        With `Mesh` or `keep_types`, `returns` is by default the return annotation of a function given as `agent`.

        It also calls an actor, exactly once: `await ctx.call(Account.at("ann").credit(5))`, or with a path and a
        message. A refusal raises a `MeshError` with its own code. A timeout does not take the message back.
        """
        options = {"session": session, "context": context, "timeout": timeout, "budget": budget, "returns": returns}
        return _call(self, agent, input, options)


class BlockingContext(BlockingMethods):
    """The methods of `Context`, blocking the handler's thread instead of being awaited.

    @mesh.agent
    def resize(url: str, ctx: BlockingContext) -> str:
        return ctx.step("upload", upload, ctx.step("download", download, url))
    """

    @overload
    def chat(self, model: str, prompt: Prompt, **options: Unpack[ChatOptions]) -> str: ...
    @overload
    def chat(self, model: str, prompt: Prompt, *, returns: type[T], **options: Unpack[ChatOptions]) -> T: ...
    @overload
    def chat(self, model: str, prompt: Prompt, *, returns: object, **options: Unpack[ChatOptions]) -> Any: ...
    def chat(self, model: str, prompt: Prompt, *, returns: Any = str, **options: Unpack[ChatOptions]) -> Any:
        with thread_call("chat", prompt):
            return block(self._loop, lambda: _chat(self._context, self, model, prompt, returns, options))

    def search(
        self, pipeline: str, query: str, *, top_k: int | None = None, filter: Filter | None = None
    ) -> list[Passage]:
        fields = search_fields(pipeline, query, top_k, filter)
        with thread_call("search", fields):
            return block(self._loop, lambda: _search(self._context, fields))

    @overload
    def call(self, agent: ActorCall[T], *, timeout: Seconds | None = None) -> T: ...
    @overload
    def call(self, agent: str, input: Any = None, *, returns: type[T], **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: str, input: Any = None, *, returns: Any = None, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Agent[A, Any], input: A, *, returns: type[T], **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: type[T], **options: Unpack[ChildOptions]
    ) -> T: ...
    @overload
    def call(self, agent: Agent[A, Chunks], input: A, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Trigger[Chunks], input: None = None, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(self, agent: Agent[A, Awaitable[T]], input: A, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Trigger[Awaitable[T]], input: None = None, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Agent[A, T], input: A, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Trigger[T], input: None = None, **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def call(self, agent: Agent[A, Any], input: A, *, returns: Any, **options: Unpack[ChildOptions]) -> Any: ...
    @overload
    def call(
        self, agent: Trigger[Any], input: None = None, *, returns: Any, **options: Unpack[ChildOptions]
    ) -> Any: ...
    def call(self, agent: Target | ActorCall[Any], input: Any = None, **options: Any) -> Any:
        named = step_name(agent, input) if is_actor(agent) else (agent_name(cast(Target, agent)), input)
        with thread_call(*named):
            return block(self._loop, lambda: _call(self._context, agent, input, options))


def _call(context: Methods, target: Any, input: Any, options: dict[str, Any]) -> Pending[Any]:
    return (context._call_actor if is_actor(target) else context._call_agent)(target, input, **options)


def _chat(
    context: Methods, blocking: BlockingMethods, model: str, prompt: Prompt, returns: Any, options: ChatOptions
) -> Pending[Any]:
    chat, scope = Chat(context, blocking, model, prompt, returns, **options), context._scope()
    return chat.run(scope.below(scope.key("chat")))


def _search(context: Methods, fields: dict[str, Any]) -> Pending[list[Passage]]:
    return context._wait("search", context._scope().key("search"), fields, passages)


Chunks: TypeAlias = AsyncIterator[Any] | Iterator[Any]
Agent: TypeAlias = (
    Callable[[A], T]
    | Callable[[A, Context], T]
    | Callable[[A, BlockingContext], T]
    | Callable[[Context, A], T]
    | Callable[[BlockingContext, A], T]
    | _WithKeyword[A, T]
)
Trigger: TypeAlias = Callable[[], T] | Callable[[Context], T] | Callable[[BlockingContext], T] | _OnlyKeyword[T]

current_context: ContextVar[Context | None] = ContextVar("meshnode_context", default=None)
"""For adapters, whose frameworks do not pass a context along."""
