"""Real toolchains and applications work in the sandbox, with its default limits."""

import os
import unittest

import toolchain_projects as projects
from deployment_support import require_sandbox
from sandbox_support import RUN_CODE, SandboxCase, shell


class Toolchains(SandboxCase):
    def check(self, project):
        require_sandbox(**{path: package for path, package in project.packages.items() if not os.path.exists(path)})
        self.assertRegex(self.result(shell(project.script), {**RUN_CODE, "timeout": "5m"}), project.expected)

    def test_python(self):
        self.check(projects.PYTHON)

    def test_node(self):
        self.check(projects.NODE)

    def test_go(self):
        self.check(projects.GO)

    def test_rust(self):
        self.check(projects.RUST)

    def test_java_with_maven(self):
        self.check(projects.JAVA)

    def test_c_with_address_sanitizer_and_gdb(self):
        self.check(projects.C)

    def test_chromium_takes_a_screenshot(self):
        self.check(projects.CHROMIUM)

    def test_libreoffice_recalculates_a_sheet(self):
        self.check(projects.LIBREOFFICE)

    def test_git_has_an_identity(self):
        self.check(projects.GIT)

    def test_cargo_finds_its_earlier_build_in_the_scratch_space(self):
        require_sandbox(**projects.RUST.packages)
        agent = self.coder({**RUN_CODE, "timeout": "5m", "config": {"scratch": ["target"]}})
        calls = projects.RUST.script, projects.RUST.command, f"cargo clean && {projects.RUST.command}"
        said = self.results(agent, *map(shell, calls))
        self.assertEqual(["Compiling" in text for text in said], [True, False, True], said)
        self.assertRegex(said[0], r"\[written: Cargo.lock, Cargo.toml, src/lib.rs\]$")
        for text in said:
            self.assertRegex(text, projects.RUST.expected)


if __name__ == "__main__":
    unittest.main()
