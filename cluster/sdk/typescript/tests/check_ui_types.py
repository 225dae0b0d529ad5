"""Checks chunks and messages against pydantic-ai's types of the AI SDK's protocol, which refuse unknown fields.

usage: check_ui_types.py FILE, whose JSON has `chunks` and `messages`
"""

import json
import sys
from pathlib import Path

from pydantic_ai.ui.vercel_ai.request_types import UIMessage
from pydantic_ai.ui.vercel_ai.response_types import BaseChunk, DataChunk

given = json.loads(Path(sys.argv[1]).read_text())
types = {each.model_fields["type"].default: each for each in BaseChunk.__subclasses__()}
for chunk in given["chunks"]:
    kind = DataChunk if chunk["type"].startswith("data-") else types[chunk["type"]]
    kind.model_validate(chunk, by_name=False, strict=True)
for message in given["messages"]:
    UIMessage.model_validate(message, by_name=False)
