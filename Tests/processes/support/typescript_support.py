"""The TypeScript SDK as its users get it: installed from the npm archive, outside the checkout."""

import os
import re
import subprocess
import sys
import unittest

from support import MARK, PATIENCE, ROOT

sys.path.append(str(ROOT / "scripts/packages"))
import npm_archive

NODE = npm_archive.TOOLS / "bin/node"
GUIDE = ROOT / "docs/guides/typescript.md"


def needs_typescript(case):
    """CI must run the tests."""
    return unittest.skipUnless(npm_archive.has_compiler() or os.environ.get("CI"), npm_archive.MISSING)(case)


def examples(page):
    """The TypeScript blocks of a page, by the name in their first line."""
    blocks = re.findall(r"(?ms)^```ts\n(.*?)^```$", page.read_text())
    return {re.match(r"// (\S+)\n", block)[1]: block for block in blocks}


def user_environment(mesh):
    """Has Node and `meshnode` on the PATH, and none of the tests' own settings."""
    (programs := mesh.folder / "bin").mkdir(exist_ok=True)
    (programs / "meshnode").symlink_to(mesh.binary)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MESHNODE", "OPENAI_"))}
    path = f"{programs}:{NODE.parent}:{os.environ['PATH']}"
    return inherited | {"HOME": str(mesh.folder), MARK: str(mesh.folder), "PATH": path, "no_proxy": "*"}


def install(project, environment):
    archive = npm_archive.build_npm_archive(project.parent)
    command = ["npm", "install", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", archive]
    subprocess.run(command, cwd=project, env=environment, check=True, stdout=subprocess.DEVNULL, timeout=PATIENCE)
