"""The cache of compiled Swift modules gives a clone the output of another only if every input is the same."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[3] / "scripts/lib"


class Clone:
    """Has a module `App` of two files, which imports a Swift module and a C header from outside the clone."""

    def __init__(self, folder, name):
        self.root, self.folder = folder / name, folder
        self.build = self.root / ".build"
        self.frontend = self.build / "ci-toolchain/bin/swift-frontend"
        self.frontend.parent.mkdir(parents=True)
        shutil.copy(SCRIPTS / "ci-frontend", self.frontend)
        (self.build / "ci-toolchain/lib").symlink_to(Path(shutil.which("swiftc")).resolve().parents[1] / "lib")
        (self.root / "scripts").mkdir()
        (self.root / "scripts/lib").symlink_to(SCRIPTS)
        self.write("base.swift", "@inlinable public var base: Int { 1 }")
        self.write("a.swift", "import Base\nimport CLimit\npublic func a() -> Int { base + Int(LIMIT) }")
        self.write("b.swift", "public func b() {}")

    def write(self, name, text):
        (self.root / name).write_text(text)

    def swiftc(self, module, *arguments):
        command = ["swiftc", "-module-name", module, "-parse-as-library", "-c", "-O", "-wmo", "-num-threads", "2"]
        command += ["-emit-dependencies", "-emit-module", "-no-emit-module-separately-wmo", "-I", self.build]
        command += ["-working-directory", self.build, "-driver-use-frontend-path", self.frontend, *arguments]
        environment = {**os.environ, "MESHNODE_MODULE_CACHE": str(self.folder / "cache")}
        return subprocess.run(command, cwd=self.build, env=environment, capture_output=True, text=True, timeout=120)

    def compile(self, *options):
        """Returns whether the compiler has run for `App`, since only the compiler prints its remarks."""
        for module, arguments in [
            ("Base", [self.root / "base.swift"]),
            ("App", [self.root / "a.swift", self.root / "b.swift", "-Isystem", self.folder / "include", *options]),
        ]:
            result = self.swiftc(module, "-Rmodule-loading", *arguments)
            if result.returncode != 0:
                raise ValueError(result.stderr)
        return "remark: " in result.stderr

    def output(self):
        return [(self.build / name).read_bytes() for name in ("a.o", "b.o", "App.swiftmodule")]


class ModuleCache(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.header = self.folder / "include/limit.h"
        self.header.parent.mkdir()
        self.header.write_text("#define LIMIT 10\n")
        self.header.with_name("module.modulemap").write_text('module CLimit [system] { header "limit.h" }')
        self.first, self.second = Clone(self.folder, "first"), Clone(self.folder, "second")
        self.assertTrue(self.first.compile())

    def test_another_clone_gets_the_same_output_without_the_compiler(self):
        self.assertFalse(self.second.compile())
        self.assertEqual(self.second.output(), self.first.output())
        # The driver passes the files of a large module in lists.
        self.first.compile("-driver-filelist-threshold=0")
        (self.second.build / "a.o").unlink()
        self.assertFalse(self.second.compile("-driver-filelist-threshold=0"))
        self.assertEqual(self.second.output(), self.first.output())

    def test_each_kind_of_change_compiles_the_module_again(self):
        changes = {
            "an imported module": lambda: self.second.write("base.swift", "@inlinable public var base: Int { 2 }"),
            "a system header": lambda: self.header.write_text("#define LIMIT 200\n"),
            "a source": lambda: self.second.write("b.swift", "public func c() {}"),
        }
        previous = self.first.output()
        for name, change in changes.items():
            change()
            self.assertTrue(self.second.compile(), name)
            self.assertNotEqual(self.second.output(), previous, name)
            previous = self.second.output()
        self.assertTrue(self.second.compile("-DOTHER"))

    def test_a_module_that_knows_its_path_is_not_shared(self):
        for clone in self.first, self.second:
            clone.write("b.swift", "public func b() -> String { #filePath }")
            clone.compile()
            self.assertIn(bytes(clone.root), clone.output()[1])

    def test_neither_an_error_nor_a_damaged_entry_is_reused(self):
        (entry,) = (self.folder / "cache/App").iterdir()
        entry.write_bytes(entry.read_bytes()[:-100])
        self.assertTrue(self.second.compile())
        self.second.write("b.swift", "public func b() { missing() }")
        for _ in range(2):
            self.assertRaisesRegex(ValueError, "cannot find 'missing'", self.second.compile)
