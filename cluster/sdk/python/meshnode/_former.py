"""Keeps the module names under which journals, checkpoints and pickles refer to classes."""

import importlib
import sys

_MOVED = {
    "_actor": "_worker._actor",
    "_artifacts": "_client._artifacts",
    "_attributes": "_values._attributes",
    "_context": "_run._methods",
    "_contract": "_values._contract",
    "_entries": "_client._entries",
    "_input_files": "_values._input_files",
    "_kv": "_client._kv",
    "_operations": "_client._operations",
    "_runs": "_client._runs",
    "_schedules": "_client._schedules",
    "_steps": "_run._options",
    "_subjects": "_client._subjects",
    "_usage": "_values._usage",
}


def keep_former_names() -> None:
    for former, current in _MOVED.items():
        module = sys.modules[f"meshnode.{former}"] = importlib.import_module(f"meshnode.{current}")
        # An exception is recorded and reported by its full name, which callers may compare.
        for member in vars(module).values():
            if isinstance(member, type) and issubclass(member, Exception) and member.__module__ == module.__name__:
                member.__module__ = f"meshnode.{former}"
