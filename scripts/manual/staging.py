"""Copies the manual for the generator, together with the files outside docs/ that it links to.

Such a file becomes a page below source/, so the site is complete without a host for the repository.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path

import dialect

# Code comes first, so that what looks like a link inside it stays as it is.
CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`\n]*`|\]\((?P<link>[^)\s]+)\)")
IMAGES = {".png", ".jpg", ".svg"}
# An example has fewer files. A larger directory is a part of the product, and is read in the repository.
DIRECTORY_FILES_MAX = 40
UNSEARCHED = "---\nsearch: {exclude: true}\n---\n\n"


class Staging:
    def __init__(self, root: Path, pages: Path) -> None:
        self.root, self.docs, self.pages = root, root / "docs", pages
        self.problems: list[str] = []
        self.staged: set[Path] = set()

    def copy_manual(self) -> None:
        shutil.copytree(self.docs, self.pages)
        for page in sorted(self.docs.rglob("*.md")):
            copy = self.place(page)
            copy.write_text(self.relinked(page, copy))

    def relinked(self, page: Path, copy: Path) -> str:
        """The page's text for the generator, with links that work from its copy."""

        def replace(match: re.Match[str]) -> str:
            path, mark, anchor = (match["link"] or "").partition("#")
            if not path or ":" in path:
                return match[0]
            target = (page.parent / path).resolve()
            if not target.exists() or not target.is_relative_to(self.root):
                self.problems.append(f"{page.relative_to(self.root)}: {path} does not exist in the repository")
                return match[0]
            return f"]({os.path.relpath(self.place(target), copy.parent)}{mark}{anchor})"

        return CODE_OR_LINK.sub(replace, dialect.converted(page.read_text()))

    def place(self, target: Path) -> Path:
        """Where the site has this file or directory. One outside docs/ is written there at its first use."""
        if target.is_relative_to(self.docs):
            return self.pages / target.relative_to(self.docs)
        if target.name == "README.md":
            target = target.parent
        # The generator skips names that begin with a dot.
        copy = self.pages.joinpath("source", *(re.sub(r"^\.", "_", part) for part in self.name(target).parts))
        if target.is_dir():
            copy /= "README.md"
        elif is_text(target):
            copy = copy.with_name(f"{copy.name}.md")
        if copy not in self.staged:
            self.staged.add(copy)
            copy.parent.mkdir(parents=True, exist_ok=True)
            if target.is_dir():
                copy.write_text(UNSEARCHED + self.directory_page(target, copy))
            elif is_text(target):
                copy.write_text(UNSEARCHED + self.file_page(target))
            else:
                shutil.copyfile(target, copy)
        return copy

    def name(self, target: Path) -> Path:
        return target.relative_to(self.root)

    def file_page(self, file: Path) -> str:
        text = file.read_text().rstrip("\n")
        fence = "`" * max([3, *(len(ticks) + 1 for ticks in re.findall("`+", text))])
        title = f"# `{file.name}`\n\nThis is the file `{self.name(file)}` of the repository."
        return f"{title}\n\n{fence}{file.suffix[1:] or 'text'}\n{text}\n{fence}\n"

    def directory_page(self, directory: Path, copy: Path) -> str:
        readme = directory / "README.md"
        text = self.relinked(readme, copy) if readme.exists() else f"# `{directory.name}`\n"
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(listing, cwd=directory, text=True).split("\0")
        names = sorted(name for name in names if name != "README.md" and (directory / name).is_file())
        if len(names) > DIRECTORY_FILES_MAX:
            return f"{text}\nThe files are in the directory `{self.name(directory)}` of the repository.\n"
        links = [f"- [`{name}`]({os.path.relpath(self.place(directory / name), copy.parent)})\n" for name in names]
        return f"{text}\n## Files\n\nThese are in `{self.name(directory)}` in the repository.\n\n{''.join(links)}"


def is_text(file: Path) -> bool:
    try:
        return file.suffix not in IMAGES and "\0" not in file.read_text()
    except UnicodeDecodeError:
        return False
