"""Makes every package from one binary. scripts/package runs it.

usage: build_packages.py BINARY DIRECTORY
"""

import gzip
import hashlib
import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

from bundle import FILES, ROOT, Bundle, PackageError, collect, copy_text, run
from debian_package import build_deb
from licences import write_licences
from npm_archive import MISSING, build_npm_archive, has_compiler
from python_wheels import build_daemon_wheel, build_sdk_wheel
from versions import common_version


def archive(directory: Path, target: Path) -> Path:
    def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = "root"
        return entry

    with tarfile.open(target, "w:gz", compresslevel=6) as file:
        file.add(directory, directory.name, filter=without_owner)
    return target


def build_tarball(bundle: Bundle, scratch: Path) -> Path:
    top = scratch / f"meshnode-{bundle.version}"
    shutil.copytree(bundle.directory, top)
    for name in "systemd", "apparmor":
        shutil.copytree(ROOT / "cluster" / name, top / name)
    values = {"@MACHINE@": bundle.machine, "@GLIBC_MINOR@": str(bundle.glibc_minor)}
    copy_text(FILES / "launcher.sh", top / "bin/meshnode", values, mode=0o755)
    return archive(top, scratch / f"{top.name}-linux-{bundle.machine}.tar.gz")


def build_symbols(binary: Path, bundle: Bundle, scratch: Path) -> Path:
    """The symbols that the packaged program lacks. They resolve the backtrace of a crash."""
    symbols = scratch / f"meshnode-{bundle.version}-linux-{bundle.machine}.symbols"
    run("objcopy", "--only-keep-debug", "--remove-section=.swift_ast", binary, symbols)
    target = symbols.with_name(f"{symbols.name}.gz")
    target.write_bytes(gzip.compress(symbols.read_bytes(), compresslevel=6, mtime=0))
    return target


def checksum_line(file: Path) -> str:
    return f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n"


def build(binary: Path, output: Path, scratch: Path) -> None:
    version = common_version()
    bundle = collect(binary, scratch / "bundle", version)
    write_licences(bundle)
    sdk = build_sdk_wheel(scratch)
    files = [
        build_daemon_wheel(bundle, sdk, scratch),
        sdk,
        build_deb(bundle, scratch),
        build_tarball(bundle, scratch),
        build_symbols(binary, bundle, scratch),
        archive(ROOT / "cluster/helm/meshnode", scratch / f"meshnode-chart-{version}.tgz"),
        bundle.licences,
    ]
    if has_compiler():
        files.append(build_npm_archive(scratch))
    else:
        print(f"package: skipped: {MISSING}", file=sys.stderr)
    sums = scratch / "SHA256SUMS"
    sums.write_text("".join(map(checksum_line, files)))
    # Only now, so that a failed build leaves the directory as it was.
    for file in [*files, sums]:
        shutil.copyfile(file, output / file.name)
        print(f"{file.stat().st_size / 1e6:6.1f} MB  {output / file.name}")


def main() -> None:
    binary, output = map(Path, sys.argv[1:])
    os.umask(0o022)
    try:
        with tempfile.TemporaryDirectory(prefix="meshnode-package-") as scratch:
            build(binary, output, Path(scratch))
    except (PackageError, OSError) as error:
        sys.exit(f"package: {error}")


if __name__ == "__main__":
    main()
