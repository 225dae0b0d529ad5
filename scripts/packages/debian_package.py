"""The .deb. It bundles its libraries too, so that it does not depend on one release's RocksDB."""

import gzip
import shutil
from pathlib import Path

from bundle import FILES, ROOT, Bundle, copy_text, run, write
from man_page import man_page

COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/meshnode",
    "zsh": "usr/share/zsh/vendor-completions/_meshnode",
    "fish": "usr/share/fish/vendor_completions.d/meshnode.fish",
}
# The package has a system user, so that files in /etc/meshnode can be readable by it alone.
UNIT_CHANGES = {"/usr/local/bin/meshnode": "/usr/bin/meshnode", "DynamicUser=yes\n": ""}


def build_deb(bundle: Bundle, scratch: Path) -> Path:
    top = scratch / "deb"
    for part in ("lib", "libexec"):
        shutil.copytree(bundle.directory / part, top / "usr/lib/meshnode" / part)
    (top / "usr/bin").mkdir()
    (top / "usr/bin/meshnode").symlink_to("../lib/meshnode/libexec/meshnode")
    copy_text(ROOT / "cluster/systemd/meshnode.service", top / "lib/systemd/system/meshnode.service", UNIT_CHANGES)
    copy_text(ROOT / "cluster/systemd/meshnode-backup", top / "usr/bin/meshnode-backup", mode=0o755)
    for unit, changes in ("meshnode-backup.service", {"/usr/local/bin/": "/usr/bin/"}), ("meshnode-backup.timer", {}):
        copy_text(ROOT / "cluster/systemd" / unit, top / "lib/systemd/system" / unit, changes)
    for name in "gpu.conf", "gpu-amd-intel.conf", "sandbox.conf":
        copy_text(ROOT / "cluster/systemd" / name, top / "usr/share/meshnode" / name)
    # Its name sorts before an operator's drop-ins, so that theirs prevail.
    copy_text(ROOT / "cluster/systemd/sandbox.conf", top / "lib/systemd/system/meshnode.service.d/10-sandbox.conf")
    copy_text(ROOT / "cluster/apparmor/meshnode", top / "usr/share/meshnode/apparmor/meshnode")
    copy_text(bundle.licences, top / "usr/share/doc/meshnode/copyright")
    write(top / "usr/share/man/man1/meshnode.1.gz", gzip.compress(man_page(bundle).encode(), mtime=0))
    for shell, path in COMPLETIONS.items():
        write(top / path, run(bundle.program, "completion", shell))
    # It may come to hold the keys of model providers, and only systemd reads it.
    copy_text(FILES / "debian/meshnode.env", top / "etc/meshnode/meshnode.env", mode=0o600)
    (top / "etc/meshnode/definitions").mkdir()

    architecture = run("dpkg", "--print-architecture").strip()
    values = {
        "@VERSION@": bundle.version,
        "@ARCHITECTURE@": architecture,
        "@GLIBC_MINOR@": str(bundle.glibc_minor),
        "@KIB@": str(sum(file.lstat().st_size for file in top.rglob("*")) // 1024),
    }
    copy_text(FILES / "debian/control", top / "DEBIAN/control", values)
    write(top / "DEBIAN/conffiles", "/etc/meshnode/meshnode.env\n")
    for script in ("postinst", "prerm", "postrm"):
        copy_text(FILES / "debian" / script, top / "DEBIAN" / script, mode=0o755)

    target = scratch / f"meshnode_{bundle.version}_{architecture}.deb"
    run("dpkg-deb", "--root-owner-group", "-Zzstd", "-z9", "--build", top, target)
    return target
