"""Container images that are made of this machine's programs, and a registry on loopback that asks for a password."""

import json
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from deployment_support import run
from support import wait_until

LOGIN = "ann:correct-horse-battery"
SHELL_TOOLS = "bash", "cat", "ls", "env", "id", "touch", "curl"


class Image:
    """An OCI layout, whose layers are added one by one."""

    def __init__(self, parent: Path) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=parent))
        self.name = f"{self.folder}/layout:image"
        run("umoci", "init", "--layout", self.folder / "layout")
        run("umoci", "new", "--image", self.name)

    def add(self, script: str = "", programs: tuple[str | Path, ...] = ()) -> "Image":
        """The layer has the programs with their libraries, and what the script makes in its top directory."""
        top = Path(tempfile.mkdtemp(dir=self.folder))
        top.chmod(0o755)
        paths = [shutil.which(program) or program for program in programs]
        needed = re.findall(r"(/\S+) \(0x", run("ldd", *paths, check=False).stdout) if paths else []
        for path in {*map(str, paths), *needed}:
            target = top / ("usr" + path.removeprefix("/usr"))
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target)
        links = "for name in bin lib lib64; do ln -s usr/$name; done\n" if paths else ""
        run("bash", "-ec", links + script, cwd=top, timeout=600)
        run("tar", "-C", top, "--owner=999", "--group=999", "-cf", layer := self.folder / "layer.tar", ".")
        run("umoci", "raw", "add-layer", "--image", self.name, layer)
        shutil.rmtree(top)
        return self

    def configure(self, *options: str) -> "Image":
        run("umoci", "config", "--image", self.name, *options)
        return self

    def copy(self, target: str, *options: str) -> str:
        run("skopeo", "--insecure-policy", "copy", "--quiet", *options, "oci:" + self.name, target, timeout=600)
        return target

    def archive(self) -> str:
        return self.copy(f"docker-archive:{self.folder}/saved.tar")


def shell_image(parent: Path, version: str = "1") -> Image:
    return Image(parent).add(f"mkdir etc; echo {version} >etc/version", SHELL_TOOLS)


def web_image(parent: Path) -> Image:
    """Python with Flask, and PostgreSQL."""
    server = max(Path("/usr/lib/postgresql").glob("*/bin"))
    python = Path("/usr/bin/python3").resolve()
    modules = [*Path("/usr/lib", python.name, "lib-dynload").glob("*.so")]
    programs = (*SHELL_TOOLS, "sh", "python3", *(server / name for name in ("initdb", "pg_ctl", "postgres")), *modules)
    script = f"""
        tar -C / --exclude '*.a' --exclude bitcode --exclude 'llvmjit*' -c usr/lib/{python.name} usr/share/zoneinfo \
            {str(server.parent)[1:]}/lib usr/share/postgresql usr/lib/locale/C.utf8 | tar -x
        {sys.executable} -m pip install --quiet --target opt/packages flask pg8000"""
    image = Image(parent).add(
        script, tuple(python.with_name("python3") if each == "python3" else each for each in programs)
    )
    return image.configure("--config.env", f"PATH={server}:/usr/bin", "--config.env", "PYTHONPATH=/opt/packages")


class Registry:
    def __init__(self, parent: Path) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=parent))
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.host = f"127.0.0.1:{self.port}"
        run("htpasswd", "-Bbc", self.folder / "users", *LOGIN.split(":"))
        settings = {
            "version": 0.1,
            "storage": {"filesystem": {"rootdirectory": str(self.folder)}},
            "http": {"addr": self.host},
            "auth": {"htpasswd": {"realm": "test", "path": str(self.folder / "users")}},
        }
        (self.folder / "config.yml").write_text(json.dumps(settings))
        command = ["docker-registry", "serve", self.folder / "config.yml"]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_until("the registry listens", self.listens)

    def listens(self) -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def push(self, image: Image, name: str, *options: str) -> str:
        image.copy(f"docker://{self.host}/{name}", "--dest-tls-verify=false", "--dest-creds", LOGIN, *options)
        return f"{self.host}/{name}"

    def largest_blob(self, name: str) -> Path:
        links = (self.folder / "docker/registry/v2/repositories" / name / "_layers/sha256").iterdir()
        blobs = (self.folder / f"docker/registry/v2/blobs/sha256/{link.name[:2]}/{link.name}/data" for link in links)
        return max(blobs, key=lambda blob: blob.stat().st_size)
