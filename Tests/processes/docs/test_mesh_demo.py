"""`scripts/demo mesh` shows what the README's first table promises."""

import re
import subprocess
import unittest

from support import PATIENCE, ROOT


def demo(*arguments: str) -> subprocess.CompletedProcess[str]:
    """The demo chooses its own number of partitions, as it does for a user."""
    command = ["env", "--unset=MESHLOCAL_PARTITIONS", str(ROOT / "scripts/demo"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=4 * PATIENCE)


class MeshDemo(unittest.TestCase):
    def test_it_shows_each_part_with_the_commands_of_the_readme(self) -> None:
        result = demo("mesh")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

        parts = dict(re.findall(r"(?ms)^== \d\. (.*?)\n(.*?)(?=^== |\Z)", result.stdout))
        rows = dict(re.findall(r"(?m)^\| \[(.*?)\].*\| (`meshnode .*) \|$", (ROOT / "README.md").read_text()))
        self.assertEqual(len(parts), 5)
        self.assertEqual(list(parts), list(rows))
        for part, cell in rows.items():
            for command in re.findall(r"`(.*?)(?: [A-Z]+)?`", cell):
                self.assertIn(f"$ {command}", parts[part])

        self.assertRegex(parts["Migration"], r"has moved from (\w+) to (?!\1)\w+")
        self.assertIn('{"value":3}', parts["Migration"])
        self.assertIn("gamma:gpu.0: ready", parts["GPU capabilities"])
        self.assertIn("only declared", parts["GPU capabilities"])

    def test_a_further_argument_is_refused(self) -> None:
        result = demo("mesh", "--nodes=5")
        self.assertEqual(result.returncode, 2)
        self.assertIn("takes no further arguments", result.stderr)


if __name__ == "__main__":
    unittest.main()
