"""Chooses the manifest of each handler, and keeps track of those that are in use."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from .._notices import log
from ._environment import export
from ._manifest import Manifest, read_manifests


class Manifests:
    def __init__(self, paths: Sequence[Path]) -> None:
        self._all = [manifest for path in paths for manifest in read_manifests(path)]
        self._prepared: list[Manifest] = []
        self._used: list[Manifest] = []

    @property
    def are_given(self) -> bool:
        return bool(self._all)

    def of_actor(self, *names: str) -> Manifest | None:
        named = (each for name in names for each in self._all if each.describes(name))
        return next(named, None) or next((each for each in self._all if each.name is None), None)

    def of_target(self, name: str | None, default: str) -> Manifest | None:
        """A single manifest belongs to the handler that the user named, whatever it says."""
        return self.of_actor(name or default, default) or (self._all[0] if len(self._all) == 1 else None)

    def prepare(self, actors: Mapping[str, Manifest | None]) -> None:
        """Sets the variables of these actors."""
        export({actor: manifest.variables() if manifest else {} for actor, manifest in actors.items()})
        self._prepared += filter(None, actors.values())

    def use(self, manifest: Manifest, agent: str) -> None:
        if manifest.name not in (None, agent):
            log.warning("%s: the actor's name has no effect, since the agent is '%s'", manifest.place, agent)
        if manifest in self._used:
            return
        self._used.append(manifest)
        manifest.warn_of_unused_fields()
        if manifest not in self._prepared and (variables := manifest.variables()):
            export({agent: variables})
            log.warning("%s: env is set only after the handler's module was imported", manifest.place)

    def warn_of_unused(self) -> None:
        for manifest in self._all:
            if manifest not in self._used:
                log.warning("%s: not used, since no handler of the targets has this manifest", manifest.place)
