"""A machine in qemu, under software emulation, whose power can be cut."""

import base64
import contextlib
import ctypes
import json
import os
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from guest_image import ADDRESSES, DISK_BYTES, HOST_ADDRESS, mac_address
from meshlocal import Failure, wait_until
from real_model import run

# Emulated code is tens of times slower than real code. So that the timeouts of meshnode and systemd can stay as they
# are shipped, the guests' clocks run this many times slower than real time.
SLOWDOWN = 8
FAKETIME = Path("/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1")
BEGINNING = time.time()
PATIENCE = 2400
CLONE_NEWNET = 0x4000_0000
KERNEL_FLAGS = "root=/dev/vda ro console=ttyS0 quiet no_timer_check tsc=reliable"
# These save CPU time. With random addresses, qemu would translate each program again at each of its starts.
KERNEL_FLAGS += " norandmaps mitigations=off init_on_alloc=0 audit=0 cryptomgr.notests"


def enter_own_network() -> None:
    """Moves this process to a new network namespace, which has a switch for the guests and no route elsewhere."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise Failure(f"no network namespace can be made: {os.strerror(ctypes.get_errno())}")
    run("ip", "link", "set", "lo", "up")
    # Without an address of its own, a bridge takes that of a port.
    run("ip", "link", "add", "switch", "address", "52:54:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{HOST_ADDRESS}/24", "dev", "switch")
    for name in ADDRESSES:
        run("ip", "tuntap", "add", name, "mode", "tap")
        run("ip", "link", "set", name, "master", "switch", "up")


class Guest:
    def __init__(self, name: str, image: Path, scratch: Path, logs: Path, seed_url: str) -> None:
        self.name, self.address, self.image, self.logs, self.seed_url = name, ADDRESSES[name], image, logs, seed_url
        self.disk, self.disk_socket, self.agent = (scratch / f"{name}.{end}" for end in ("qcow2", "nbd", "agent"))
        self.processes: list[subprocess.Popen[bytes]] = []
        self.boots = 0
        run("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image / "disk", self.disk)
        os.truncate(self.disk, DISK_BYTES)  # A file cannot grow over NBD.

    def spawn(self, *command: str | Path) -> None:
        with (self.logs / f"{self.name}.{self.boots}.console").open("ab") as log:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def power_on(self) -> None:
        self.boots += 1
        # In each of qemu's own cache modes, an unflushed write reaches this machine's page cache and survives a kill.
        # nbdkit keeps it in a temporary file until the guest flushes, as a disk's volatile cache does.
        self.disk_socket.unlink(missing_ok=True)
        server = ["--exit-with-parent", "--unix", str(self.disk_socket), "--filter=cache"]
        self.spawn("nbdkit", *server, "file", self.disk, "cache=writeback")
        wait_until(f"the disk of {self.name} is served", self.disk_socket.exists)
        # cloud-init has its work only at the first boot, and is most of the cost of a later one.
        cloud = f"ds=nocloud-net;s={self.seed_url}" if self.boots == 1 else "cloud-init=disabled"
        now = time.gmtime(BEGINNING + (time.time() - BEGINNING) / SLOWDOWN)
        options = {
            "-machine": "q35,accel=tcg",
            "-cpu": "qemu64",
            "-rtc": time.strftime("base=%Y-%m-%dT%H:%M:%S,clock=vm", now),
            "-m": "1536",
            "-display": "none",
            "-serial": "stdio",
            "-kernel": str(self.image / "vmlinuz"),
            "-initrd": str(self.image / "initrd.img"),
            "-append": f"{KERNEL_FLAGS} {cloud}",
            "-drive": f"file=nbd+unix:///?socket={self.disk_socket},format=qcow2,if=virtio,cache=writeback",
            "-netdev": f"tap,id=wire,ifname={self.name},script=no,downscript=no",
            "-chardev": f"socket,id=agent,path={self.agent},server=on,wait=off",
        }
        devices = [f"virtio-net-pci,netdev=wire,mac={mac_address(self.name)},romfile=", "virtio-rng-pci"]
        devices += ["virtio-serial-pci", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"]
        flags = [part for pair in [*options.items(), *(("-device", each) for each in devices)] for part in pair]
        slowed = ["env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME=+0 x{1 / SLOWDOWN}"]
        self.spawn("setpriv", "--pdeathsig", "KILL", *slowed, "qemu-system-x86_64", "-nodefaults", "-no-reboot", *flags)

    def cut_power(self) -> None:
        # The disk goes last, so that the guest never sees an error of it.
        for process in reversed(self.processes):
            process.kill()
        for process in self.processes:
            process.wait()
        self.processes = []

    def ask(self, command: str, arguments: dict[str, Any], seconds: float = PATIENCE) -> Any:
        """Sends one command to qemu's agent in the guest."""
        if not self.processes or any(process.poll() is not None for process in self.processes):
            raise Failure(f"{self.name} is off; see {self.logs}/{self.name}.{self.boots}.console")
        request = {"execute": command, "arguments": arguments, "id": time.monotonic_ns()}
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(seconds)
            connection.connect(str(self.agent))
            connection.sendall(json.dumps(request).encode() + b"\n")
            # The answer to an earlier request that has timed out may come first.
            for answer in map(json.loads, connection.makefile()):
                if answer.get("id") == request["id"] and "return" in answer:
                    return answer["return"]
                if answer.get("id") == request["id"]:
                    raise Failure(f"{self.name} refuses {command}: {answer['error']}")
        raise Failure(f"{self.name} did not answer {command}")

    def wait_booted(self) -> None:
        def answers() -> bool:
            with contextlib.suppress(OSError):
                return bool(self.ask("guest-ping", {}, seconds=10) == {})
            return False

        wait_until(f"{self.name} boots", answers, PATIENCE, poll=1)

    def attempt(self, script: str, seconds: float = PATIENCE) -> tuple[int, str]:
        """Runs a script as root, and returns its exit status and all its output."""
        arguments = {"path": "/bin/sh", "arg": ["-ec", f"exec 2>&1; cd /root\n{script}"], "capture-output": True}
        process = self.ask("guest-exec", arguments)

        def ended() -> Any:
            state = self.ask("guest-exec-status", process)
            return state if state["exited"] else None

        state = wait_until(f"{self.name} runs {script}", ended, seconds, poll=0.3)
        return state.get("exitcode", -1), base64.b64decode(state.get("out-data", "")).decode(errors="replace")

    def shell(self, script: str) -> str:
        status, output = self.attempt(script)
        if status != 0:
            raise Failure(f"on {self.name}, this ended with {status}:\n{script}\n{output}")
        return output

    def save_journal(self) -> None:
        with contextlib.suppress(Failure, OSError):
            self.ask("guest-ping", {}, seconds=60)
            _, text = self.attempt("journalctl --no-pager; cat /var/log/cloud-init-output.log", seconds=300)
            (self.logs / f"{self.name}.journal").write_text(text)
