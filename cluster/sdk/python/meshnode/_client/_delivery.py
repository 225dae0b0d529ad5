"""What the requests for runs and the messages to actors say about their delivery."""

from __future__ import annotations

from typing import Literal

from .. import _tracing
from .._derived_keys import has_other_body
from .._errors import Conflict

Delivery = Literal["durable", "ephemeral"]


def check_delivery(delivery: Delivery, idempotency_key: str | None) -> None:
    if idempotency_key is not None and not isinstance(idempotency_key, str):
        raise TypeError(f"idempotency_key is a str, not {type(idempotency_key).__name__}")
    if delivery != "durable" and (delivery != "ephemeral" or idempotency_key is not None):
        raise ValueError("delivery is 'durable', or 'ephemeral' without an idempotency key")


def delivery_headers(delivery: Delivery, idempotency_key: str | None) -> dict[str, str]:
    headers = _tracing.headers()
    if delivery != "durable":
        headers["Meshnode-Delivery"] = "ephemeral"
    elif idempotency_key:
        headers["Idempotency-Key"] = idempotency_key
    return headers


def is_key_taken(error: Conflict) -> bool:
    return not error._is_refusal and has_other_body(error)
