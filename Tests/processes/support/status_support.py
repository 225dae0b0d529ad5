"""The schema of a node's status."""

import json

from support import ROOT


def status_schema():
    """Readers of status must ignore what they do not know; we must not send what the schema does not tell."""
    schema = json.loads((ROOT / "docs" / "reference" / "status.schema.json").read_text())
    return close(schema)


def close(schema):
    if isinstance(schema, dict):
        if "properties" in schema:
            schema = {"additionalProperties": False, **schema}
        return {key: close(value) for key, value in schema.items()}
    return schema
