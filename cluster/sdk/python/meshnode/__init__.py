"""Durable agents and virtual actors on a meshnode mesh. Start with `Mesh`."""

import functools as _functools

from . import _counterparts
from ._actors._actor import Actor
from ._actors._caller import Caller
from ._actors._calls import ActorCall
from ._actors._context import ActorContext
from ._actors._methods import method
from ._actors._table import BlockingTable, Table
from ._actors._timers import TimerInfo
from ._client._actor_reads import ActorEvent
from ._client._artifacts import ArtifactInfo, Artifacts
from ._client._bases import Base, BaseInfo
from ._client._documents import Ingested
from ._client._entries import KVEntry
from ._client._kv import CASEntry, KVKeyExists, KVStore
from ._client._observe import LogEvent, Observe, ObserveConfig
from ._client._operations import AgentVersion, BulkResult
from ._client._retries import EarlierStep, ReplayedFailure, RetryPreview, UnsettledStep
from ._client._runs import ChildCounts, Question, Run, RunEvent, RunInfo, RunWarning, Stall
from ._client._schedules import ScheduleInfo
from ._client._sessions import BrowserToken, Rewind, SessionEntry, SessionInfo, SessionMessage
from ._client._subjects import DeathNotice, MeshMessage
from ._client._workspaces import Diff, FileChange, IgnoredChanges, Workspace, WorkspaceEntry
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
from ._former import keep_former_names as _keep_former_names
from ._mesh._mesh import AgentMesh, Mesh
from ._mesh._sources import KVCondition, KVSource, SubjectCondition, SubjectSource
from ._mesh._sync import SyncClient, SyncRun
from ._run._context import BlockingContext, Context
from ._run._methods import Answer, RunFile
from ._run._options import Retry, RetryAfter
from ._run._step_method import BlockingSteps, Steps
from ._values._contract import AgentContract, AgentSpec, CatalogEntry
from ._values._input_files import InputFile
from ._values._passages import Passage
from ._values._usage import Budget, Usage
from ._worker._actor import AfterIdle, AfterMessage, OneTime, RestartBudget
from ._worker._handler import Condition, Handler, Source
from ._worker._reports import report_usage

_keep_former_names()
# Assigned like this, it does not make type checkers accept every name.
globals()["__getattr__"] = _functools.partial(
    _counterparts.missing, __name__, _counterparts.ACTOR_NAMES | _counterparts.FLOW_NAMES
)

__version__ = "0.8.0"

__all__ = [
    "Actor",
    "ActorCall",
    "ActorContext",
    "ActorEvent",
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
    "Base",
    "BaseInfo",
    "BlockingContext",
    "BlockingSteps",
    "BlockingTable",
    "BrowserToken",
    "Budget",
    "BudgetExceeded",
    "BulkResult",
    "CASEntry",
    "Caller",
    "CatalogEntry",
    "ChildCounts",
    "ChunkSequenceError",
    "Condition",
    "Conflict",
    "ConnectionDenied",
    "ConnectionFailed",
    "Context",
    "DeathNotice",
    "Diff",
    "EarlierStep",
    "FileChange",
    "Handler",
    "HandlerError",
    "IgnoredChanges",
    "Ingested",
    "InputFile",
    "InputRequired",
    "InvalidInput",
    "InvalidOutput",
    "InvocationMismatch",
    "KVCondition",
    "KVEntry",
    "KVKeyExists",
    "KVSource",
    "KVStore",
    "LogEvent",
    "Mesh",
    "MeshError",
    "MeshMessage",
    "MeshTimeout",
    "NotAvailable",
    "NotFound",
    "Observe",
    "ObserveConfig",
    "OneTime",
    "OutcomeUnknown",
    "Passage",
    "Question",
    "QuestionExpired",
    "ReplayedFailure",
    "RestartBudget",
    "Retry",
    "RetryAfter",
    "RetryPreview",
    "Rewind",
    "Run",
    "RunCanceled",
    "RunEvent",
    "RunFile",
    "RunInfo",
    "RunWarning",
    "ScheduleInfo",
    "SessionEntry",
    "SessionInfo",
    "SessionMessage",
    "SignalTimeout",
    "Source",
    "Stall",
    "StepTimeout",
    "Steps",
    "SubjectCondition",
    "SubjectSource",
    "SyncClient",
    "SyncRun",
    "Table",
    "TimerInfo",
    "TooLarge",
    "UnsettledStep",
    "Usage",
    "Workspace",
    "WorkspaceEntry",
    "method",
    "report_usage",
]
