"""Warnings about settings that have no effect here."""

from __future__ import annotations

import functools
import logging

log = logging.getLogger("meshnode")


@functools.lru_cache(maxsize=1024)
def warn_once(message: str) -> None:
    """For a cause that can recur with each message."""
    log.warning("%s", message)
