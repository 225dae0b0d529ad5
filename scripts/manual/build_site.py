"""Builds the manual's site into DIRECTORY/site. scripts/site runs this in the generator's environment.

usage: build_site.py DIRECTORY
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import navigation
from staging import UNSEARCHED, Staging

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
COLOR = re.compile(r"\x1b\[[\d;]*m")


def generate(settings: Path) -> None:
    command = [sys.executable, "-m", "zensical", "build", "--clean", "--strict", "--config-file", str(settings)]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if result.returncode != 0:
        output = COLOR.sub("", result.stdout)
        # After its own report of broken links, the generator prints a traceback that adds nothing.
        sys.exit(output.partition("Traceback")[0] if "--strict flag" in output else output)


def build(directory: Path) -> None:
    pages, site, settings = directory / "pages", directory / "site", directory / "site.yml"
    for earlier in (pages, site):
        shutil.rmtree(earlier, ignore_errors=True)
    staging = Staging(ROOT, pages)
    staging.copy_manual()

    index = (ROOT / "docs/README.md").read_text()
    entries = navigation.entries(index)
    written = {str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md")}
    unlisted = sorted(written - {"README.md", *(entry.path for entry in entries)})
    problems = staging.problems + [f"docs/{page} is in no section of docs/README.md" for page in unlisted]
    if problems:
        sys.exit("\n".join(problems))

    shutil.copy(HERE / "site.css", pages)
    shutil.copy(ROOT / "Sources/MeshGateway/Dashboard/Files/icon.svg", pages)
    settings.write_text(f"{(HERE / 'site.yml').read_text()}\nnav: {json.dumps(navigation.menu(entries))}\n")
    generate(settings)

    for page in pages.rglob("*.md"):
        (site / page.relative_to(pages)).write_text(page.read_text().removeprefix(UNSEARCHED))
    (site / "llms.txt").write_text(navigation.llms_text(index, entries))
    print(f"site: {len(entries) + 1} pages are in {site}")


if __name__ == "__main__":
    build(Path(sys.argv[1]))
