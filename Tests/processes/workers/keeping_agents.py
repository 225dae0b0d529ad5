"""The worker of test_kept_files.py."""

from pathlib import Path

from meshnode import Context, Mesh

mesh = Mesh()


def change(path: Path, text: str, appends: bool) -> None:
    if appends:
        with open(path, "a") as file:
            file.write(text)
    else:
        path.write_text((path.read_text() if path.exists() else "") + text)


@mesh.agent
async def editor(text: str, ctx: Context) -> str:
    path = Path("/state/draft")
    seen = await ctx.step("read", lambda: path.read_text() if path.exists() else "")
    if text == "late":
        await ctx.ask("Go on?")
    path.write_text(seen + text)
    return seen + text


@mesh.agent
async def keeper(request: dict[str, str | bool], ctx: Context) -> str:
    path = Path("/state", str(request["file"]))
    if "text" in request:
        await ctx.step("change", change, path, str(request["text"]), bool(request.get("appends")))
    if request.get("waits"):
        await ctx.ask("Go on?")
    return path.read_text() if path.exists() else ""
