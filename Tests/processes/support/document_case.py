"""A test case for the documents that agents read."""

import subprocess
import tempfile
from pathlib import Path
from typing import Any

from memory_support import MemoryCase
from support import PATIENCE


class DocumentCase(MemoryCase):
    def directory(self, files: dict[str, bytes]) -> Path:
        root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for name, content in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)
        return root

    def rag(self, directory: Path, *arguments: str, status: int = 0) -> subprocess.CompletedProcess[str]:
        command = [self.mesh.binary, "rag", *arguments, "--data", str(self.node.data)]
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=PATIENCE, check=False)
        self.assertEqual(result.returncode, status, result.stderr)
        return result

    def stored(self, pipeline: str) -> dict[str, str]:
        return {each["source"]: each["content"] for each in self.search(pipeline, "anything", top_k=100)}

    def read_file(self, directory: Path) -> dict[str, Any]:
        return {"name": "read_file", "type": "builtin", "config": {"directory": str(directory)}}
