"""The disk of a lean Debian 12 machine with cloud-init and without meshnode. It is built once, and then cached."""

import hashlib
import shutil
import sys
from pathlib import Path

from real_model import cached, run

HOST_ADDRESS = "10.213.250.1"
ADDRESSES = {"node-a": "10.213.250.11", "node-b": "10.213.250.12", "node-c": "10.213.250.13"}
DISK_BYTES = 8 << 30
# The guests reach no mirror, so they already have what the cloud-init file, the package and the guide ask for.
PACKAGES = "linux-image-cloud-amd64 systemd-sysv udev dbus cloud-init qemu-guest-agent e2fsprogs"
PACKAGES += " ca-certificates curl procps tzdata python3-venv"
WHEELS = ("aiohttp==3.14.5", "pydantic==2.14.4")
MASKED = "apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service"
MASKED += " fstrim.timer networking.service getty.target systemd-logind.service cloud-init-local.service"
MASKED += " dev-hugepages.mount dev-mqueue.mount sys-fs-fuse-connections.mount sys-kernel-config.mount"
MASKED += " sys-kernel-debug.mount sys-kernel-tracing.mount proc-sys-fs-binfmt_misc.automount systemd-binfmt.service"
MASKED += " modprobe@.service kmod-static-nodes.service systemd-sysusers.service systemd-network-generator.service"
INSTALL = f"""
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    {PACKAGES}
systemctl enable systemd-networkd
systemctl mask {MASKED}
apt-get clean
rm -r /var/lib/apt/lists/* /usr/sbin/policy-rc.d /etc/hostname
truncate --size 0 /etc/apt/sources.list /etc/resolv.conf /etc/machine-id
"""
# With one data source, cloud-init looks for no cloud's metadata service. Its other modules only take time.
CLOUD = """
datasource_list: [ NoCloud ]
network: {config: disabled}
cloud_init_modules: [write-files, set_hostname]
cloud_config_modules: [runcmd]
cloud_final_modules: [package-update-upgrade-install, scripts-user]
"""


def mac_address(name: str) -> str:
    return f"52:54:00:00:00:0{name[-1]}"


def files() -> dict[str, str]:
    hosts = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
    networks = {
        f"etc/systemd/network/{name}.network": f"[Match]\nMACAddress={mac_address(name)}\n"
        f"[Network]\nAddress={address}/24\nLinkLocalAddressing=no\n"
        for name, address in ADDRESSES.items()
    }
    return {
        **networks,
        "etc/hosts": f"127.0.0.1 localhost\n{hosts}",
        "etc/fstab": "/dev/vda / ext4 defaults 0 1\n",
        "etc/cloud/cloud.cfg.d/99_guest.cfg": CLOUD,
        "etc/initramfs-tools/conf.d/lean": "MODULES=list\nRESUME=none\n",
        "usr/share/initramfs-tools/modules.d/lean": "virtio_pci\nvirtio_blk\n",
        "usr/sbin/policy-rc.d": "#!/bin/sh\nexit 101\n",
    }


def build(directory: Path, scratch: Path) -> None:
    print(f"machines: building a Debian guest in {directory}", flush=True)
    root = scratch / "root"
    run("debootstrap", "--variant=minbase", "bookworm", root)
    for name, text in files().items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "usr/sbin/policy-rc.d").chmod(0o755)
    run("unshare", "--pid", "--fork", "--mount-proc", f"--root={root}", "sh", "-euc", INSTALL, LC_ALL="C")
    directory.mkdir()
    for name in "vmlinuz", "initrd.img":
        shutil.copyfile(next(root.glob(f"boot/{name}-*")), directory / name)
    run(
        "mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", root, directory / "disk", f"{DISK_BYTES >> 20}M"
    )

    # A listing of these directories is a package index, from which the nodes install the project's dependencies.
    download = ["download", "--quiet", "--only-binary=:all:", "--python-version", "3.11", "--dest", str(scratch)]
    run(sys.executable, "-m", "pip", *download, *WHEELS)
    for wheel in scratch.glob("*.whl"):
        project = directory / "simple" / wheel.name.split("-")[0].replace("_", "-").lower()
        project.mkdir(parents=True)
        shutil.copy(wheel, project)


def guest_image() -> Path:
    """A directory with `disk`, `vmlinuz`, `initrd.img` and `simple`."""
    recipe = repr((INSTALL, files(), WHEELS, DISK_BYTES))
    return cached(f"guest-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}", build)
