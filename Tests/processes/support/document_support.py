"""Small documents in real formats. As a program, it is an MCP server whose tool returns an image."""

import base64
import io
import json
import sys
import zipfile

PNG = base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg==")
PNG_URL = "data:image/png;base64," + base64.b64encode(PNG).decode()


def pdf(text: str) -> bytes:
    return placed_pdf([(72, 720, text)])


def placed_pdf(texts: list[tuple[int, int, str]], image_points: int = 0) -> bytes:
    page = "\n".join(f"BT /F1 10 Tf {x} {y} Td ({text}) Tj ET" for x, y, text in texts)
    if image_points:
        page += f"\n{image_points} 0 0 {image_points} 0 0 cm BI /W 64 /H 64 /BPC 1 /CS /G ID {'U' * 512} EI"
    objects = [
        "<</Type/Catalog/Pages 2 0 R>>",
        "<</Type/Pages/Kids[3 0 R]/Count 1>>",
        "<</Type/Page/Parent 2 0 R/MediaBox[0 0 612 792]/Contents 4 0 R/Resources<</Font<</F1 5 0 R>>>>>>",
        f"<</Length {len(page)}>>\nstream\n{page}\nendstream",
        "<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>",
    ]
    file, table = "%PDF-1.4\n", "xref\n0 6\n0000000000 65535 f \n"
    for number, body in enumerate(objects, 1):
        table += f"{len(file):010} 00000 n \n"
        file += f"{number} 0 obj\n{body}\nendobj\n"
    return f"{file}{table}trailer\n<</Size 6/Root 1 0 R>>\nstartxref\n{len(file)}\n%%EOF\n".encode()


def docx(text: str) -> bytes:
    schemas, file = "http://schemas.openxmlformats.org", io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(
            "_rels/.rels",
            f'<Relationships xmlns="{schemas}/package/2006/relationships"><Relationship Id="r" '
            f'Type="{schemas}/officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/>'
            "</Relationships>",
        )
        archive.writestr(
            "word/document.xml",
            f'<w:document xmlns:w="{schemas}/wordprocessingml/2006/main">'
            f"<w:body><w:p><w:r><w:t>{text}</w:t></w:r></w:p></w:body></w:document>",
        )
    return file.getvalue()


def serve_mcp() -> None:
    image = {"type": "image", "mimeType": "image/png", "data": base64.b64encode(PNG).decode()}
    results = {
        "initialize": {
            "protocolVersion": "2025-06-18",
            "capabilities": {"tools": {}},
            "serverInfo": {"name": "camera"},
        },
        "tools/list": {"tools": [{"name": "screenshot", "inputSchema": {"type": "object"}}]},
        "tools/call": {"content": [{"type": "text", "text": "Here."}, image]},
    }
    for request in map(json.loads, sys.stdin):
        if "id" in request:
            unknown = {"error": {"code": -32601, "message": "unknown method"}}
            answer = {"result": results[request["method"]]} if request["method"] in results else unknown
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **answer}), flush=True)


if __name__ == "__main__":
    serve_mcp()
