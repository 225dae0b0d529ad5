"""A data directory on an ext4 file system whose writes can be made to hang. Needs root and a loop device."""

import os
import pathlib
import subprocess
import unittest

from disks import SmallDisk, unavailable

# The holder thaws the file system when its input ends, so a test that dies leaves no process that cannot be killed.
HOLDER = 'mount -o loop "$0" "$1" && chmod 700 "$1" && echo mounted && cat >/dev/null; fsfreeze --unfreeze "$1"'


class FreezableDisk(SmallDisk):
    def __init__(self, data, mib):
        self.data, image = data, data.with_suffix(".image")
        with image.open("wb") as file:
            file.truncate(mib << 20)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], check=True)
        self.holder = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", HOLDER, image, data],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        if not self.holder.stdout.readline():
            raise AssertionError(f"{image} cannot be mounted: {self.holder.communicate()[1].decode()}")
        self.enter = ["nsenter", f"--mount=/proc/{self.holder.pid}/ns/mnt"]
        self.prefix = self.enter
        self.inside = pathlib.Path(f"/proc/{self.holder.pid}/root{data}")

    def take_the_log(self):
        """The daemon's log goes to this disk too, so that a thread which logs hangs."""
        self.prefix = [*self.enter, "sh", "-c", 'exec "$@" 2>>"$0/log"', str(self.data)]

    def freeze(self):
        subprocess.run([*self.enter, "fsfreeze", "--freeze", self.data], check=True)

    def thaw(self):
        subprocess.run([*self.enter, "fsfreeze", "--unfreeze", self.data], check=False, stderr=subprocess.DEVNULL)

    def close(self):
        self.holder.communicate()


def has_loop_device() -> bool:
    free = subprocess.run(["losetup", "--find"], capture_output=True, text=True, check=False).stdout.strip()
    return os.access(free, os.W_OK)


def freezable_node(case, name, mib=512):
    """A node of the test's mesh that is not started yet, and its disk."""
    if reason := unavailable():
        raise unittest.SkipTest(reason)
    if not has_loop_device():
        raise unittest.SkipTest("NOT TESTED HERE: this machine has no loop device that root may use")
    data = case.mesh.folder / name
    data.mkdir(mode=0o700)
    disk = FreezableDisk(data, mib)
    os.mkdir(disk.inside / "data", mode=0o700)
    case.addCleanup(disk.close)
    case.addCleanup(case.mesh.close)
    # Cleanups run in reverse, and a process that waits for a frozen disk cannot end.
    case.frozen = [*getattr(case, "frozen", []), disk]
    case.addCleanup(lambda: [each.thaw() for each in case.frozen])
    node = case.mesh.node(name, "--data", str(data / "data"), host=disk)
    node.data = disk.inside / "data"
    return disk, node
