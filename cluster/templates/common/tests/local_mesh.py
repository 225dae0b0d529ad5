"""Runs a copy of this project on a temporary node, with a fake model in place of each real one."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from fake_model import FakeModel

from meshnode import SyncClient

PROJECT = Path(__file__).resolve().parents[1]
TIMEOUT_SECONDS = 120
# The field spec.model or spec.embeddings of a definition, with the lines that belong to it.
MODEL_FIELD = re.compile(r"^  (model|embeddings):.*(?:\n(?:   .*| *#.*|$))*", re.MULTILINE)


@dataclass
class LocalMesh:
    directory: Path
    """The copy of the project."""
    environment: dict[str, str]
    """The variables with which a program finds the node."""
    client: SyncClient
    model: FakeModel

    def command(self, *arguments: str) -> str:
        """Runs `meshnode` with these arguments in the copy, and returns what it prints."""
        result = subprocess.run(
            [program(), *arguments],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout


@contextlib.contextmanager
def local_mesh(change: Callable[[str], str] = lambda text: text) -> Iterator[LocalMesh]:
    """`change` rewrites the text of each definition in the copy."""
    with contextlib.ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="meshnode-")))
        model = stack.enter_context(FakeModel())
        threading.Thread(target=model.serve_forever, daemon=True).start()
        stack.callback(model.shutdown)

        directory, data, log = scratch / "project", scratch / "data", scratch / "dev.log"
        shutil.copytree(PROJECT, directory, ignore=shutil.ignore_patterns(".git", ".venv", "venv", "node_modules"))
        for definition in directory.glob("*.yaml"):
            definition.write_text(change(definition.read_text()))
            use_model(definition, model.url)

        environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE_")}
        environment |= {"MESHNODE_DATA": str(data / "alpha"), "MESHNODE_PYTHON": sys.executable}
        command = [program(), "dev", "--nodes=1", f"--data={data}", "--http=127.0.0.1:0"]
        output = stack.enter_context(log.open("wb"))
        dev = subprocess.Popen(command, cwd=directory, env=environment, stdout=output, stderr=output)
        stack.callback(dev.wait)
        stack.callback(dev.terminate)
        wait_until_ready(dev, log)
        yield LocalMesh(directory, environment, stack.enter_context(SyncClient(data=data / "alpha")), model)


def program() -> str:
    path = os.pathsep.join([os.environ.get("PATH", ""), str(Path(sys.executable).parent)])
    found = shutil.which(os.environ.get("MESHNODE", "meshnode"), path=path)
    assert found, "these tests need the program meshnode; put it on the PATH, or name it in MESHNODE"
    return os.path.abspath(found)


def use_model(definition: Path, url: str) -> None:
    fake = f'{{provider: openai_compat, endpoint: "{url}", model: fake}}'
    fields = {"model": f"  model: {{primary: {fake}}}\n", "embeddings": f"  embeddings: {fake}\n"}
    original = definition.read_text()
    text, count = MODEL_FIELD.subn(lambda field: fields[field[1]], original)
    needed = len(re.findall(r"^kind: *(?:Agent|RAGPipeline)\b", original, re.MULTILINE))
    assert count >= needed, f"cannot replace the model in {definition.name}; indent the fields of spec by two spaces"
    definition.write_text(text)


def wait_until_ready(dev: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while "\nReady." not in (text := log.read_text(errors="replace")):
        is_starting = dev.poll() is None and "\nNot ready" not in text and time.monotonic() < deadline
        assert is_starting, f"meshnode dev has not become ready:\n{text}"
        time.sleep(0.1)
