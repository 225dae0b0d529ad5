"""Runs a real language model on this machine, for the demo and the tests.

Engines and models are installed below $MESHNODE_CACHE/models, so only the first use needs the network. Run as a
program, this installs what the process tests need.
"""

import contextlib
import fcntl
import http.client
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from meshlocal import Failure, wait_until

PROGRAMS = Path(__file__).resolve().parent.parent / "models"
USER_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
CACHE = Path(os.environ.get("MESHNODE_CACHE") or USER_CACHE / "meshnode") / "models"
HOST = "127.0.0.1"
INSTALL_SECONDS = 3600
LOAD_SECONDS = 600
CONDA_FLAGS = ["--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]


@dataclass(frozen=True)
class Model:
    name: str
    download_size: str
    publisher: str = "HuggingFaceTB"
    converter: str = "convert.py"


# Both are published by Hugging Face under Apache-2.0. Only the larger one is trained to call tools.
SMALL = Model("SmolLM2-135M-Instruct", "270 MB")
WITH_TOOLS = Model("SmolLM2-1.7B-Instruct", "3.4 GB")
# Also under Apache-2.0.
EMBEDDINGS = Model("all-MiniLM-L6-v2", "90 MB", "sentence-transformers", "convert_bert.py")


@dataclass(frozen=True)
class Server:
    """The fields of `spec.model.primary` that name a running model."""

    provider: str
    endpoint: str
    model: str


def say(text: str) -> None:
    print(f"model: {text}", file=sys.stderr, flush=True)


def run(*command: str | Path, **environment: str) -> None:
    try:
        subprocess.run(
            command, check=True, stdout=sys.stderr, env={**os.environ, **environment}, timeout=INSTALL_SECONDS
        )
    except subprocess.SubprocessError as error:
        raise Failure(f"{' '.join(map(str, command))} failed; its output is above") from error


def cached(name: str, install: Callable[[Path, Path], None]) -> Path:
    """The directory `name` in the cache. If it is not complete, `install(directory, scratch)` creates it."""
    directory = CACHE / name
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / ".complete").exists():
            shutil.rmtree(directory, ignore_errors=True)
            with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                install(directory, Path(scratch))
            (directory / ".complete").touch()
    return directory


def python_with(name: str, *packages: str) -> Path:
    """The interpreter of a virtual environment that has these packages."""

    def install(directory: Path, _: Path) -> None:
        say(f"installing {', '.join(packages)} from PyPI into {directory}")
        run(sys.executable, "-m", "venv", directory)
        run(directory / "bin/pip", "install", "--quiet", "--disable-pip-version-check", *packages)

    return cached(name, install) / "bin/python3"


def conda_client() -> str | None:
    return next(filter(None, map(shutil.which, ["micromamba", "mamba", "conda"])), None)


def python_with_transformers() -> Path | None:
    """With the SDK's dependencies. None without a conda client, since PyPI's PyTorch brings gigabytes of CUDA."""
    if (client := conda_client()) is None:
        return None

    def install(directory: Path, _: Path) -> None:
        packages = ["python=3.12", "pytorch-cpu=2.13.0", "transformers=5.17.0", "aiohttp", "pydantic"]
        say(f"installing {', '.join(packages)} from conda-forge into {directory}")
        run(client, "create", *CONDA_FLAGS, "--prefix", directory, *packages)

    return cached("transformers-5.17.0", install) / "bin/python3"


def from_conda(package: str, version: str, program: str, build: str = "cpu*") -> str | None:
    """A program from conda-forge, or None if there is no conda client."""
    if (client := conda_client()) is None:
        return None

    def install(directory: Path, scratch: Path) -> None:
        say(f"installing {package} {version} from conda-forge into {directory}")
        wanted = f"{package}={version}={build}"
        run(client, "create", *CONDA_FLAGS, "--prefix", directory, wanted, CONDA_PKGS_DIRS=str(scratch))

    return str(cached(f"{package}-{version}", install) / "bin" / program)


def model_file(model: Model) -> Path:
    def install(directory: Path, scratch: Path) -> None:
        python = python_with("converter", "gguf==0.19.0", "huggingface_hub")
        say(f"downloading {model.name} ({model.download_size}) into {directory}")
        directory.mkdir()
        run(python, PROGRAMS / model.converter, f"{model.publisher}/{model.name}", scratch, directory / "model.gguf")

    return cached(model.name, install) / "model.gguf"


def find_llama_server() -> str | None:
    return shutil.which("llama-server") or from_conda("llama.cpp", "9222", "llama-server")


def find_ollama() -> str | None:
    return shutil.which("ollama") or from_conda("ollama", "0.24.0", "ollama")


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


def answers(port: int, path: str) -> bool:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=10)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False


@contextlib.contextmanager
def server_process(command: list[str], port: int, health_path: str, **environment: str) -> Iterator[None]:
    """Starts a server and waits until it is healthy. Kills it and its children on exit."""
    with tempfile.NamedTemporaryFile() as log:
        process = subprocess.Popen(
            command, stdout=log, stderr=log, env={**os.environ, **environment}, start_new_session=True
        )

        def is_healthy() -> bool:
            if process.poll() is not None:
                output = Path(log.name).read_text(errors="replace")[-2000:]
                raise Failure(f"{command[0]} exited with {process.returncode}:\n{output}")
            return answers(port, health_path)

        try:
            wait_until(f"{command[0]} is healthy", is_healthy, LOAD_SECONDS, poll=0.2)
            yield
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


@contextlib.contextmanager
def serve_llama(command: list[str], model: Model, context_tokens: int = 4096) -> Iterator[Server]:
    file, port = model_file(model), free_port()
    # llama.cpp's threads spin while they wait for each other, so one core is left for the mesh.
    threads = min(8, max(1, len(os.sched_getaffinity(0)) - 1))
    flags = f"--host {HOST} --port {port} --ctx-size {context_tokens} --parallel 1 --threads {threads} --jinja".split()
    say(f"loading {model.name} into llama.cpp")
    with server_process([*command, "--model", str(file), *flags], port, "/health"):
        yield Server("openai_compat", f"http://{HOST}:{port}/v1", model.name)


@contextlib.contextmanager
def serve_ollama(program: str, model: Model) -> Iterator[Server]:
    """Starts a private Ollama, so that the user's own server and models are not touched."""
    file, port, name = model_file(model), free_port(), model.name.lower()
    home = CACHE / "ollama-home"
    home.mkdir(exist_ok=True)
    environment = {
        "HOME": str(home),
        "OLLAMA_HOST": f"{HOST}:{port}",
        "OLLAMA_MODELS": str(home / "models"),
        "OLLAMA_NO_CLOUD": "1",
    }

    def install(directory: Path, _: Path) -> None:
        directory.mkdir()
        (directory / "Modelfile").write_text(f"FROM {file}\n{(PROGRAMS / 'smollm2.Modelfile').read_text()}")
        run(program, "create", name, "--file", directory / "Modelfile", **environment)

    say(f"loading {model.name} into Ollama")
    with server_process([program, "serve"], port, "/api/version", **environment):
        cached(f"ollama-{name}", install)
        yield Server("ollama", f"http://{HOST}:{port}", name)


def serve(model: Model) -> contextlib.AbstractContextManager[Server]:
    """Serves a model with the first engine available: from PATH, from conda-forge, or from PyPI."""
    if program := shutil.which("ollama"):
        return serve_ollama(program, model)
    if program := shutil.which("llama-server"):
        return serve_llama([program], model)
    # conda-forge's Ollama is a tenth of the size of its llama.cpp, and twice as fast on a CPU.
    if program := find_ollama():
        return serve_ollama(program, model)
    python = python_with("xllamacpp", "xllamacpp==2026.10.11549")
    return serve_llama([str(python), str(PROGRAMS / "serve_binding.py")], model)


def install_for_tests() -> None:
    if program := find_llama_server():
        say(f"{program} will serve {model_file(SMALL)}")
    else:
        say("neither llama-server nor a conda client is in PATH; the test with a real model will be skipped")


if __name__ == "__main__":
    try:
        install_for_tests()
    except Failure as failure:
        sys.exit(f"model: {failure}")
