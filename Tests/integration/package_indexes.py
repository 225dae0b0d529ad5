"""Indexes for Python and a registry for Node on loopback, and the real tools that make locks from them."""

import base64
import functools
import hashlib
import http.server
import json
import os
import site
import subprocess
import sys
import tarfile
import threading
import zipfile
from pathlib import Path

import real_model
from deployment_support import conda_program, run
from typescript_support import NODE

UV = "0.14.0"
# A build backend that needs no index. It packs the files of its directory.
BACKEND = """
import pathlib, zipfile
def build_wheel(directory, *_, **__):
    name, version = pathlib.Path("about").read_text().split()
    file, info = f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info/"
    with zipfile.ZipFile(f"{directory}/{file}", "w") as wheel:
        for path in pathlib.Path().glob(name + ".py"):
            wheel.write(path)
        wheel.writestr(info + "METADATA", f"Metadata-Version: 2.1\\nName: {name}\\nVersion: {version}\\n")
        wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n")
        wheel.writestr(info + "RECORD", "")
    return file
build_editable = build_wheel
"""
BUILD_SYSTEM = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'


def python_tool(name: str) -> Path:
    return real_model.python_with(f"uv-{UV}-poetry", f"uv=={UV}", "poetry==2.5.4").with_name(name)


def pnpm() -> Path:
    return Path(conda_program("pnpm", "10.33.0", "pnpm"))


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


class Files(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


class Indexes:
    """`public` is the nodes' default index, and has a stranger's package for each of those in `team`."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Files, directory=str(root)))
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        for index in "public", "team":
            # These lead to the real packages.
            for name, version in ("aiohttp", "3.99"), ("pydantic", "2.99"):
                self.publish(index, name, version, files={f"{name}.pth": site.getsitepackages()[0]})
            for name in "tax", "windows", "checker", "pdf", "tracked", "ledger":
                self.publish(index, name, "1.0")
            self.publish(index, "billing", "1.0", "tax", "windows; sys_platform == 'win32'", "pdf; extra == 'pdf'")
        self.sdk = self.publish("downloads", "meshnode", "0.5.0", "aiohttp", "pydantic", files={})

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def variables(self, *programs: Path) -> dict[str, str]:
        """For a node or a tool that has these programs, and reaches only these indexes."""
        (place := self.root / "-".join(["bin", *(each.name for each in programs)])).mkdir(exist_ok=True)
        for program in programs:
            if not (place / program.name).exists():
                (place / program.name).symlink_to(program)
        variables = dict.fromkeys(("PIP_INDEX_URL", "UV_DEFAULT_INDEX"), self.url + "/public")
        variables |= {"PIP_CONFIG_FILE": os.devnull, "PIP_FIND_LINKS": "", "PIP_NO_INDEX": "0", "UV_OFFLINE": "0"}
        variables |= {"UV_PYTHON_DOWNLOADS": "never", "UV_NO_CACHE": "1", "POETRY_KEYRING_ENABLED": "false"}
        variables |= {"npm_config_registry": self.url + "/npm/", "npm_config_update_notifier": "false"}
        variables |= {"npm_config_audit": "false", "npm_config_fetch_retries": "0", "MESHNODE_NODEJS": str(NODE)}
        home = {"HOME": str(self.root), "XDG_CACHE_HOME": str(self.root / "cache"), "PYENV_ROOT": str(self.root)}
        return variables | home | {"PATH": f"{place}:{NODE.parent}:/usr/bin:/bin", "MESHNODE_PYTHON": sys.executable}

    def publish(self, index: str, name: str, version: str, *needs: str, files: dict | None = None) -> Path:
        (directory := self.root / index / name).mkdir(parents=True, exist_ok=True)
        file, info = directory / f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info/"
        about = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\nProvides-Extra: pdf\n"
        with zipfile.ZipFile(file, "w") as wheel:
            for path, content in ({f"{name}.py": f"ORIGIN = {index!r}"} if files is None else files).items():
                (entry := zipfile.ZipInfo(path)).external_attr = 0o100755 << 16
                wheel.writestr(entry, content)
            wheel.writestr(info + "METADATA", about + "".join(f"Requires-Dist: {each}\n" for each in needs))
            wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
            wheel.writestr(info + "RECORD", "")
        hashes = {each.name: hashlib.sha256(each.read_bytes()).hexdigest() for each in directory.glob("*.whl")}
        links = [f'<a href="{name}#sha256={digest}">{name}</a>' for name, digest in hashes.items()]
        (directory / "index.html").write_text("\n".join(links))
        return file

    def commit(self, text: str) -> str:
        """Changes the package `tracked` in its repository, and returns the URL of that."""
        project = f'[project]\nname = "tracked"\nversion = "1"\n{BUILD_SYSTEM}'
        files = {"pyproject.toml": project, "backend.py": BACKEND, "about": "tracked 1"}
        write(place := self.root / "tracked.git", files | {"tracked.py": f"ORIGIN = {text!r}"})
        git = "git", "-C", place, "-c", "user.name=test", "-c", "user.email=test@example.com"
        for words in ["init", "--initial-branch=main"], ["add", "."], ["commit", "--message", text]:
            run(*git, *words)
        return place.as_uri()

    def publish_for_node(self, name: str, version: str, source: Path | None = None, **fields: object) -> Path:
        about = {"name": name, "version": version, **fields}
        if source is None:
            source = self.root / f"sources/{name}-{version}"
            write(source, {"package.json": json.dumps(about), "index.js": "#!/usr/bin/env node\n"})
        with tarfile.open(file := self.root / f"{name}-{version}.tgz", "w:gz", compresslevel=1) as archive:
            archive.add(source, "package")
        integrity = "sha512-" + base64.b64encode(hashlib.sha512(file.read_bytes()).digest()).decode()
        page = self.root / "npm" / name
        versions = json.loads(page.read_text())["versions"] if page.exists() else {}
        versions[version] = about | {"dist": {"tarball": f"{self.url}/{file.name}", "integrity": integrity}}
        write(page.parent, {name: json.dumps({"name": name, "dist-tags": {"latest": version}, "versions": versions})})
        return file

    def tool(self, directory: Path, *command: str | Path, **variables: str) -> str:
        """Runs a tool as on the laptop of the project's author."""
        own = self.variables(python_tool("uv"), python_tool("poetry"), pnpm()) | variables
        own |= {"POETRY_VIRTUALENVS_IN_PROJECT": "true", "POETRY_CACHE_DIR": str(self.root / "cache" / directory.name)}
        return run(*command, cwd=directory, env=own, stdin=subprocess.DEVNULL).stdout
