"""What a package's page on PyPI or npm needs from the repository's public address, which is in MESHNODE_REPOSITORY."""

import os
import posixpath
import re

from bundle import ROOT, PackageError

RELATIVE_LINK = re.compile(r"\[([^\]]+)\]\((?!https?://|#)([^)]+)\)")


def repository() -> str | None:
    """Without an address, the packages have no links."""
    url = os.environ.get("MESHNODE_REPOSITORY", "").rstrip("/")
    if url and not re.fullmatch(r"https://[\w.-]+(:\d+)?(/[\w.-]+)+", url):
        raise PackageError("MESHNODE_REPOSITORY must be a URL like https://github.com/OWNER/REPO")
    return url or None


def links() -> dict[str, str]:
    if not (url := repository()):
        return {}
    pages = {"Documentation": "docs/README.md", "Changelog": "docs/changelog.md"}
    return {"Source": url, "Issues": f"{url}/issues"} | {name: file_url(url, page) for name, page in pages.items()}


def file_url(url: str, path: str) -> str:
    return f"{url}/blob/HEAD/{path}"


def readme(directory: str) -> str:
    """A registry cannot follow a link into the repository, so such a link becomes absolute, or plain text."""
    url = repository()

    def rewritten(link: re.Match[str]) -> str:
        path = posixpath.normpath(f"{directory}/{link[2]}")
        return f"[{link[1]}]({file_url(url, path)})" if url else f"{link[1]} (`{path}` in the repository)"

    return RELATIVE_LINK.sub(rewritten, (ROOT / directory / "README.md").read_text())
