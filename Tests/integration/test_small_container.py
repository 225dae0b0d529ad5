"""Extractors and other programs on a node with little memory."""

import subprocess
import types
import unittest
from concurrent.futures import ThreadPoolExecutor

import document_samples
from document_case import DocumentCase
from document_support import docx
from support import Mesh


@unittest.skipIf(subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode, "needs root")
class SmallContainer(DocumentCase):
    """A node without anydoc, which reads the files of a control group from a directory of the test."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        folder = cls.mesh.folder
        files = {"cgroup": "0::/", "mountinfo": f"1 1 0:1 / {folder} rw - cgroup2 cgroup2 rw"}
        files |= {"memory.max": str(400 << 20), "memory.oom.group": "1", "anydoc.py": "raise ImportError"}
        for name, text in files.items():
            (folder / name).write_text(text)
        script = 'for name in cgroup mountinfo; do mount --bind "$0/$name" /proc/$$/$name; done; exec "$@"'
        host = types.SimpleNamespace(
            prefix=("unshare", "-m", "sh", "-ec", script, str(folder)), address=cls.mesh.address
        )
        cls.node = cls.mesh.create("alpha", host=host, environment={"PYTHONPATH": str(folder)})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def test_a_missing_extractor_is_reported(self) -> None:
        name, root = self.pipeline(), self.directory({"a.rtf": document_samples.RTF, "b.docx": docx("28 days")})
        said = self.rag(root, "ingest", name, "a.rtf", "b.docx").stderr
        self.assertRegex(said, "a.rtf: skipped: .*needs anydoc.*pip install.*\n.*b.docx: .*warning: .*text boxes")
        self.assertEqual(self.stored(name), {"b.docx": "28 days"})

    def test_an_extractor_gets_a_share_of_the_memory(self) -> None:
        root = self.directory({"a.eml": b"Subject: long\n\n" + b"<" * (16 << 20)})
        self.assertIn("with 133 MiB of memory", self.rag(root, "ingest", self.pipeline(), ".", status=1).stderr)

    def test_the_node_kills_a_program_before_the_kernel_kills_both(self) -> None:
        usage = self.mesh.folder / "memory.current"
        grow = ["sh", "-c", f'echo {380 << 20} >"$0"; exec sleep 600', str(usage)]
        agent = self.agent_with({"name": "t", "type": "exec", "command": grow})
        with ThreadPoolExecutor() as pool:
            result = pool.submit(self.use, agent, "t")
            self.node.wait_until("the kill", lambda: "killed the largest program" in self.node.tail())
            usage.unlink()
            self.assertIn("signal 9", result.result())
