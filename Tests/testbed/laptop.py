"""Runs the manual's two commands for a Mac or Windows: `dev` in one container, and `deploy` to a node in another.

The project has a lock, a private wheel, and a .venv that works only on its laptop.
"""

import os
import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from check import DOCKER, IMAGE, PROJECT, Failure, run, say, wait_until

GUIDE = Path(__file__).resolve().parents[2] / "docs/guides/installing.md"
SECONDS = 600
WHEEL = "billing-1-py3-none-any.whl"
PYPROJECT = f"""[project]
name = "shop"
version = "1"
requires-python = ">=3.10"
dependencies = ["billing"]
[tool.uv.sources]
billing = {{path = "{WHEEL}"}}
"""
AGENT = """
import billing
from meshnode import Mesh
mesh = Mesh()

@mesh.agent
async def shop(text: str) -> str:
    return billing.ORIGIN + " first"
"""
DEV, NODE, VOLUME = (f"{PROJECT}-laptop-{name}" for name in ("dev", "node", "data"))


def documented() -> list[str]:
    """With this test's image, names and port, and without a terminal."""
    section = GUIDE.read_text().partition("## On a Mac or Windows")[2]
    changes = {"docker run": f"{DOCKER} run", " -it ": " ", "--name dev": f"--name {DEV}", "shop-dev:": f"{VOLUME}:"}
    changes |= {"127.0.0.1:7950:": "127.0.0.1::"}
    commands = [re.sub(r" meshnode( |$)", rf" {IMAGE}\1", line) for line in re.findall(r"(?m)^docker run .*", section)]
    for old, new in changes.items():
        commands = [command.replace(old, new) for command in commands]
    return commands


def write_project(project: Path) -> None:
    (project / ".venv/bin").mkdir(parents=True)
    (project / ".venv/bin/python").symlink_to("/opt/homebrew/bin/python3")
    (project / "pyproject.toml").write_text(PYPROJECT)
    (project / "shop.py").write_text(AGENT)
    with zipfile.ZipFile(project / WHEEL, "w") as wheel:
        wheel.writestr("billing.py", "ORIGIN = 'wheel'")
        wheel.writestr("billing-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: billing\nVersion: 1\n")
        wheel.writestr("billing-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("billing-1.dist-info/RECORD", "")
    mounted = "--rm", "--user", str(os.getuid()), "--volume", f"{project}:/shop", "--workdir", "/shop"
    lock = "lock", "--offline", "--no-cache", "--python", "/usr/bin/python3"
    run(DOCKER, "run", *mounted, "--entrypoint", "/opt/meshnode/uv", IMAGE, *lock)


def inside(container: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([DOCKER, "exec", container, *words], capture_output=True, text=True, timeout=SECONDS)


def answers(container: str, text: str) -> bool:
    return text in inside(container, "meshnode", "run", "shop", "hello").stdout


def check_dev(command: str, project: Path) -> None:
    before = sorted(project.rglob("*"))
    process = subprocess.Popen(["sh", "-c", command], cwd=project)
    wait_until("dev answers", lambda: process.poll() is not None or answers(DEV, "wheel first"), SECONDS)
    if process.poll() is not None:
        raise Failure(f"dev has exited with {process.returncode}")
    (project / "shop.py").write_text(AGENT.replace("first", "second"))
    wait_until("dev runs the saved file", lambda: answers(DEV, "wheel second"), SECONDS)
    token = inside(DEV, "cat", "/data/admin.token").stdout.strip()
    access = "--env", f"MESHNODE_NODE=http://{address(DEV)}:7950", "--env", f"MESHNODE_ADMIN_TOKEN={token}"
    run(DOCKER, "run", "--rm", *access, IMAGE, "agents")
    run(DOCKER, "kill", "--signal", "INT", DEV)
    if process.wait(SECONDS) != 0 or sorted(project.rglob("*")) != before:
        raise Failure(f"dev has exited with {process.returncode}, and the project has {list(project.rglob('*'))}")
    say("dev runs the project, and follows a change")


def address(container: str) -> str:
    return run(DOCKER, "inspect", "--format", "{{.NetworkSettings.IPAddress}}", container).stdout.strip()


def check_deploy(command: str, project: Path) -> None:
    run(DOCKER, "run", "--detach", "--name", NODE, IMAGE)
    wait_until("the node is up", lambda: inside(NODE, "meshnode", "agents").returncode == 0, SECONDS)
    key = re.findall(r"mnk_\S+", inside(NODE, "meshnode", "apikey", "create", "deploy", "--role", "admin").stdout)[0]
    shell = os.environ | {"MESHNODE_NODE": f"http://{address(NODE)}:7950", "MESHNODE_API_KEY": key}
    done = subprocess.run(
        ["sh", "-c", command], cwd=project, env=shell, capture_output=True, text=True, timeout=SECONDS
    )
    if "shop now runs" not in done.stdout or "uv installs uv.lock" not in done.stderr or not answers(NODE, "wheel"):
        raise Failure(f"the deploy has said:\n{done.stdout}{done.stderr}")
    say("deploy sends the project to a node, where the image's uv installs it")


def main() -> None:
    dev, deploy = documented()
    try:
        with tempfile.TemporaryDirectory() as directory:
            write_project(project := Path(directory, "shop"))
            check_dev(dev, project)
            check_deploy(deploy, project)
    except Failure as failure:
        sys.exit(f"laptop: {failure}")
    finally:
        run(DOCKER, "rm", "--force", "--volumes", DEV, NODE, allow=(0, 1))
        run(DOCKER, "volume", "rm", VOLUME, allow=(0, 1))


if __name__ == "__main__":
    main()
