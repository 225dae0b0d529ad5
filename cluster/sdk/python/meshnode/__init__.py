"""Durable agents and virtual actors on a meshnode mesh. Start with `AgentMesh`."""

from ._actor import ActorContext, AfterIdle, AfterMessage, OneTime, RestartBudget
from ._blocking import BlockingContext
from ._context import Answer, Context
from ._contract import AgentContract, AgentSpec, CatalogEntry
from ._errors import (
    AgentDied,
    BudgetExceeded,
    ChunkSequenceError,
    Conflict,
    ConnectionDenied,
    ConnectionFailed,
    HandlerError,
    InputRequired,
    InvalidInput,
    InvalidOutput,
    InvocationMismatch,
    MeshError,
    MeshTimeout,
    NotAvailable,
    NotFound,
    OutcomeUnknown,
    QuestionExpired,
    RunCanceled,
    TooLarge,
)
from ._handler import Condition, Handler, Source
from ._mesh import AgentMesh
from ._runs import Question, Run, RunEvent, RunInfo
from ._steps import Retry
from ._sync import SyncClient, SyncRun
from ._usage import Budget, Usage

__version__ = "0.1.0"

__all__ = [
    "ActorContext",
    "AfterIdle",
    "AfterMessage",
    "AgentContract",
    "AgentDied",
    "AgentMesh",
    "AgentSpec",
    "Answer",
    "BlockingContext",
    "Budget",
    "BudgetExceeded",
    "CatalogEntry",
    "ChunkSequenceError",
    "Condition",
    "Conflict",
    "ConnectionDenied",
    "ConnectionFailed",
    "Context",
    "Handler",
    "HandlerError",
    "InputRequired",
    "InvalidInput",
    "InvalidOutput",
    "InvocationMismatch",
    "MeshError",
    "MeshTimeout",
    "NotAvailable",
    "NotFound",
    "OneTime",
    "OutcomeUnknown",
    "Question",
    "QuestionExpired",
    "RestartBudget",
    "Retry",
    "Run",
    "RunCanceled",
    "RunEvent",
    "RunInfo",
    "Source",
    "SyncClient",
    "SyncRun",
    "TooLarge",
    "Usage",
]
