"""Durable agents and virtual actors on a meshnode mesh. Start with `AgentMesh`."""

from ._actor import ActorContext, AfterIdle, AfterMessage, OneTime, RestartBudget
from ._artifacts import ArtifactInfo, Artifacts
from ._blocking import BlockingContext
from ._context import Answer, Context, RunFile
from ._contract import AgentContract, AgentSpec, CatalogEntry
from ._entries import KVEntry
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
    SignalTimeout,
    StepTimeout,
    TooLarge,
)
from ._handler import Condition, Handler, Source
from ._input_files import InputFile
from ._kv import CASEntry, KVKeyExists, KVStore
from ._mesh import AgentMesh
from ._operations import AgentVersion, BulkResult
from ._runs import Question, Run, RunEvent, RunInfo, Stall
from ._schedules import ScheduleInfo
from ._step_method import BlockingSteps, Steps
from ._steps import Retry
from ._subjects import MeshMessage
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
    "AgentVersion",
    "Answer",
    "ArtifactInfo",
    "Artifacts",
    "BlockingContext",
    "BlockingSteps",
    "Budget",
    "BudgetExceeded",
    "BulkResult",
    "CASEntry",
    "CatalogEntry",
    "ChunkSequenceError",
    "Condition",
    "Conflict",
    "ConnectionDenied",
    "ConnectionFailed",
    "Context",
    "Handler",
    "HandlerError",
    "InputFile",
    "InputRequired",
    "InvalidInput",
    "InvalidOutput",
    "InvocationMismatch",
    "KVEntry",
    "KVKeyExists",
    "KVStore",
    "MeshError",
    "MeshMessage",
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
    "RunFile",
    "RunInfo",
    "ScheduleInfo",
    "SignalTimeout",
    "Source",
    "Stall",
    "StepTimeout",
    "Steps",
    "SyncClient",
    "SyncRun",
    "TooLarge",
    "Usage",
]
