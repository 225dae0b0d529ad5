"""Runs the examples of docs/guides/changing.md."""

import re

from support import MeshCase
from typed_support import FILE, guide, shows, type_page

EXPECTED = [
    shows("meshnode runs show $run", "the signal address"),
    shows("meshnode worker renamed.py --check", "1 would stall", status=1),
    shows("meshnode worker patched.py --check", "none would stall"),
    shows("meshnode runs list --stalled", "charge#0"),
    shows("meshnode runs watch $run", "lamp goes to Oslo"),
    shows("meshnode workers", "order@2"),
    shows("meshnode workers pin order 1", "yes (pinned)"),
    shows("meshnode runs watch $fork", "lamp goes to Oslo"),
    shows("meshnode runs list --label batch=may --since 2h --search oslo", "completed"),
    shows("meshnode runs retry --agent order --status failed --dry-run", "0 runs would be retried"),
    shows("meshnode runs delete --label batch=may", "2 runs deleted"),
    shows("meshnode runs show $first", "the signal address"),
    shows("meshnode runs show $first", "canceled"),
    shows("meshnode runs show $first", "undo:charge#0"),
    shows("meshnode runs watch $counter", "7"),
]


class Changing(MeshCase):
    def test_the_examples_work_as_typed(self):
        page = guide("changing.md")
        self.assertEqual(len(FILE.findall(page)), page.count("```python"))
        logs = type_page(self, page, self.mesh.create("alpha"), self.mesh.folder, EXPECTED)
        self.assertEqual(re.findall("refunded .*", logs), ["refunded the receipt for chair"])
