"""Reads names, variables and retry policies from `AsyncActor` manifests."""

from __future__ import annotations

import importlib
from pathlib import Path
from typing import Any

from pydantic import AliasChoices, AliasPath, BaseModel, Field, PrivateAttr, ValidationError

from .._notices import log
from .._values import _json
from .._worker._loading import UsageError
from ._compiler import actor_name
from ._environment import variables_of
from ._resiliency import Resiliency
from ._unsupported import unused_fields


class Manifest(BaseModel):
    """An `AsyncActor`, or without a name a `resiliency` block for every actor."""

    name: str | None = Field(
        default=None, validation_alias=AliasChoices(AliasPath("spec", "actor"), AliasPath("metadata", "name"))
    )
    handler: str = Field(default="", validation_alias=AliasPath("spec", "handler"))
    resiliency: Resiliency = Field(
        default_factory=Resiliency, validation_alias=AliasChoices(AliasPath("spec", "resiliency"), "resiliency")
    )
    _path: Path = PrivateAttr(default_factory=Path)
    _document: dict[str, Any] = PrivateAttr(default_factory=dict)

    @classmethod
    def parse(cls, path: Path, document: dict[str, Any]) -> Manifest:
        manifest = cls.model_validate(document)
        manifest._path, manifest._document = path, document
        return manifest

    @property
    def place(self) -> str:
        return f"{self._path} ({self.name or 'resiliency'})"

    def variables(self) -> dict[str, str]:
        """Those of `spec.env`, and of the pod template in which earlier versions of Asya had them."""
        lists = []
        match self._document:
            case {"spec": {"workload": {"template": {"spec": {"containers": list(containers)}}}}}:
                own = [each for each in containers if isinstance(each, dict) and each.get("name") == "asya-runtime"]
                lists += [each.get("env") for each in own]
        match self._document:
            case {"spec": {"env": env}}:
                lists.append(env)
        if any(not isinstance(each, list | None) for each in lists):
            log.warning("%s: env has no effect, since it is not a list of `name` and `value`", self.place)
        return variables_of(self.place, [entry for each in lists if isinstance(each, list) for entry in each])

    def warn_of_unused_fields(self) -> None:
        if fields := list(unused_fields(self._document)):
            log.warning("%s: these fields have no effect:\n  %s", self.place, "\n  ".join(fields))

    def describes(self, actor: str) -> bool:
        return actor in (self.name, (self.name or "").replace("-", "_"), actor_name(self.handler))


def read_manifests(path: Path) -> list[Manifest]:
    try:
        yaml = importlib.import_module("yaml")
    except ModuleNotFoundError:
        raise UsageError("reading a manifest needs PyYAML; pip install pyyaml") from None
    try:
        manifests = []
        with path.open("rb") as file:  # Given bytes, a syntax error would quote its line, which may hold a secret.
            documents = list(yaml.safe_load_all(file))
        for number, document in enumerate(documents, 1):
            kind = document.get("kind") if isinstance(document, dict) else None
            if kind == "AsyncActor" or (isinstance(document, dict) and "resiliency" in document):
                manifests.append(Manifest.parse(path, document))
            elif document is not None:
                log.warning("%s: document %d (kind %s) has no effect, since it is no AsyncActor", path, number, kind)
    except ValidationError as error:
        raise UsageError(f"{path}: {_json._summary(error)}") from None
    except (OSError, yaml.YAMLError) as error:
        raise UsageError(f"cannot read {path}: {error}") from None
    if not manifests:
        raise UsageError(f"{path} has neither an AsyncActor nor a `resiliency` block")
    return manifests
