"""Documents whose meaning depends on their structure, with the lines that must be read from them."""

import io
import re
import subprocess
import zipfile
from email.message import EmailMessage
from typing import NamedTuple

from document_support import PNG, PNG_URL, placed_pdf

SCHEMAS = "http://schemas.openxmlformats.org"
RELATIONS = f"{SCHEMAS}/officeDocument/2006/relationships"
RTF = rb"{\rtf1\ansi\ansicpg1251{\header Draft}\'c4\'e0, of{\b fer} 10{\super 2}\par}"


class Sample(NamedTuple):
    content: bytes
    lines: list[str]
    omitted: str = ""


def archive(parts: dict[str, str]) -> bytes:
    with zipfile.ZipFile(file := io.BytesIO(), "w") as target:
        for name, text in parts.items():
            target.writestr(name, text)
    return file.getvalue()


def links(*targets: tuple[str, str]) -> str:
    each = (
        f'<Relationship Id="r{n}" Type="{RELATIONS}/{kind}" Target="{to}"/>' for n, (kind, to) in enumerate(targets)
    )
    return f'<Relationships xmlns="{SCHEMAS}/package/2006/relationships">{"".join(each)}</Relationships>'


def contract(strict: bool = False) -> Sample:
    def paragraph(text: str, level: int | None = None) -> str:
        number = "" if level is None else f'<w:numPr><w:ilvl w:val="{level}"/><w:numId w:val="1"/></w:numPr>'
        heading = '<w:outlineLvl w:val="0"/>' if level == 0 else ""
        return f"<w:p><w:pPr>{number}{heading}</w:pPr><w:r><w:t>{text}</w:t></w:r></w:p>"

    w = f'xmlns:w="{SCHEMAS}/wordprocessingml/2006/main" xmlns:v="urn:schemas-microsoft-com:vml"'
    levels = "".join(
        f'<w:lvl w:ilvl="{n}"><w:start w:val="1"/><w:numFmt w:val="{kind}"/><w:lvlText w:val="{text}"/></w:lvl>'
        for n, (kind, text) in enumerate([("decimal", "§ %1"), ("decimal", "%1.%2"), ("lowerLetter", "(%3)")])
    )
    body = (
        "".join(map(paragraph, ["Scope", "Prices", "Net", "a &lt;b", "Gross", "tax"], [0, 0, 1, None, 1, 2]))
        + f"<w:p><w:r><w:pict><v:shape><v:textbox><w:txbxContent>{paragraph('Boxed')}</w:txbxContent></v:textbox>"
        "</v:shape></w:pict></w:r></w:p><w:p><w:r><w:t>10</w:t></w:r>"
        '<w:r><w:rPr><w:vertAlign w:val="superscript"/></w:rPr><w:t>2</w:t></w:r></w:p>'
    )
    parts = {
        "_rels/.rels": links(("officeDocument", "word/document.xml")),
        "word/_rels/document.xml.rels": links(("numbering", "numbering.xml")),
        "word/numbering.xml": f'<w:numbering {w}><w:abstractNum w:abstractNumId="0">{levels}</w:abstractNum>'
        '<w:num w:numId="1"><w:abstractNumId w:val="0"/></w:num></w:numbering>',
        "word/header1.xml": f"<w:hdr {w}>{paragraph('Draft 2')}</w:hdr>",
        "word/document.xml": f"<w:document {w}><w:body>{body}</w:body></w:document>",
    }
    if strict:
        old = SCHEMAS + "/(wordprocessingml|officeDocument)/2006"
        parts = {name: re.sub(old, r"http://purl.oclc.org/ooxml/\1", text) for name, text in parts.items()}
    lines = ["§ 1 Scope", "§ 2 Prices", "2.1 Net", "a <b", "2.2 Gross", "(a) tax", "Boxed", "10^2"]
    return Sample(archive(parts), lines, "page headers and footers")


def workbook(rows: int, **states: str) -> bytes:
    x = f'xmlns="{SCHEMAS}/spreadsheetml/2006/main" xmlns:r="{RELATIONS}"'
    header = "".join(f'<c t="inlineStr"><is><t>{name}</t></is></c>' for name in ["Order", "Due"])
    body = "".join(f'<row><c><v>{n}</v></c><c s="1"><v>45352</v></c></row>' for n in range(rows))
    sheets = "".join(f'<sheet name="{name}" state="{states[name]}" r:id="r{n}"/>' for n, name in enumerate(states))
    sheet = f"<worksheet {x}><sheetData><row>{header}</row>{body}</sheetData></worksheet>"
    parts = {
        "_rels/.rels": links(("officeDocument", "xl/workbook.xml")),
        "xl/_rels/workbook.xml.rels": links(*(("worksheet", f"{n}.xml") for n in states), ("styles", "styles.xml")),
        "xl/workbook.xml": f"<workbook {x}><sheets>{sheets}</sheets></workbook>",
        "xl/styles.xml": f'<styleSheet {x}><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>',
    }
    return archive(parts | {f"xl/{name}.xml": sheet for name in states})


def mail() -> bytes:
    message = EmailMessage()
    message["Subject"] = "Größe"
    message.set_content("See the HTML version.")
    message.add_alternative("<p>Für <b>Müller</b>", subtype="html", charset="iso-8859-15", cte="base64")
    message.add_attachment(PNG, maintype="image", subtype="png", filename="logo.png")
    return bytes(message)


def converted(kind: str) -> Sample:
    command = ["pandoc", "--quiet", "--to", kind, "--output", "-"]
    source = "3. Müller 10^2^\n\n|a|b|\n|-|-|\n|1|2|\n".encode()
    return Sample(subprocess.check_output(command, input=source), ["3. Müller 10^2", "a | b", "1 | 2"])


def page(*columns: tuple[list[int], list[str]]) -> Sample:
    """Each column has the positions of its cells, and its lines."""
    texts = [
        (x, 740 - 14 * n, cell)
        for places, lines in columns
        for n, line in enumerate(lines)
        for x, cell in zip(places, line.split(" | "), strict=False)
    ]
    return Sample(placed_pdf(texts), [line for _, lines in columns for line in lines if line])


def embedded() -> Sample:
    example = "Write data:image/png;base64,AAAA as data:"
    text = (
        f'![Größe]({PNG_URL}) <img src="{PNG_URL[:60]}\r\n{PNG_URL[60:]}">\n[a]:{PNG_URL}\nIt\'s kept\n'
        f"![b](data:image/svg+xml,{'%3Cg/%3E' * 9})\n{example}"
    )
    lines = ['![Größe]() <img src="">', "[a]:", "It's kept", "![b]()", example]
    return Sample(text.encode(), lines, "embedded images or files")


def samples() -> dict[str, Sample]:
    table = ["Item | Place | Price"] + [f"A-{n} | North | {n}.50" for n in range(4)] + ["A-4 |  | 4.50"]
    left, right = ([f"The {side} column goes on with its line {n}" for n in range(14)] for side in ["left", "right"])
    wrapped = [
        (x, y - 30 * n, text)
        for n in range(3)
        for x, y, text in [(60, 700, f"B-{n}"), (150, 700, left[n]), (150, 688, "and ends"), (480, 700, "9.00")]
    ]
    lists = (
        b"<ol START = '3'><li>a<li value=9>b</ol><ol type=a start=27><li>c</ol><ol reversed type=I start=5><li>d<li>e"
    )
    letter, separator = ["Subject: Größe", "Für Müller"], b"From ann Fri Mar  1 10:00:00 2024\n"
    return {
        "contract.docx": contract(),
        "strict.docx": contract(strict=True),
        "orders.xlsx": Sample(
            workbook(1, A="visible", B="hidden"), ["Order | Due", "0 | 2024-03-01"], "hidden sheets, rows or columns"
        ),
        **{f"a.{kind}": converted(kind) for kind in ["odt", "epub", "pptx"]},
        "rtf.doc": Sample(RTF, ["Да, offer 10^2"], "page headers and footers"),
        "offer.eml": Sample(mail(), letter, "the attachment logo.png"),
        "inbox": Sample((separator + mail()) * 2, letter * 2, "the attachment logo.png"),
        "lists.html": Sample(lists, ["3. a", "9. b", "aa. c", "V. d", "IV. e"]),
        "embedded.md": embedded(),
        "stamped.pdf": Sample(placed_pdf([(72, 720, "Copy")], 600), ["Copy"], "scans or large images (page 1)"),
        "logo.pdf": Sample(placed_pdf([(72, 720, "Copy")], 100), ["Copy"]),
        "table.pdf": page(([60, 250, 480], table)),
        "prose.pdf": page(([60], ["Scope", *left, "It ends."]), ([320], ["Prices", *right, "So does this."])),
        "both.pdf": page(([60, 140, 220], [*left[:4], "", *table, "", *left[4:6]]), ([320], right)),
        "wrapped.pdf": Sample(placed_pdf(wrapped), [f"B-{n} | {left[n]} and ends | 9.00" for n in range(3)]),
    }
