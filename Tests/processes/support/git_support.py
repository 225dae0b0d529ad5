"""The real git, and seeded repositories and edits to compare the node with it."""

import os
import shutil
import subprocess
import unittest

needs_git = unittest.skipUnless(shutil.which("git"), "NOT TESTED HERE: git is missing")

NAMES = [
    "a",
    "b",
    "ab",
    "a.o",
    "b.o",
    "A",
    "build",
    "7",
    "é",
    "a b",
    "a ",
    "#a",
    "!a",
    "[a]",
    "*",
    "a\\",
    "-",
    "]",
    "a.b",
]
PARTS = [
    "*",
    "*",
    "**",
    "**",
    "***",
    "*.o",
    "a*",
    "*b*",
    "?",
    "??",
    "a?o",
    "[ab]",
    "[!a]",
    "[^a-b]*",
    "[a-c].o",
    "[]a]",
]
PARTS += ["[b-a]", "[a-]", "[\\]-b]", "[[:upper:][:digit:]]", "[[:punct:]]*", "[[:odd:]]", "[[:a]", "[a", "[a/b]", ""]
PARTS += ["\\#a", "\\!a", "\\[a]", "\\*", "a\\ ", "a\\\\", "*a**", "**b"]
LINES = ["a\n", "b\n", "c\n", "\n", "é\n", "dos\r\n", "\ufeff\n", "Binary files a and b differ\n", "GIT binary patch\n"]


def git(top, *arguments, stdin=b""):
    """Runs git without the settings of this machine."""
    environment = {
        "PATH": os.environ["PATH"],
        "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_CEILING_DIRECTORIES": str(top.parent),
        "GIT_LITERAL_PATHSPECS": "1",
    }
    command = ["git", *map(str, arguments)]
    done = subprocess.run(command, input=stdin, cwd=top, env=environment, capture_output=True, umask=0o022)
    assert done.returncode == 0, f"{command}: {done.stderr.decode()}"
    return done.stdout.decode()


def not_ignored(top):
    """The files that git has in its index, or would add."""
    return set(git(top, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")[:-1])


def random_patterns(chance):
    def pattern():
        parts = [chance.choice(chance.choice((NAMES, PARTS))) for _ in range(chance.choice((1, 1, 1, 2, 2, 3)))]
        start = chance.choice(("", "", "", "!", "!", "/", "!/"))
        return start + "/".join(parts) + chance.choice(("", "", "", "/", "  ", "/ ", "\r"))

    lines = [pattern() for _ in range(chance.randint(1, 8))]
    return (chance.choice(("", "", "\ufeff")) + "\n".join(lines) + chance.choice(("", "\n"))).encode()


def random_files(top, chance, depth=0):
    """Fills a directory, and returns the paths of its files."""
    top.mkdir(exist_ok=True)
    found = []
    for name in chance.sample(NAMES, 6 - depth):
        if depth < 3 and chance.random() < 0.35:
            found += random_files(top / name, chance, depth + 1)
        else:
            (top / name).touch()
            found.append(top / name)
    if depth == 0 or chance.random() < 0.4:
        (top / ".gitignore").write_bytes(random_patterns(chance))
        found.append(top / ".gitignore")
    return found


def random_repository(top, chance):
    """It has patterns at several levels, and an index in any of its forms. Returns the paths of its files."""
    files = [str(path.relative_to(top)) for path in random_files(top, chance)]
    git(top, "init", "-q", "--template=", "--object-format=" + chance.choice(("sha1", "sha1", "sha256")))
    (top / ".git/info").mkdir()
    (top / ".git/info/exclude").write_bytes(random_patterns(chance))
    if chance.random() < 0.9:
        git(top, "add", "--force", "--", *chance.sample(files, len(files) // 6 + 1))
        form = chance.choice(([], [], ["--index-version=4"], ["--split-index"], ["--index-version=4", "--split-index"]))
        git(top, "update-index", *form)
        # An entry that is only intended needs the longer form of version 3.
        git(top, "add", "--force", *chance.choice(([], ["--intent-to-add"])), "--", *chance.sample(files, 2))
    return files


def random_content(chance):
    """Text in UTF-8 or Latin-1, or binary data of a size near a boundary of git's encodings."""
    text = "".join(chance.choices(LINES, k=chance.choice((0, 1, 5, 40)))) + chance.choice(("", "", "last"))
    size = chance.choice((1, 40, 52, 110, 65_535)) + chance.randint(-1, 12)
    return chance.choice((text.encode(), text.encode(), text.encode("latin-1", "replace"), chance.randbytes(size)))


def edited(content, chance):
    lines = content.splitlines(keepends=True)
    for _ in range(chance.randint(1, 4)):
        start = chance.randint(0, len(lines))
        added = chance.choices(LINES, k=chance.randint(0, 3))
        lines[start : start + chance.randint(0, 3)] = [line.encode() for line in added]
    return b"".join(lines)
