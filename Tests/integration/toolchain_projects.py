"""A tiny project for each toolchain: its files, the command that builds and tests it, and what that must print."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Project:
    packages: dict[str, str]
    """The Debian package for each path that it needs."""
    files: dict[str, str]
    command: str
    expected: str

    @property
    def script(self) -> str:
        writes = (
            f"mkdir -p $(dirname {path}); cat >{path} <<'END'\n{text}\nEND\n" for path, text in self.files.items()
        )
        return "".join(writes) + self.command


PYTHON = Project(
    {},
    {
        "test_pool.py": """import multiprocessing, pty, unittest
class Pool(unittest.TestCase):
    def test_processes(self):
        with multiprocessing.Pool(2) as pool:
            self.assertEqual(pool.map(abs, [-1, -2]), [1, 2])
    def test_terminal(self):
        self.assertEqual(pty.spawn(["test", "-t", "1"]), 0)"""
    },
    "python3 -m unittest",
    r"(?s)Ran 2 tests.*OK",
)

NODE = Project(
    {"/usr/bin/node": "nodejs"},
    {
        "sum.test.mjs": """import assert from "node:assert";
import test from "node:test";
test("memory", () => assert.equal(new WebAssembly.Memory({ initial: 1 }).buffer.byteLength, 65536));"""
    },
    "node --test",
    r"pass 1\n",
)

GO = Project(
    {"/usr/bin/go": "golang-go"},
    {
        "go.mod": "module sum\ngo 1.19",
        "sum.go": "package sum\nfunc Sum(a, b int) int { return a + b }",
        "sum_test.go": 'package sum\nimport "testing"\nfunc TestSum(t *testing.T) { if Sum(1, 2) != 3 { t.Fail() } }',
    },
    "go test -v",
    r"--- PASS: TestSum",
)

RUST = Project(
    {"/usr/bin/cargo": "cargo"},
    {
        "Cargo.toml": '[package]\nname = "sum"\nversion = "0.1.0"',
        "src/lib.rs": "#[test]\nfn adds() { assert_eq!(1 + 2, 3) }",
    },
    "cargo test --offline --lib",
    r"test result: ok\. 1 passed",
)

PLUGINS = "/usr/share/maven-repo/org/apache/maven/plugins"
JAVA = Project(
    {
        "/usr/bin/mvn": "maven",
        "/usr/bin/javac": "default-jdk-headless",
        f"{PLUGINS}/maven-compiler-plugin": "libmaven-compiler-plugin-java",
        f"{PLUGINS}/maven-surefire-plugin": "libsurefire-java",
        "/usr/share/maven-repo/junit": "junit4",
    },
    {
        "pom.xml": """<project><modelVersion>4.0.0</modelVersion>
<groupId>example</groupId><artifactId>sum</artifactId><version>1</version>
<properties><maven.compiler.source>11</maven.compiler.source><maven.compiler.target>11</maven.compiler.target></properties>
<dependencies><dependency><groupId>junit</groupId><artifactId>junit</artifactId><version>4.x</version></dependency></dependencies>
</project>""",
        "src/test/java/SumTest.java": """public class SumTest {
    @org.junit.Test public void adds() { org.junit.Assert.assertEquals(3, 1 + 2); }
    static byte[] garbage;
    @org.junit.Test public void collects() { for (int i = 0; i < 2000000; i++) garbage = new byte[1000]; }
}""",
    },
    f"""plugin() {{ echo org.apache.maven.plugins:maven-$1-plugin:$(ls {PLUGINS}/maven-$1-plugin | head -1):$2; }}
goals="$(plugin compiler testCompile) $(plugin surefire test)"
mvn --offline --batch-mode -Dmaven.repo.local=/usr/share/maven-repo $goals""",
    r"(?s)Tests run: 2, Failures: 0, Errors: 0.*BUILD SUCCESS",
)

C = Project(
    {"/usr/bin/gcc": "gcc", "/usr/bin/gdb": "gdb"},
    {
        "overflow.c": """#include <stdlib.h>
int last(int *numbers, int count) { return numbers[count]; }
int main(void) { return last(calloc(4, sizeof(int)), 4); }""",
        "leak.c": "#include <stdlib.h>\nint main(void) { for (int i = 0; i < 9; i++) malloc(7); }",
    },
    """gcc -g -fsanitize=address overflow.c -o checked && ./checked 2>&1 | grep SUMMARY
gcc -w -fsanitize=address leak.c -o leak && ./leak 2>&1 | grep SUMMARY
gcc -g overflow.c -o plain && gdb -batch -ex 'break last' -ex run -ex 'print count' ./plain""",
    r"(?s)heap-buffer-overflow \S*overflow.c:2 in last.*leaked in.*Breakpoint 1, last.*\$1 = 4",
)

CHROMIUM = Project(
    {"/usr/bin/chromium": "chromium"},
    {"page.html": "<h1>Hello</h1>"},
    """chromium --headless --screenshot=page.png --window-size=320,200 file:///state/page.html 2>/dev/null
python3 -c 'import struct; print(struct.unpack(">x3s12xII", open("page.png", "rb").read(24)))'""",
    r"\(b'PNG', 320, 200\)",
)

LIBREOFFICE = Project(
    {"/usr/lib/libreoffice/program/libsclo.so": "libreoffice-calc-nogui"},
    {"sheet.csv": "6,7,=A1*B1"},
    "soffice --headless --convert-to xlsx sheet.csv && soffice --headless --convert-to csv --outdir out sheet.xlsx"
    " && cat out/sheet.csv",
    r"6,7,42",
)

GIT = Project(
    {"/usr/bin/git": "git"},
    {"README": "Hello"},
    "git init -q -b main && git add . && git commit -qm First && git log --format='%an <%ae>: %s'",
    r"^Agent <agent@sandbox.invalid>: First",
)
