"""Reads metrics, and the expressions of our alerts and dashboards."""

import json
import os
import re
import shutil
import subprocess

from support import PATIENCE, ROOT

PROMETHEUS = ROOT / "cluster" / "prometheus"
DASHBOARD = ROOT / "cluster" / "dashboards" / "meshnode.json"
PROMTOOL = os.environ.get("MESHNODE_TEST_PROMTOOL") or shutil.which("promtool")


def promtool(test, *arguments, input=None):
    if not PROMTOOL or not os.path.exists(PROMTOOL):
        (test.fail if os.environ.get("CI") else test.skipTest)(
            "NOT TESTED HERE: there is no promtool (scripts/setup fetches it)"
        )
    return subprocess.run(
        [PROMTOOL, *map(str, arguments)], input=input, capture_output=True, text=True, timeout=PATIENCE
    )


def families(text):
    """Name to type, and the names of all samples."""
    types = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE))
    samples = set(re.findall(r"^([a-zA-Z_:][a-zA-Z0-9_:]*)[{ ]", text, re.MULTILINE))
    return types, samples


def named_in(expression):
    """The metrics of a PromQL expression: every name of ours that is not quoted."""
    bare = re.sub(r'"[^"]*"', '""', expression)
    return set(re.findall(r"\b((?:meshnode|process)_[a-z0-9_]+)\b", bare))


def expressions():
    """Where each stands, and the expression."""
    dashboard = json.loads(DASHBOARD.read_text())
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            yield f"dashboard, {panel['title']}", target["expr"]
    for rule in re.findall(r"^ +expr: (?:>-\n +)?(.*)$", (PROMETHEUS / "meshnode.rules.yml").read_text(), re.MULTILINE):
        yield "alerts", rule
