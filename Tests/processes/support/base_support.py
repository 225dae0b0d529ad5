"""Bases, and how much a mesh stores."""

import json
from urllib.parse import urlencode

from workspace_support import WORKSPACE, Working, tar


def of_base(agent, name="default"):
    return f"/v1/agents/{agent}/bases/{name}"


class WithBases(Working):
    """For an AgentCase."""

    tools = (WORKSPACE,)

    def put_base(self, agent, files, name="default", status=200, **query):
        response = self.node.request("PUT", f"{of_base(agent, name)}/workspace?{urlencode(query)}", tar(files))
        self.assertEqual(response.status, status, response.body)
        return response.json

    def base_files(self, agent, name="default"):
        return self.files(f"{of_base(agent, name)}/workspace")

    def backup(self):
        self.succeed(self.node.command("backup", file := self.mesh.folder / "backup"))
        return file

    def stored_bytes(self):
        """One copy of the mesh's state, without compression."""
        verified = self.succeed(self.mesh.command("backup", "--verify", self.backup(), "--format", "json"))
        return json.loads(verified.stdout)["state_bytes"]
