"""Converts GitHub's Markdown, in which the manual is written, to that of the generator."""

import re

ITEM = re.compile(r"(?:[-*]|\d+\.) ")
CODE = re.compile(r"`[^`]*`")
LIST_INDENT = " " * 4


def converted(page: str) -> str:
    """The generator needs four spaces in a list item, and an empty line between a paragraph and the next item."""
    lines: list[str] = []
    # For each list item that is open, the column at which its text begins in the page.
    columns: list[int] = []
    # How deep the list item is that began the current block of lines. None if it began with something else.
    block_depth: int | None = None
    is_code = False
    for line in page.splitlines():
        if not line.strip():
            lines.append("")
            block_depth = None
            continue
        indent = len(line) - len(line.lstrip())
        while columns and indent < columns[-1] and not is_code:
            columns.pop()
        column, depth = columns[-1] if columns else 0, len(columns)
        text = line[column:]
        if text.startswith("```"):
            is_code, block_depth = not is_code, None
        elif not is_code:
            text = inline(text)
            if item := ITEM.match(text):
                columns.append(column + item.end())
                if block_depth is None or block_depth > depth:
                    block_depth = depth
                    lines += [""] if lines and lines[-1] else []
        lines.append(LIST_INDENT * depth + text)
    return "\n".join(lines) + "\n"


def inline(text: str) -> str:
    """The generator would show the backslash that breaks a line, and the one before a `|` in a table's code."""
    if text.startswith("|"):
        return CODE.sub(lambda code: code[0].replace("\\|", "|"), text)
    return re.sub(r"\\$", "  ", text)
