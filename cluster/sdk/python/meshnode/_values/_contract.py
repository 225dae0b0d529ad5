"""What an agent says about itself, and its projections to the tool formats of model providers."""

from __future__ import annotations

import copy
import json
import re
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from .._errors import InvocationMismatch
from .._notices import warn_once
from ._coercions import DECLARED

_YEAR_SECONDS = 365 * 86_400
_NOT_RECORDED = "the mesh does not record a contract's registered_at, so it is None"


class AgentSpec(BaseModel):
    """The part of a contract that a signature does not give.

    @mesh.agent(AgentSpec(name="nlp.summarizer", description="Shortens a text.", tags=["text"]))
    """

    model_config = ConfigDict(extra="forbid")

    name: str
    description: str = ""
    tags: list[str] = Field(default_factory=list)
    version: str | None = "0.1.0"
    """Runs stay with the version that started them. Unless one is given, they use a digest of the agent's source."""
    on_new_version: Literal["replay", "wait"] = "replay"
    """What an open run does while no worker has its version: replay on other code, or wait."""
    namespace: str | None = None
    labels: dict[str, str] = Field(default_factory=dict)
    timeout: float | None = Field(default=None, gt=0)
    """Seconds that a run may take, without the time that it waits in a queue or for a person."""
    max_concurrency: int | None = Field(default=None, gt=0)
    """Runs at once in the whole mesh."""
    concurrency_key: str | None = None
    """`user`, `session`, `owner` or `label.NAME`: each value has its own `max_concurrency`."""
    rate: str | None = None
    """How many runs may begin in a period in the whole mesh, such as `100/m` or `5/10s`. Further runs wait."""
    hold_slot: bool = False
    """Whether a run counts against `max_concurrency` also while it waits for a person or sleeps."""
    run_retention: float | None = Field(default=None, ge=1, le=_YEAR_SECONDS)
    """Seconds that a run is kept after its end, up to 365 days. The default is the node's setting."""
    session_retention: float | None = Field(default=None, ge=1, le=_YEAR_SECONDS)
    """Seconds that a session is kept after its last run, up to 365 days. The default is the node's setting."""
    undo_on_failure: bool = False
    """Whether `undo` functions also execute when a run fails, and include those of its completed children."""
    schedule: str | None = None
    """A cron expression. The mesh keeps a schedule of the agent's name, which starts it without input."""
    timezone: str | None = None
    """The IANA time zone of `schedule`. The default is UTC."""
    channels: list[dict[str, Any]] | None = None
    """Webhooks that start it, such as `[{"type": "webhook", "config": {"secret": "${HOOK_SECRET}"}}]`."""
    mcp: bool = True
    """Whether the MCP server offers the agent as a tool."""
    record_steps: bool = True
    """Whether its steps show their input and output."""
    record_arguments: bool = False
    """Whether `ctx.step` records its arguments. Under `meshnode dev` it always does."""

    @model_validator(mode="after")
    def _check_options(self) -> AgentSpec:
        if self.record_arguments and not self.record_steps:
            raise ValueError("record_arguments needs record_steps; leave one of them out")
        if self.rate is not None and not re.fullmatch(r"[1-9][0-9]*/([1-9][0-9]*)?[smhd]", self.rate):
            raise ValueError("rate is a number of runs per s, m, h or d, such as '100/m' or '5/10s'")
        if self.concurrency_key is not None:
            if not re.fullmatch(r"user|session|owner|label\.[A-Za-z0-9_./-]{1,63}", self.concurrency_key):
                raise ValueError("concurrency_key is 'user', 'session', 'owner' or 'label.NAME'")
            if self.max_concurrency is None:
                raise ValueError("concurrency_key needs max_concurrency, the limit for each key")
        return self

    @field_validator("name")
    @classmethod
    def _check_name(cls, name: str) -> str:
        if not re.fullmatch(r"[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*", name):
            raise ValueError("a name consists of letters, digits, '_' and '-', with single dots between its parts")
        return name


class CatalogEntry(BaseModel):
    """A contract without its schemas, small enough to show a model all of them."""

    name: str
    description: str = ""
    version: str = "0.1.0"
    tags: list[str] = Field(default_factory=list)
    invocable: bool = True
    streaming: bool = False
    kind: str = "Function"
    """`Function` for a worker's handler, `Agent` for a YAML definition."""
    workers: int = 0
    """How many workers were attached when this was read. A call of a `Function` without any waits for one."""


class AgentContract(CatalogEntry):
    """An agent as the mesh knows it.

    tools = [contract.to_openai_tool() for contract in await mesh.discover(invocable=True)]
    """

    namespace: str | None = None
    labels: dict[str, str] = Field(default_factory=dict)
    input_schema: dict[str, Any] | None = None
    output_schema: dict[str, Any] | None = None
    chunk_schema: dict[str, Any] | None = None
    mcp: bool = True

    @field_validator("input_schema")
    @classmethod
    def _as_declared(cls, schema: dict[str, Any] | None) -> Any:
        return schema and schema.get(DECLARED, schema)

    @model_validator(mode="before")
    @classmethod
    def _warn_of_derived_fields(cls, fields: Any) -> Any:
        for name in ("subject", "capabilities", "skills", "registered_at"):
            if isinstance(fields, dict) and name in fields and name not in cls.model_fields:
                warn_once(f"the argument {name}= of AgentContract has no effect")
        return fields

    @property
    def registered_at(self) -> None:
        """None, with a warning, since the mesh does not record it."""
        warn_once(_NOT_RECORDED)

    @property
    def subject(self) -> str:
        return f"mesh.agent.{self.name}"

    @property
    def capabilities(self) -> dict[str, bool]:
        return {"streaming": self.streaming, "invocable": self.invocable}

    @property
    def skills(self) -> list[dict[str, Any]]:
        skill = {"id": self.name, "name": self.name, "description": self.description, "tags": self.tags}
        schemas = {"inputSchema": self.input_schema, "outputSchema": self.output_schema}
        return [{**skill, **{name: schema for name, schema in schemas.items() if schema is not None}}]

    def to_catalog_entry(self) -> CatalogEntry:
        return CatalogEntry(**{name: getattr(self, name) for name in CatalogEntry.model_fields})

    def to_agent_card(self, url: str | None = None) -> dict[str, Any]:
        card = {name: getattr(self, name) for name in ("name", "description", "version", "capabilities", "skills")}
        return card if url is None else {**card, "url": url}

    def to_registry_json(self) -> str:
        """OpenAgentMesh's form of a contract, without `registered_at`, which the mesh does not record."""
        warn_once(_NOT_RECORDED)
        own = {name: getattr(self, name) for name in ("subject", "tags", "chunk_schema", "mcp")}
        own = {name: value for name, value in own.items() if value is not None}
        return json.dumps({**self.to_agent_card(), "x-agentmesh": own})

    def to_tool_schema(self) -> dict[str, Any]:
        """Providers take only objects, so any other input is wrapped as `{"input": ...}`; see `tool_input`."""
        if not self.invocable:
            raise ValueError(f"the agent '{self.name}' cannot be called, so it cannot be a tool")
        name = self.name.replace(".", "_")
        if len(name) > 64:
            raise ValueError(f"the name '{name}' is too long for a tool; the limit is 64 characters")
        returned = ", ".join((self.output_schema or {}).get("properties", ()))
        description = f"{self.description}\nReturns: {returned}." if returned else self.description
        schema = copy.deepcopy(self.input_schema) if self.input_schema is not None else None
        if schema is None:
            schema = {"type": "object", "properties": {}}
        elif self._wraps_input:
            definitions = {"$defs": schema.pop("$defs")} if "$defs" in schema else {}
            schema = {"type": "object", "properties": {"input": schema}, "required": ["input"], **definitions}
        return {"name": name, "description": description, "input_schema": schema}

    def to_anthropic_tool(self) -> dict[str, Any]:
        return self.to_tool_schema()

    def to_openai_tool(self, *, api: Literal["chat", "responses"] = "chat", strict: bool = False) -> dict[str, Any]:
        if api not in ("chat", "responses"):
            raise ValueError(f"api is 'chat' or 'responses', not {api!r}")
        tool = self.to_tool_schema()
        schema = tool.pop("input_schema")
        tool.update({"parameters": _strict(schema), "strict": True} if strict else {"parameters": schema})
        return {"type": "function", "function": tool} if api == "chat" else {"type": "function", **tool}

    def tool_input(self, arguments: dict[str, Any]) -> Any:
        """The agent's input for the arguments of a model's tool call."""
        return arguments.get("input") if self._wraps_input else arguments

    @property
    def _wraps_input(self) -> bool:
        return self.input_schema is not None and self.input_schema.get("type") != "object"

    def check_verb(self, verb: Literal["call", "stream", "send", "subscribe"]) -> None:
        """Raises `InvocationMismatch` if the agent's shape does not support the verb."""
        if not self.invocable and not self.streaming:
            problem = "is a background task and cannot be called"
        elif not self.invocable:
            problem = "" if verb == "subscribe" else "is a publisher and cannot be called; subscribe to its events"
        elif verb == "subscribe":
            problem = f"does not publish events; use {'stream' if self.streaming else 'call'}()"
        elif self.kind != "Function" or verb == "send" or self.streaming == (verb == "stream"):
            problem = ""
        elif self.streaming:
            problem = "is streaming-only; use stream()"
        else:  # With a chunk schema, its steps may stream.
            problem = _CANNOT_STREAM if self.chunk_schema is None else ""
        if problem:
            raise InvocationMismatch(f"Agent '{self.name}' {problem}", agent=self.name)


_CANNOT_STREAM = "does not support streaming; use call(), or give its function a parameter `ctx: Context`"
_NOT_STRICT = re.compile(r"format|pattern|default|title|(exclusiveM|m)(in|ax).*")


def _strict(schema: Any) -> Any:
    """OpenAI's strict subset: closed objects whose properties are all required, and no constraints on values."""
    if not isinstance(schema, dict):
        return schema
    result = {word: value for word, value in schema.items() if not _NOT_STRICT.fullmatch(word)}
    for word in result.keys() & {"properties", "$defs"}:
        result[word] = {name: _strict(each) for name, each in result[word].items()}
    for word in result.keys() & {"anyOf", "oneOf", "allOf", "prefixItems"}:
        result[word] = [_strict(each) for each in result[word]]
    if "items" in result:
        result["items"] = _strict(result["items"])
    if result.get("type") == "object":
        properties = result.setdefault("properties", {})
        for name in properties.keys() - set(result.get("required", ())):
            properties[name] = _nullable(properties[name])
        result.update(required=list(properties), additionalProperties=False)
    return result


def _nullable(schema: dict[str, Any]) -> dict[str, Any]:
    null = {"type": "null"}
    if schema == null or null in schema.get("anyOf", ()):
        return schema
    if isinstance(schema.get("type"), str) and not schema.keys() & {"enum", "const"}:
        return {**schema, "type": [schema["type"], "null"]}
    return {"anyOf": [schema, null]}
