"""Runs the examples of docs/guides/changing.md."""

import re

from support import MeshCase
from typed_support import FILE, guide, type_page


class Changing(MeshCase):
    def test_the_examples_work_as_typed(self):
        page = guide("changing.md")
        self.assertEqual(len(FILE.findall(page)), page.count("```python"))
        logs = type_page(self, page, self.mesh.create("alpha"), self.mesh.folder)
        self.assertEqual(re.findall("refunded .*", logs), ["refunded the receipt for chair"])
