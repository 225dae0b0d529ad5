"""Reads names and retry policies from `AsyncActor` manifests."""

from __future__ import annotations

import importlib
from pathlib import Path

from pydantic import AliasChoices, AliasPath, BaseModel, Field, ValidationError

from .._values import _json
from .._worker._loading import UsageError
from ._compiler import actor_name
from ._resiliency import Resiliency


class Manifest(BaseModel):
    """An `AsyncActor`, or without a name a `resiliency` block for every actor."""

    name: str | None = Field(
        default=None, validation_alias=AliasChoices(AliasPath("spec", "actor"), AliasPath("metadata", "name"))
    )
    handler: str = Field(default="", validation_alias=AliasPath("spec", "handler"))
    resiliency: Resiliency = Field(
        default_factory=Resiliency, validation_alias=AliasChoices(AliasPath("spec", "resiliency"), "resiliency")
    )

    def describes(self, actor: str) -> bool:
        return actor in (self.name, (self.name or "").replace("-", "_"), actor_name(self.handler))


def read_manifests(path: Path) -> list[Manifest]:
    try:
        yaml = importlib.import_module("yaml")
    except ModuleNotFoundError:
        raise UsageError("reading a manifest needs PyYAML; pip install pyyaml") from None
    try:
        documents = [each for each in yaml.safe_load_all(path.read_bytes()) if isinstance(each, dict)]
        manifests = [
            Manifest.model_validate(each)
            for each in documents
            if each.get("kind") == "AsyncActor" or "resiliency" in each
        ]
    except ValidationError as error:
        raise UsageError(f"{path}: {_json._summary(error)}") from None
    except (OSError, yaml.YAMLError) as error:
        raise UsageError(f"cannot read {path}: {error}") from None
    if not manifests:
        raise UsageError(f"{path} has neither an AsyncActor nor a `resiliency` block")
    return manifests
