"""Reads the site's navigation from the manual's index, so that the pages are listed in one place."""

import re
from dataclasses import dataclass

LINK = re.compile(r"\[([^\]]+)\]\(([^)\s]+)\)")


@dataclass(frozen=True)
class Entry:
    section: str
    group: str
    title: str
    path: str
    summary: str


def entries(index: str) -> list[Entry]:
    """Each `##` heading begins a section. A page belongs where it is first linked, below such a heading.

    In a table's row, a first cell without a link names a group of pages, and a last cell without one describes them.
    """
    found: dict[str, Entry] = {}
    for text in re.split(r"(?m)^## ", index)[1:]:
        section, *lines = text.splitlines()
        for line in lines:
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            group, summary = ("" if LINK.search(cell) else cell for cell in (cells[0], cells[-1]))
            for title, path in LINK.findall(line):
                if path.endswith(".md") and not path.startswith("../") and "://" not in path:
                    found.setdefault(path, Entry(section, group, title.replace("`", ""), path, summary))
    return list(found.values())


def menu(pages: list[Entry]) -> list[object]:
    """The generator's setting `nav`."""
    sections: dict[str, list[object]] = {pages[0].section: [{"Overview": "README.md"}]}
    groups: dict[tuple[str, str], list[object]] = {}
    for page in pages:
        items = sections.setdefault(page.section, [])
        if page.group:
            if (page.section, page.group) not in groups:
                items.append({page.group: groups.setdefault((page.section, page.group), [])})
            items = groups[page.section, page.group]
        items.append({page.title: page.path})
    return [{name: items} for name, items in sections.items()]


def llms_text(index: str, pages: list[Entry]) -> str:
    """An llms.txt, whose summary is the index's first paragraph."""
    lines = ["# meshnode", "", "> " + " ".join(index.split("\n\n")[1].split())]
    for section in dict.fromkeys(page.section for page in pages):
        lines += ["", f"## {section}", ""]
        for page in pages:
            if page.section == section:
                note = page.summary or page.group
                lines.append(f"- [{page.title}]({page.path})" + (f": {note}" if note else ""))
    return "\n".join(lines) + "\n"
