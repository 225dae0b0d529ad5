"""`meshnode new project --template`. test_templates.py runs the projects themselves."""

import subprocess
import unittest

from support import PATIENCE, MeshCase
from template_support import NAMES, copy_template


def contents(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


class NewTemplates(MeshCase):
    def setUp(self):
        super().setUp()
        self.directory = self.mesh.folder / "work"
        self.directory.mkdir()

    def new(self, *arguments):
        command = [self.mesh.binary, "new", *arguments]
        return subprocess.run(command, cwd=self.directory, capture_output=True, text=True, timeout=PATIENCE)

    def test_each_project_has_the_files_of_its_template(self):
        for name in NAMES:
            with self.subTest(name):
                result = self.succeed(self.new("project", f"my-{name}", "--template", name))
                self.assertIn(f"my-{name}/README.md", result.stdout.partition("next:")[2])
                project = self.directory / f"my-{name}"
                written, expected = contents(project), contents(copy_template(name, self.mesh.folder / name))
                self.assertIn(b".env", written.pop(".gitignore").split())
                self.assertEqual(sorted(written), sorted(expected), "run scripts/embed, and build")
                self.assertEqual([path for path in expected if written[path] != expected[path]], [])
                self.assertEqual((project / ".env").stat().st_mode & 0o777, 0o600)

    def test_an_existing_file_is_never_replaced(self):
        (self.directory / ".env").write_text("A=1\n")
        (taken := self.directory / "tests/test_notes.py").parent.mkdir()
        taken.write_text("mine")
        self.refuse(self.new("project", "--template", "chat"), 1, "tests/test_notes.py exists")
        self.assertEqual(contents(self.directory), {".env": b"A=1\n", "tests/test_notes.py": b"mine"})

        taken.unlink()
        result = self.succeed(self.new("project", "--template", "chat"))
        self.assertEqual((self.directory / ".env").read_text(), "A=1\n")
        self.assertIn("add to .env: MESHNODE_CORS_ORIGIN=", result.stdout)

    def test_a_wrong_use_is_refused(self):
        self.refuse(self.new("project", "p", "--template", "common"), 2, *NAMES)
        self.refuse(self.new("agent", "a", "--template", "chat"), 2, "--template is only for a project")
        self.refuse(self.new("project", "p", "--template", "chat", "--typescript"), 2, "--typescript")
        self.assertEqual(list(self.directory.iterdir()), [])


if __name__ == "__main__":
    unittest.main()
