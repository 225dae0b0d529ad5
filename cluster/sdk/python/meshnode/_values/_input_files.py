"""Images and documents for a run's input."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .._errors import TooLarge

_BYTES_MAX = 20 << 20


@dataclass(frozen=True)
class InputFile:
    """A file that is not on disk. Without `media_type`, the node goes by the content and the name.

    await mesh.call("support", "What is broken?", files=["manual.pdf", InputFile("photo.jpg", upload)])
    """

    name: str
    data: bytes = field(repr=False)
    media_type: str | None = None


Files = Sequence[InputFile | str | os.PathLike[str]]


def with_files(body: bytes, files: Files) -> bytes:
    """Adds the files to the JSON object of a request. They do not count against the limit of its input."""
    if isinstance(files, str | bytes | os.PathLike | InputFile):
        raise TypeError("files is a list, such as files=['photo.jpg']")
    fields, room = [], _BYTES_MAX
    for given in files:
        file = given if isinstance(given, InputFile) else _read(given, room + 1)
        if (room := room - len(file.data)) < 0:
            raise TooLarge(f"the files of a run have at most {_BYTES_MAX >> 20} MiB in all")
        fields.append({"name": file.name, "media_type": file.media_type, "data": base64.b64encode(file.data).decode()})
    return body[:-1] + b',"files":' + json.dumps(fields).encode() + b"}"


def _read(path: str | os.PathLike[str], bytes_max: int) -> InputFile:
    if not isinstance(path, str | os.PathLike):
        raise TypeError(f"a file is a path or an InputFile(name, data), not {type(path).__name__}")
    with Path(path).open("rb") as file:
        return InputFile(Path(path).name, file.read(bytes_max))
