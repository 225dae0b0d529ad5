"""Gathers the licences of everything in a bundle into one file."""

import importlib.metadata
import re
from collections.abc import Iterator
from pathlib import Path

from bundle import ROOT, Bundle, PackageError, run

NOTICE = re.compile(r"(.*[.-])?(LICEN[CS]E|NOTICES?|COPYING)(\.txt|\.md)?")
COMMON = Path("/usr/share/common-licenses")
Section = tuple[str, Path]


def notices(directory: Path) -> list[Path]:
    """The licence files of a source tree, including those of the code that it vendors."""
    below = [*directory.iterdir(), *(directory / "Sources").rglob("*")]
    return sorted(file for file in below if NOTICE.fullmatch(file.name) and file.is_file())


def swift_sections() -> Iterator[Section]:
    for file in notices(ROOT):
        yield f"meshnode: {file.relative_to(ROOT)}", file
    # The runtime's licence is the toolchain's. `swift` on the PATH may be a proxy, so ask it where it lives.
    resources = re.search(r'"runtimeResourcePath": "(.*)"', run("swift", "-print-target-info"))
    if resources is None:
        raise PackageError("swift does not name its resource directory; install Swift 6.3")
    yield "The Swift runtime, Dispatch and Foundation", Path(resources[1]).parents[1] / "share/swift/LICENSE.txt"
    # The toolchain has no copy of this licence.
    yield (
        "ICU, which is part of Foundation (the text is that of Debian's ICU)",
        Path("/usr/share/doc/libicu72/copyright"),
    )
    for checkout in sorted((ROOT / ".build/checkouts").iterdir()):
        if not (files := notices(checkout)):
            raise PackageError(f"{checkout} has no licence file; check that it may be distributed")
        for file in files:
            yield f"{checkout.name}: {file.relative_to(checkout)}", file


def debian_sections(bundle: Bundle) -> Iterator[Section]:
    # Linked statically, it would not be among the bundle's libraries.
    yield "OpenSSL's libcrypto", Path("/usr/share/doc/libssl-dev/copyright")
    for library in bundle.origins:
        if "/swift/linux/" in str(library):
            continue
        # dpkg knows a file under /lib or under /usr/lib, and the loader may report the other.
        owner = run("dpkg-query", "--search", f"*/{library.parent.name}/{library.name}").split(":")[0]
        source = run("dpkg-query", "--show", "--showformat", "${source:Package} ${source:Version}\n", owner)
        title = f"{library.name}, unchanged from Debian's source package {source.splitlines()[0]}"
        yield title, Path("/usr/share/doc", owner, "copyright")


def uv_sections() -> Iterator[Section]:
    uv = importlib.metadata.distribution("uv")
    if not (files := [file for file in uv.files or [] if "licenses" in file.parts]):
        raise PackageError("the wheel of uv has no licence file; check that it may be distributed")
    for file in files:
        yield f"uv {uv.version}, unchanged from its wheel: {file.name}", Path(file.locate())


def write_licences(bundle: Bundle) -> None:
    sections = [*swift_sections(), *debian_sections(bundle), *uv_sections()]
    # Debian's copyright files refer to these texts instead of including them.
    cited = "".join(file.read_text(errors="replace") for _, file in sections)
    names = {name.rstrip(".") for name in re.findall(rf"{COMMON}/([\w.-]+)", cited)}
    sections += [(str(COMMON / name), COMMON / name) for name in sorted(names) if (COMMON / name).is_file()]
    titles_by_text: dict[str, list[str]] = {}
    for title, file in sections:
        titles_by_text.setdefault(file.read_text(errors="replace").strip("\n"), []).append(title)
    rule = "=" * 100
    parts = ["\n".join([rule, *titles, rule, "", text, ""]) for text, titles in titles_by_text.items()]
    bundle.licences.write_text("\n".join(parts))
