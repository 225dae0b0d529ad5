"""Runs `python -m meshnode`, or says that this Python lacks the SDK. The command line embeds this file."""

import importlib.util
import runpy
import sys

found = importlib.util.find_spec("meshnode")
if not found or not found.origin:
    sys.exit(
        f"error: {sys.executable} lacks the meshnode SDK; "
        "pip install meshnode's wheel, or cluster/sdk/python of its source"
    )
runpy.run_module("meshnode", run_name="__main__", alter_sys=True)
