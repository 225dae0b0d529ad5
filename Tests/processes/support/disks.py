"""Disks of one's own: a small file system in a mount namespace, that can be filled. Needs root."""
import os
import pathlib
import subprocess

from namespaces import is_lacking

MIB = 1 << 20


def unavailable():
    if os.geteuid() != 0:
        return "mounting a small disk needs root"
    probe = subprocess.run(
        ["unshare", "--mount", "sh", "-c", "mount -t tmpfs -o size=1m none /mnt"], capture_output=True, text=True)
    if probe.returncode != 0 and not is_lacking(probe.stderr):
        raise RuntimeError(f"a small disk cannot be mounted: {probe.stderr.strip()}")
    return None if probe.returncode == 0 else f"no mount namespace can be made: {probe.stderr.strip()}"


class SmallDisk:
    """Where a node runs: `data` is a file system of its own, seen from outside through the process."""

    address = "127.0.0.1"

    def __init__(self, data, mib):
        """Without `mib`, it is a file system that reports no size."""
        self.data = data
        kind = f"tmpfs -o size={mib}m" if mib else "ramfs"
        # Kept by a process that does nothing else, so that it outlives the node's restarts.
        self.holder = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", f"mount -t {kind} none '{data}' && echo && exec sleep 10000"],
            stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.prefix = ["nsenter", f"--mount=/proc/{self.holder.pid}/ns/mnt"]
        self.inside = pathlib.Path(f"/proc/{self.holder.pid}/root{data}")

    @property
    def free(self):
        room = os.statvfs(self.inside)
        return room.f_bavail * room.f_frsize

    def fill(self, until):
        """Leaves so many bytes free, or none."""
        # The node may take the last block first, and closing would then fail on what is left in a buffer.
        with open(self.inside / "filler", "ab", buffering=0) as file:
            try:
                while self.free > until:
                    file.write(b"x" * min(MIB, self.free - until))
            except OSError:
                pass  # full is what was asked for

    def empty(self):
        (self.inside / "filler").unlink()

    def command(self, *arguments):
        return subprocess.run(
            [*self.prefix, *map(str, arguments)], capture_output=True, text=True, timeout=120)

    def close(self):
        self.holder.kill()
        self.holder.wait()
        self.holder.stdout.close()


def small_node(case, name, mib):
    """A node of the test's mesh whose data directory is a file system of its own, and that disk. It is not started."""
    data = case.mesh.folder / name
    data.mkdir(mode=0o700)
    disk = SmallDisk(data, mib)
    case.addCleanup(disk.close)
    case.addCleanup(case.mesh.close)
    node = case.mesh.node(name, "--data", str(data), host=disk)
    # The directory as it is seen from here; the node's command line names its own.
    node.data = disk.inside
    return disk, node


def times_down(node):
    """How often its process has begun to wait for free space."""
    return node.log.read_text().count("the node is down until it has free space")


def wait_back(node):
    def is_ready():
        assert node.running, f"{node.name} has ended: {node.tail()}"
        try:
            return node.request("GET", "/readyz").status == 200
        except OSError:
            return False

    node.wait_until("it is back", is_ready, poll=0.2)
