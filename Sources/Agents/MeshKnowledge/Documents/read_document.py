"""Turns an office document into HTML with anydoc, or mail with the `email` package. The daemon embeds this file.

usage: python3 -c TEXT KIND < DOCUMENT

It prints what is left out and then the pages, separated by NUL. Like a shell, it exits with 127 if a reader is missing.
"""

# ruff: noqa: E402
import sys

# A file in the node's working directory must not replace a module, so nothing else is imported before this.
sys.path = [*filter(None, sys.path), "/usr/local/lib/meshnode"]

import email.message
import email.policy
import html
import io
import re
import zipfile
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    import anydoc

READER_MISSING = 127
OMITTED_CHARACTERS_MAX = 1000
# What anydoc leaves out, with patterns for the name and the content of a part that has it.
UNREAD = [
    ("page headers and footers", r"word/(header|footer)", rb"<w:t( [^<>]*)?>[\d\s]*[^<\d\s]"),
    ("page headers and footers", r"^styles.xml", rb"<style:(header|footer)>\s*<text:p[^>]*>(<text:span[^>]*>)?[^<\s]"),
    ("page headers and footers", r"^rtf", rb"\{\\(header|footer)"),
    ("comments", r"omment|^content.xml|^rtf", rb"<(w:comment|comment|p\d*:cm|office:annotation)[ >]|\\annotation"),
    ("hidden sheets, rows or columns", r"^xl/work", rb'state="(veryH|h)idden|<(row|col) [^<>]*hidden="[1t]'),
    ("formulas without a saved result", r"^xl/work", rb"</f>(</c>|<v ?/>|<v></v>)"),
    ("text boxes and charts", r"^xl/drawings", rb"<a:t>|<c:chart "),
    ("images and embedded files", r"^xl/drawings", rb"<a:blip "),
    ("inserted documents", r"^word/", rb"<w:altChunk "),
]
# anydoc would read a 10 with a raised 2 as 102, so a ^ is put after each of these.
RAISED = (
    rb'"superscript" ?/>(<[^<>]*/>)*</(w:)?rPr><(w:)?t( [^<>]*)?>|<sup( [^<>]*)?>|\\super(\\[a-z]+\d+)* (?!\\chftn)'
    rb'|baseline="[1-9][^<>]*>(<(?!a:t>|/a:p>)[^<>]*>){0,20}<a:t>'
)
RAISED_STYLE = rb'style:name="(\w+)"[^<>]*>\s*<[^<>]*text-position="(?:super|[1-9])'
LIST_TYPES = {"lower_alpha": "a", "upper_alpha": "A", "lower_roman": "i", "upper_roman": "I"}
# Mail programs write these labels for text in a superset.
SUPERSETS = {"us-ascii": "utf-8", "iso-8859-1": "cp1252", "iso-8859-9": "cp1254", "shift_jis": "cp932"}
SUPERSETS |= {"gb2312": "gb18030", "gbk": "gb18030", "euc-kr": "cp949", "ks_c_5601-1987": "cp949"}
MAIL_HEADERS = ["From", "To", "Cc", "Date", "Subject"]
MAILBOX_SEPARATOR = rb"(?m)^From \S+ .*\d:\d\d.*\n"
ENCODED_BLOCK = r"(?ms)^(begin \d{3} [^\n]+\nM.*?^end|-----BEGIN PGP (MES|SIGNA).*?^-----END[^\n]*)"
BYTE_ORDER_MARK = b"\xef\xbb\xbf"

omitted: list[str] = []
# The numbers of the footnotes, by their ids.
notes: dict[str, int] = {}


def prepared(name: str, part: bytes) -> bytes:
    omitted.extend(what for what, where, sign in UNREAD if re.search(where, name) and re.search(sign, part))
    spans = [b'<text:span text:style-name="%s">' % style for style in re.findall(RAISED_STYLE, part)]
    return re.sub(b"|".join([RAISED, *spans]), rb"\g<0>^", part)


def prepared_archive(data: bytes) -> bytes:
    copy = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(data)) as source, zipfile.ZipFile(copy, "w") as target:
        for name in source.namelist():
            part = source.read(name)
            target.writestr(name, prepared(name, part) if name.endswith(("ml", ".htm")) else part)
    return copy.getvalue()


def inline(each: "anydoc.Inline") -> str:
    if each.kind == "note_ref":
        return f"[{notes.get(each.note_id)}]"
    if each.kind == "checkbox":
        return "[x] " if each.checked else "[ ] "
    if each.kind == "line_break":
        return "<br>"
    if each.kind == "image":
        return f" {html.escape(each.alt or '')} "
    return html.escape(each.text or "") + "".join(map(inline, each.content or []))


def blocks(content: "list[anydoc.Block]") -> str:
    return "".join(map(block, content))


def block(each: "anydoc.Block") -> str:
    if each.list:
        return list_block(each.list)
    if each.table:
        return table_block(each.table)
    if each.text:
        return f"<pre>{html.escape(each.text)}</pre>"
    return f"<p>{''.join(map(inline, each.content or []))}{blocks(each.blocks or [])}</p>"


def list_block(listing: "anydoc.List") -> str:
    tag = "ul" if listing.marker == "bullet" else "ol"
    items = []
    for item in listing.items:
        marker = html.escape(item.marker_label or "")
        items.append(f'<li data-marker="{marker}">{blocks(item.blocks)}')
    return f"<{tag} start={listing.start} type={LIST_TYPES.get(listing.marker, 1)}>{''.join(items)}</{tag}>"


def table_block(table: "anydoc.Table") -> str:
    grid = table.grid
    rows = []
    for row in grid:
        texts = []
        for column, slot in enumerate(row):
            # A cell that spans rows belongs to each of them.
            cell = grid[slot.origin_row][column].cell if slot.origin_col == column else slot.cell
            texts.append(blocks(cell.blocks) if cell else "")
        if table.kind == "data" and len(row) > 1:
            texts = [re.sub("</?p>|<br>", " ", text).strip() for text in texts]
        if any(texts):
            rows.append("<tr><td>" + "<td>".join(texts))
    return f"<table>{''.join(rows)}</table>"


def office(data: bytes, kind: str) -> list[str]:
    # Mail is read without it.
    import anydoc

    if data.startswith(b"PK"):
        data = prepared_archive(data)
    elif kind == "rtf":
        data = prepared(kind, data)
    # Unlike to_markdown, this function has no option that sends the file to a service.
    document = anydoc.to_document(data, anydoc.format_from_bytes(data) or kind)
    if document.assets:
        omitted.append("images and embedded files")
    notes.update((note.id, number) for number, note in enumerate(document.notes, 1))
    footnotes = (f'<li data-marker="[{notes[note.id]}]">{blocks(note.blocks)}' for note in document.notes)
    return [blocks(document.blocks) + "".join(footnotes)]


def mail_text(part: email.message.EmailMessage) -> str:
    data = cast(bytes, part.get_payload(decode=True))
    label = part.get_content_charset("utf-8")
    try:
        text = data.decode(SUPERSETS.get(label, label), "replace")
    except LookupError:
        text = data.decode("utf-8", "replace")
    if text.count("\ufffd") > data.count("\ufffd".encode()):
        omitted.append("characters that are not valid in the encoding that a mail names")
    text, count = re.subn(ENCODED_BLOCK, "", text)
    if count:
        omitted.append("encoded blocks")
    return text


def mail(part: email.message.EmailMessage) -> list[str]:
    kind = part.get_content_type()
    pages = ["<br>".join(html.escape(f"{name}: {part[name]}") for name in MAIL_HEADERS if part[name])]
    if part.is_multipart():
        children = [mail(child) for child in cast(list[email.message.EmailMessage], part.get_payload())]
        # The plain version may only point to the HTML one, which comes later.
        chosen = list(filter(any, children))[-1:] if kind == "multipart/alternative" else children
        return pages + [page for child in chosen for page in child]
    if part.is_attachment() or kind not in ("text/plain", "text/html"):
        omitted.append(f"the attachment {part.get_filename() or kind}")
        return pages
    text = mail_text(part)
    if not text.strip():
        return [*pages, ""]
    return [*pages, text if kind == "text/html" else f"<pre>{html.escape(text.strip())}</pre>"]


def mailbox(data: bytes) -> list[str]:
    data = data.removeprefix(BYTE_ORDER_MARK).lstrip()
    messages = re.split(MAILBOX_SEPARATOR, data) if data.startswith(b"From ") else [data]
    return [page for each in messages for page in mail(email.message_from_bytes(each, policy=email.policy.default))]


def main() -> None:
    kind = sys.argv[1]
    pages = mailbox(sys.stdin.buffer.read()) if kind == "mail" else office(sys.stdin.buffer.read(), kind)
    output = [", ".join(dict.fromkeys(omitted))[:OMITTED_CHARACTERS_MAX], *pages]
    sys.stdout.buffer.write("\0".join(each.replace("\0", "") for each in output).encode(errors="replace"))


if __name__ == "__main__":
    try:
        main()
    except ImportError:
        sys.exit(READER_MISSING)
    except Exception as error:
        sys.exit(f"{type(error).__name__}: {error}")
