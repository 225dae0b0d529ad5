"""Typed errors, and their form on the wire."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from pydantic_core import to_json

from ._notices import log


class MeshError(Exception):
    """An error with a stable `code`. A handler may raise one to give its callers a code of its own.

    try:
        await mesh.call("refund", order)
    except MeshError as error:
        print(error.code, error.message, error.hint)
    """

    code: str = "mesh_error"
    """A subclass may set its own."""
    _ending = ""
    """Follows the message if the error fails a run."""
    _accepted: str | None = None
    """What a node's final response says about the request: `yes`, `no` or `unknown`."""
    _is_refusal = False
    """An actor's own code has chosen the code, so it says nothing about the request."""
    _has_failed = False
    """The request was accepted, and an actor has refused it, its turn has failed, or its run was canceled."""
    _failed_run = ""
    """The id of the run that has ended with this error, if a retry can continue it."""

    def __init__(
        self,
        code: str | None = None,
        message: str = "",
        agent: str = "",
        request_id: str = "",
        details: dict[str, Any] | None = None,
        hint: str | None = None,
    ) -> None:
        if code is None:
            code = type(self).code if isinstance(type(self).code, str) else MeshError.code
        super().__init__(message or code)
        self.code = code
        self.message = message or code
        self.agent = agent
        self.request_id = request_id
        """The id of the run, if there is one."""
        self.details = details or {}
        """Further facts, which depend on the code."""
        self.hint = hint
        """How to fix the cause, if that is known."""

    def __str__(self) -> str:
        return f"{self.message} ({self.hint})" if self.hint else self.message

    def to_dict(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in ("code", "message", "agent", "request_id", "details")}

    def to_json(self) -> bytes:
        return to_json(self.to_dict(), by_alias=True, inf_nan_mode="null")


class CodedError(MeshError):
    """Base of the errors that stand for one code: `class NotFound(CodedError, code="not_found")`."""

    classes: ClassVar[dict[str, type[CodedError]]] = {}
    default_code: ClassVar[str]

    def __init_subclass__(cls, code: str | None = None) -> None:
        if code is not None:
            cls.code = cls.default_code = code
            cls.classes[code] = cls
        elif isinstance(own := vars(cls).get("code"), str) and own != cls.default_code:
            # Callers catch the base class, which they find by its code.
            advice = f"write `class {cls.__name__}({cls.__bases__[0].__name__}, code={own!r})`"
            log.warning("%s.code has no effect, and its errors have '%s'; %s", cls.__name__, cls.default_code, advice)

    def __init__(
        self,
        message: str = "",
        *,
        agent: str = "",
        request_id: str = "",
        details: dict[str, Any] | None = None,
        hint: str | None = None,
        code: str | None = None,
    ) -> None:
        super().__init__(code or self.default_code, message, agent, request_id, details, hint)


class InvalidInput(CodedError, code="invalid_input"):
    """The input, or the answer to a question, breaks its schema. The message has the JSON pointers."""


class InvalidOutput(CodedError, code="invalid_output"):
    """A result cannot be serialised, or does not match its annotation."""


class TooLarge(CodedError, code="too_large"):
    """A value exceeds a limit."""


class HandlerError(CodedError, code="handler_error"):
    """The handler raised an exception. For an actor's `MeshError`, `details` has its details and its `code`."""

    @property
    def type(self) -> str | None:
        """The exception's class, such as `ValueError` or `shop.OutOfStock`."""
        return self.details.get("type")

    @property
    def traceback(self) -> str | None:
        return self.details.get("traceback")

    @property
    def node(self) -> str | None:
        return self.details.get("node")


class InvocationMismatch(CodedError, code="invocation_mismatch"):
    """The agent's shape does not support this verb."""


class ChunkSequenceError(CodedError, code="chunk_sequence_error"):
    """Chunks that were already delivered were withdrawn, and their replacements differ."""


class MeshTimeout(CodedError, code="timeout"):
    """The run exceeded its timeout, or the client stopped waiting."""

    subject: str = ""
    """The subject that the client waited on, or `mesh.agent.NAME` for a call."""
    timeout: float = 0.0
    """The seconds after which the client stopped waiting, or 0 if the run's own timeout has ended it."""

    def __init__(self, message: str = "", timeout: float | None = None, *, subject: str = "", **fields: Any) -> None:
        """It also takes OpenAgentMesh's arguments, `MeshTimeout(subject, timeout)`."""
        if timeout is not None:
            self.subject, self.timeout = subject or message, timeout
            message = (subject and message) or f"no message on {self.subject} within {timeout:g} s"
        elif subject:
            self.subject = subject
        super().__init__(message, **fields)


class NotFound(CodedError, code="not_found"):
    """There is no such agent, run or actor."""


class NotAvailable(CodedError, code="not_available"):
    """No worker serves the agent at the moment."""


class AgentDied(CodedError, code="agent_died"):
    """The worker of an ephemeral run died."""


class ConnectionFailed(CodedError, code="connection_failed"):
    """No node is reachable."""


class ConnectionDenied(CodedError, code="connection_denied"):
    """The token is missing or wrong, or its role does not allow the request."""


class Conflict(CodedError, code="conflict"):
    """The request contradicts the current state, such as a second answer to a question."""


class RunCanceled(CodedError, code="canceled"):
    """The run was canceled."""


class BudgetExceeded(CodedError, code="budget_exceeded"):
    """The run and its children used more than their budget, or the API key has used today's tokens."""


class QuestionExpired(CodedError, code="question_expired"):
    """Nobody answered the question in time."""


class SignalTimeout(CodedError, code="signal_timeout"):
    """The signal did not arrive in time."""


class StepTimeout(CodedError, code="step_timeout"):
    """A step exceeded the timeout of `ctx.with_options`."""


class OutcomeUnknown(CodedError, code="outcome_unknown"):
    """A step marked `once` was interrupted, or a step's next try would repeat an effect with other values."""


class InputRequired(CodedError, code="input_required"):
    """The run waits for a person. Answer with `mesh.get_run(error.request_id).resume(...)`."""


class ContinueAsNew(BaseException):
    """Unwinds a handler after `ctx.continue_as_new`. It is no `Exception`, so that `except Exception` lets it pass."""


_HTTP_CODES = {
    "invalid_argument": "invalid_input",
    "unauthenticated": "connection_denied",
    "forbidden": "connection_denied",
    "deadline_exceeded": "timeout",
    "handler_failed": "handler_error",
}


def from_actor(error: Mapping[str, Any]) -> MeshError:
    """The outcome of a message. A handler's own code stays as it is, also if it is `forbidden`."""
    return from_wire(error, codes={code: _HTTP_CODES[code] for code in ("deadline_exceeded", "handler_failed")})


def from_wire(
    error: Mapping[str, Any], agent: str = "", run: str = "", codes: Mapping[str, str] = _HTTP_CODES
) -> MeshError:
    code = str(error.get("code", "mesh_error"))
    message, details, hint = str(error.get("message", "")), error.get("details"), error.get("hint")
    known = CodedError.classes.get(codes.get(code, code))
    if known is None:
        return MeshError(code, message, agent, run, details, hint)
    return known(message, agent=agent, request_id=run, details=details, hint=hint)
