"""The directory that every package contains: the daemon, the SDKs, uv, and all libraries except glibc's."""

import platform
import re
import shutil
import subprocess
import sysconfig
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "cluster/packages"
COMMAND_SECONDS = 1800
# These must match the system's loader, so they are never bundled.
GLIBC = re.compile(r"(ld-linux.*|lib(c|m|dl|rt|pthread|util|resolv))\.so\.\d+")
# A node installs these parts of cluster/sdk for deployed projects, since no registry has them.
SDK_PARTS = (
    "python/pyproject.toml",
    "python/README.md",
    "python/meshnode",
    "typescript/package.json",
    "typescript/src",
)


class PackageError(Exception):
    """A failure whose text names the cause and the fix."""


@dataclass(frozen=True)
class Bundle:
    directory: Path
    version: str
    machine: str
    # The oldest glibc that runs it is 2.glibc_minor.
    glibc_minor: int
    # The files that `lib/` was copied from.
    origins: list[Path]

    @property
    def program(self) -> Path:
        return self.directory / "libexec/meshnode"

    @property
    def licences(self) -> Path:
        return self.directory / "LICENSES.txt"


def run(*command: str | Path) -> str:
    """The output of a command that must succeed."""
    text = " ".join(map(str, command))
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_SECONDS)
    except subprocess.TimeoutExpired:
        raise PackageError(f"{text} did not finish within {COMMAND_SECONDS} s") from None
    if result.returncode != 0:
        raise PackageError(f"{text} failed: {(result.stderr or result.stdout).strip()}")
    return result.stdout


def write(target: Path, content: str | bytes, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(content.encode() if isinstance(content, str) else content)
    target.chmod(mode)


def copy_text(source: Path, target: Path, replacements: dict[str, str] | None = None, mode: int = 0o644) -> None:
    text = source.read_text()
    for old, new in (replacements or {}).items():
        if old not in text:
            raise PackageError(f"{source} no longer contains {old!r}; update scripts/packages")
        text = text.replace(old, new)
    write(target, text, mode)


def libraries(binary: Path) -> dict[str, Path]:
    """What the binary loads, directly or not, by the name that the loader looks for."""
    found = {}
    for name, path in re.findall(r"^\s*(\S+) => (not found|.+?(?= \(0x))", run("ldd", binary), re.MULTILINE):
        if path == "not found":
            raise PackageError(f"{binary} needs {name}; install it with scripts/setup")
        if not GLIBC.fullmatch(Path(name).name):
            found[name] = Path(path)
    return found


def record_requirements(directory: Path) -> int:
    """Writes the list of files that the launchers check, and returns the minor version of the glibc that they need."""
    files = [*sorted((directory / "lib").iterdir()), directory / "libexec/meshnode"]
    write(directory / "required-files", "".join(f"{file.relative_to(directory)}\n" for file in files))
    versions = run("objdump", "--private-headers", *files)
    return max(map(int, re.findall(r"\bGLIBC_2\.(\d+)", versions)))


def copy_sdks(target: Path) -> None:
    sources = ROOT / "cluster/sdk"
    for part in SDK_PARTS:
        for file in [sources / part, *(sources / part).rglob("*")]:
            if not file.is_dir() and "__pycache__" not in file.parts:
                write(target / file.relative_to(sources), file.read_bytes())


def collect(binary: Path, directory: Path, version: str) -> Bundle:
    needed = libraries(binary)
    if (reported := run(binary, "version").strip()) != f"meshnode {version}":
        raise PackageError(f"{binary} is {reported!r}, but the sources have version {version}; build it again")
    if any(name.startswith("libswift") for name in needed):
        print(f"package: {binary} loads the Swift runtime dynamically, so the packages will be larger")
    elif any(name.startswith("libcrypto") for name in needed):
        raise PackageError(f"{binary} loads libcrypto, whose copy would break the system's libpq; link it statically")
    program, lib = directory / "libexec/meshnode", directory / "lib"
    program.parent.mkdir(parents=True)
    lib.mkdir()
    copy_sdks(program.parent / "sdk")
    # scripts/package has installed its wheel. It needs only glibc and libgcc, and the installer looks for it here.
    shutil.copy(Path(sysconfig.get_path("scripts"), "uv"), program.parent)
    # Only a debugger reads that section, but strip does not know it.
    run("strip", "--remove-section=.swift_ast", "-o", program, binary)
    # Unlike RUNPATH, RPATH also holds for the libraries' own dependencies and takes precedence over LD_LIBRARY_PATH.
    # Unlike LD_LIBRARY_PATH, it is not inherited by the programs that the daemon starts.
    run("patchelf", "--force-rpath", "--set-rpath", "$ORIGIN/../lib", program)
    for name, origin in needed.items():
        shutil.copyfile(origin, lib / name)
    if foreign := [str(path) for path in libraries(program).values() if path.resolve().parent != lib.resolve()]:
        raise PackageError(f"the bundled program still loads {', '.join(foreign)}; check their run paths")
    return Bundle(directory, version, platform.machine(), record_requirements(directory), list(needed.values()))
