"""Agents with a workspace, whose model obeys its input as in sandbox_support.py, and the routes of their files."""

import base64
import io
import json
import tarfile
import tempfile
import threading
import unittest
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from access_support import AccessCase
from agent_support import NUMBERS
from sandbox_support import RUN_CODE, SandboxCase, obey
from scripted import Call, Status
from support import wait_until

WORKSPACE = {"name": "workspace", "type": "builtin"}
BROKEN = Status(400, {"error": {"message": "as planned"}})
REDACTING = {"input": [{"type": "pii_detection"}]}


@dataclass(frozen=True)
class Link:
    target: str


def read(path, **more):
    return ["read", {"path": path, **more}]


def write(path, content):
    return ["write", {"path": path, "content": content}]


def edit(path, old, new, **more):
    return ["edit", {"path": path, "old_string": old, "new_string": new, **more}]


def search(pattern=None, **more):
    return ["search", more if pattern is None else {"pattern": pattern, **more}]


def attached(name, data, **more):
    return {"name": name, "data": base64.b64encode(data).decode(), **more}


def names(run):
    return [file["name"] for file in run.get("files") or []]


def tar(files, format=tarfile.PAX_FORMAT):
    """`files` has a text, bytes, a Link, or None for a directory, by their paths."""
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w", format=format) as archive:
        for path, content in files.items():
            member, data = tarfile.TarInfo(path), None
            if content is None:
                member.type, member.mode = tarfile.DIRTYPE, 0o755
            elif isinstance(content, Link):
                member.type, member.linkname = tarfile.SYMTYPE, content.target
            else:
                data = io.BytesIO(content.encode() if isinstance(content, str) else content)
                member.size = len(data.getvalue())
            archive.addfile(member, data)
    return buffer.getvalue()


def untar(data):
    """The files and links of an archive. Those that are UTF-8 are texts."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            if member.issym():
                files[member.name] = Link(member.linkname)
            elif member.isfile():
                content = archive.extractfile(member).read()
                try:
                    files[member.name] = content.decode()
                except UnicodeDecodeError:
                    files[member.name] = content
    return files


def fill(top, files):
    """Writes files, as `tar` takes them, below a directory."""
    for name, content in files.items():
        (path := top / name).parent.mkdir(parents=True, exist_ok=True)
        if content is None:
            path.mkdir(exist_ok=True)
        elif isinstance(content, Link):
            path.symlink_to(content.target)
        else:
            path.write_bytes(content.encode() if isinstance(content, str) else content)
    return top


def of_session(agent, session="s"):
    return f"/v1/agents/{agent}/sessions/{session}/workspace"


def of_run(run):
    return f"/v1/runs/{run}/workspace"


class Cue(list):
    """Stands among the calls of an input. In its place the model sends `parts`, which a test may change."""

    def __init__(self, parts):
        super().__init__([f"cue{next(NUMBERS)}", {}])
        self.parts, self.reached = parts, threading.Event()

    def wait(self):
        wait_until("the model has reached its cue", self.reached.is_set)


class Working:
    """For an AgentCase."""

    tools = (RUN_CODE, WORKSPACE)

    def setUp(self):
        self.cues = {}
        self.obedient = self.model(self.obey)

    def obey(self, request):
        parts = []
        for part in obey(request):
            cue = self.cues.get(part.name) if isinstance(part, Call) else None
            parts += cue.parts if cue else [part]
            if cue:
                cue.reached.set()
        return parts

    def cue(self, *parts):
        cue = Cue(list(parts))
        self.cues[cue[0]] = cue
        return cue

    def coder(self, *tools, name=None, **spec):
        spec = {"tools": list(tools or self.tools), "orchestration": {"max_iterations": 100}, **spec}
        if len(self.nodes) > 1:
            return self.agent(self.obedient, name, **spec)
        # This is quicker than the command.
        name = name or f"test.agent_{next(NUMBERS)}"
        self.request("POST", "/v1/definitions", json.loads(self.definition(name, self.obedient, **spec)))
        return name

    def directory(self, files=None):
        return fill(Path(self.enterContext(tempfile.TemporaryDirectory(dir=self.mesh.folder))), files or {})

    def put(self, agent, files, session="s", status=200, **query):
        """`files` may be an archive already."""
        body = files if isinstance(files, bytes) else tar(files)
        response = self.node.request("PUT", f"{of_session(agent, session)}?{urlencode(query)}", body)
        self.assertEqual(response.status, status, response.body)
        return response.json

    def archive(self, workspace, **query):
        response = self.node.request("GET", f"{workspace}/archive?{urlencode(query)}")
        self.assertEqual(response.status, 200, response.body[:1000])
        return response.body

    def files(self, workspace, **query):
        return untar(self.archive(workspace, **query))

    def changes(self, workspace, **query):
        return {each["path"]: each["change"] for each in self.get(f"{workspace}/diff?{urlencode(query)}")["changes"]}

    def refusal(self, **spec):
        """Why the node refuses an agent."""
        definition = json.loads(self.definition("refused", self.obedient, **spec))
        return json.dumps(self.request("POST", "/v1/definitions", definition, status=400))

    def retry(self, run, **body):
        return self.request("POST", f"/v1/runs/{run}/retry", body, status=202)["id"]


class WorkspaceCase(Working, SandboxCase, AccessCase):
    """The classes of a file share one node, which also takes API keys."""

    @classmethod
    def setUpClass(cls):
        if not hasattr(WorkspaceCase, "mesh"):
            super(WorkspaceCase, WorkspaceCase).setUpClass()
            unittest.addModuleCleanup(delattr, WorkspaceCase, "mesh")
            unittest.addModuleCleanup(WorkspaceCase.doClassCleanups)

    def restart(self):
        self.node.kill()
        self.node.start()
        WorkspaceCase.url = self.node.addresses["http"]
        self.mesh.wait_replicas()
