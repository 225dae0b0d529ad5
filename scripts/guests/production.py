"""An operator who sets up three machines with the cloud-init file and the production guide, and deploys a project."""

import hashlib
import http.client
import json
import re
import shutil
import ssl
import subprocess
from pathlib import Path
from typing import Any

from guest import PATIENCE, Guest
from guest_image import ADDRESSES, WHEELS
from ledger import Ledger
from meshlocal import Failure, Response, wait_until
from real_model import run

ROOT = Path(__file__).resolve().parents[2]
PYPROJECT = """
[project]
name = "shop"
version = "1"
requires-python = "==3.11.*"
dependencies = {dependencies}

[[tool.uv.index]]
url = "{index}"
default = true
"""


def say(text: str) -> None:
    print(f"machines: {text}", flush=True)


def replaced(text: str, values: dict[str, str]) -> str:
    for old, new in values.items():
        if old not in text:
            raise Failure(f"this no longer contains {old!r}; update scripts/guests:\n{text}")
        text = text.replace(old, new)
    return text


def guide(words: str) -> str:
    """The block of commands in the production guide that has these words."""
    blocks: list[str] = re.findall(r"(?s)```sh\n(.*?)```", (ROOT / "docs/guides/production.md").read_text())
    for block in blocks:
        if words in block:
            return block
    raise Failure(f"the production guide no longer has {words!r}; update scripts/guests")


class Production:
    def __init__(self, package: Path, image: Path, scratch: Path, logs: Path) -> None:
        self.files, self.project, self.key = scratch / "files", scratch / "shop", ""
        self.files.mkdir()
        self.project.mkdir()
        (self.files / "meshnode_0.deb").symlink_to(package)
        (self.files / "simple").symlink_to(image / "simple")
        self.ledger = Ledger(self.files)
        self.guests = [Guest(name, image, scratch, logs, f"{self.ledger.url}/{name}/") for name in ADDRESSES]
        # The operator's own machine has the same package.
        run("dpkg-deb", "--extract", package, scratch / "package")
        self.environment = {
            "PATH": f"{scratch}/package/usr/lib/meshnode/libexec:/usr/bin:/bin",
            "HOME": str(scratch),
            "MESHNODE_CA_FILE": str(self.files / "node.crt"),
        }

    def shell(self, script: str, directory: Path) -> str:
        """Runs commands on the operator's machine."""
        command = ["sh", "-ec", f"exec 2>&1\n{script}"]
        result = subprocess.run(
            command, cwd=directory, env=self.environment, stdout=subprocess.PIPE, text=True, timeout=2 * PATIENCE
        )
        if result.returncode != 0:
            raise Failure(f"this ended with {result.returncode}:\n{script}\n{result.stdout}")
        return result.stdout

    def request(self, guest: Guest, path: str, body: Any = None, **headers: str) -> Response | None:
        """None if the node does not answer."""
        context = ssl.create_default_context(cafile=self.files / "node.crt")
        connection = http.client.HTTPSConnection(guest.address, 7950, timeout=60, context=context)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers |= {"Authorization": f"Bearer {self.key}", "Content-Type": "application/json"}
        try:
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def wait_replicated(self) -> None:
        for guest in self.guests:
            wait_until(
                f"`meshnode status --replicated` succeeds on {guest.name}",
                lambda guest=guest: guest.attempt("meshnode status --replicated")[0] == 0,
                PATIENCE,
                poll=15,
            )

    def write_user_data(self) -> None:
        self.shell(guide("token --new"), self.files)
        values = {
            "JOIN_TOKEN": (self.files / "join.token").read_text().strip(),
            "https://files.example/meshnode.deb": f"{self.ledger.url}/meshnode_0.deb",
            "CHECKSUM": hashlib.sha256((self.files / "meshnode_0.deb").read_bytes()).hexdigest(),
            **{f"{name}.example": address for name, address in ADDRESSES.items()},
        }
        user_data = replaced((ROOT / "cluster/cloud-init/user-data.yaml").read_text(), values)
        for name in ADDRESSES:
            (self.files / name).mkdir()
            (self.files / name / "user-data").write_text(user_data)
            (self.files / name / "meta-data").write_text(f"instance-id: {name}\nlocal-hostname: {name}\n")
            (self.files / name / "vendor-data").touch()

    def boot(self, guests: list[Guest]) -> None:
        say(f"booting {', '.join(guest.name for guest in guests)}")
        for guest in guests:
            guest.power_on()
        for guest in guests:
            guest.wait_booted()

    def create_machines(self) -> None:
        self.write_user_data()
        self.boot(self.guests)
        result = "/run/cloud-init/result.json"
        for guest in self.guests:
            output = guest.shell(f"until [ -e {result} ]; do sleep 1; done; cat {result}")
            if json.loads(output)["v1"]["errors"]:
                raise Failure(f"cloud-init has failed on {guest.name}: {output}")
        say("cloud-init has installed the package")
        self.wait_replicated()
        say("the mesh has formed")

    def open_to_clients(self) -> None:
        say("following the production guide on each machine")
        names = ",".join(f"IP:{address}" for address in ADDRESSES.values())
        certificate = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mesh"
        self.shell(f"{certificate} -addext subjectAltName={names} -keyout node.key -out node.crt", self.files)
        download = f"curl -fsS --remote-name-all '{self.ledger.url}/{{join.token,node.crt,node.key}}'"
        for guest in self.guests:
            guest.shell(f"{download}\nln /var/cache/meshnode.deb meshnode_0.deb\n{guide('apt-get install')}")
        # cloud-init has already started the service, so the guide's last command does not.
        for guest in self.guests:
            guest.shell("systemctl restart --no-block meshnode")
        for guest in self.guests:
            guest.shell("systemctl start meshnode")  # Waits for the restart.
        self.wait_replicated()
        output = self.guests[0].shell(guide("apikey create"))
        self.key = re.findall(r"mnk_deploy_\S+", output)[0]
        print(output.replace(self.key, "KEY"))
        self.environment |= {"MESHNODE_NODE": f"https://{self.guests[0].address}:7950", "MESHNODE_API_KEY": self.key}

    def deploy(self) -> None:
        say("deploying a project with a uv.lock")
        shutil.copy(Path(__file__).with_name("guest_shop.py"), self.project / "shop.py")
        settings = PYPROJECT.format(dependencies=json.dumps(WHEELS), index=f"{self.ledger.url}/simple")
        (self.project / "pyproject.toml").write_text(settings)
        (self.project / "production.env").write_text(f"LEDGER_URL={self.ledger.url}/effects\n")
        values = {"node-a": self.guests[0].address, "mnk_deploy_…": self.key}
        print(self.shell(f"uv lock --quiet\n{replaced(guide('--env-file'), values)}", self.project))

    def update(self) -> None:
        say("deploying a second version")
        program = self.project / "shop.py"
        program.write_text(replaced(program.read_text(), {"VERSION = 1": "VERSION = 2"}))
        print(self.shell(guide("meshnode deploys"), self.project))

    def roll_back(self) -> None:
        say("rolling back")
        print(self.shell(guide("meshnode rollback"), self.project))
