"""Measures what a sandbox's proxy adds to a clone, an install and a download. Exits with 1 if a target is missed.

The servers speak HTTPS on loopback, so no latency hides the proxy's work. Each command times itself, and alternates
between the sandbox and the host. In both it writes to memory, and has the same priority.
"""

import argparse
import json
import random
import statistics
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

from agent_client import apply
from agents import Figure
from git_server import GitServer
from meshlocal import Failure, Mesh, Node
from scripted import Call, ModelHandler, ScriptedServer
from site_server import Site, python_index

TIME_TARGET, MEMORY_TARGET_MIB = 1.3, 32
SECONDS_MAX = 600
PACKAGES = 10


def obey(request: Any) -> list[Any]:
    last = request.body["messages"][-1]
    return [
        last["content"] if last["role"] == "tool" else Call("run_code", {"language": "shell", "code": last["content"]})
    ]


def define(node: Node, urls: list[str]) -> None:
    primary = {"provider": "openai_compat", "endpoint": ScriptedServer(ModelHandler, [obey]).url + "/v1", "model": "m"}
    config = {"network": [{"url": url} for url in urls]}
    tool = {"name": "run_code", "type": "builtin", "timeout": SECONDS_MAX, "config": config}
    spec = {"model": {"primary": primary}, "tools": [tool]}
    definition = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "bench"}, "spec": spec}
    apply([node], "bench", json.dumps(definition))


def timed(command: str) -> str:
    return f"cd; TIMEFORMAT=%R; time {command}"


def in_sandbox(node: Node, command: str) -> float:
    run = node.request("POST", "/v1/agents/bench/run", json.dumps({"input": timed(command)}), timeout=SECONDS_MAX)
    try:
        return float(run.json["output"])
    except (KeyError, TypeError, ValueError):
        raise Failure(f"{command} has failed in the sandbox: {run.body[:1000]!r}") from None


def on_host(certificate: Path, command: str) -> float:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as home:
        variables = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": home, "TMPDIR": home, "GIT_CONFIG_NOSYSTEM": "1"}
        variables |= {"PIP_DISABLE_PIP_VERSION_CHECK": "1", "PIP_CONFIG_FILE": "/dev/null"}
        variables |= dict.fromkeys(["GIT_SSL_CAINFO", "PIP_CERT", "CURL_CA_BUNDLE"], str(certificate))
        words = ["nice", "-n5", "bash", "-c", timed(command)]
        return float(subprocess.run(words, env=variables, check=True, capture_output=True).stderr.split()[-1])


def send_gibibyte(handler: Any) -> None:
    handler.send_head(200, {}, 1 << 30)
    for _ in range(1024):
        handler.wfile.write(bytes(1 << 20))


def measure(mesh: Mesh, git: GitServer, site: Site, rounds: int) -> list[Figure]:
    generator = random.Random(1)
    url = git.create("shop.git", {f"{n // 50}/{n}.txt": generator.randbytes(4096).hex() for n in range(5_000)})
    modules = sorted(Path(sysconfig.get_path("stdlib")).glob("*.py"))
    names = [f"package{number}" for number in range(PACKAGES)]
    for number, name in enumerate(names):
        site.pages |= python_index(
            name, {f"{name}/{each.name}": each.read_bytes() for each in modules[number::PACKAGES]}
        )
    node = mesh.create("alpha", environment={"SSL_CERT_FILE": str(git.certificate)})
    define(node, [url, site.url])

    in_sandbox(node, "true")
    before = node.mebibytes("VmRSS")
    # This resets the peak.
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    download = f"curl -sSf -o /dev/null {site.url}/large"
    figures = [
        Figure("download of 1 GiB", in_sandbox(node, download), "s"),
        Figure("the same without the proxy", on_host(git.certificate, download), "s"),
        Figure("added to the daemon's peak memory", node.mebibytes() - before, "MiB", MEMORY_TARGET_MIB),
    ]
    for name, command in {
        "git clone of 5,000 files with 39 MiB": f"git clone -q {url}",
        f"pip install of {PACKAGES} packages": f"python3 -m pip install -q -i {site.url}/simple -t x {' '.join(names)}",
    }.items():
        pairs = [(in_sandbox(node, command), on_host(git.certificate, command)) for _ in range(rounds)]
        figures += [
            Figure(f"{name}, p50", statistics.median(inside for inside, _ in pairs), "s"),
            Figure("per the time without the proxy, p50", statistics.median(a / b for a, b in pairs), "x", TIME_TARGET),
        ]
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench network", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="of the clone and of the install")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    with (
        Mesh() as mesh,
        GitServer(mesh.folder / "git", tls=True) as git,
        Site({"/large": send_gibibyte}, git.tls) as site,
    ):
        figures = measure(mesh, git, site, options.rounds)
    print(*figures, sep="\n")
    sys.exit(any(figure.is_missed for figure in figures))


if __name__ == "__main__":
    main()
