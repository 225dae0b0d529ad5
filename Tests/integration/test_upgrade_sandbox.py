"""Images, overlays, shared memory and large workspaces wait until no member has 0.5.0."""

import json
import os
from pathlib import Path

from base_support import WithBases
from sandbox_support import RUN_CODE, SandboxCase, shell
from support import wait_until


class UpgradeSandbox(WithBases, SandboxCase):
    def test_the_new_settings_and_limits_wait_for_all_members(self):
        new, self.mesh.binary = self.mesh.binary, str(Path(os.environ["MESHNODE_5871295"]).resolve())
        old = self.mesh.create("old")
        self.mesh.binary = new
        self.node = self.mesh.join("new", seed=old)
        self.nodes = [self.node, old]

        def apply(**config):
            tools = [{**RUN_CODE, "config": config}]
            return self.node.request("POST", "/v1/definitions", self.definition("coder", self.obedient, tools=tools))

        for config in {"overlay": True}, {"shared_memory": True}, {"image": "docker-archive:/srv/ci.tar"}:
            self.assertIn(b"sandboxes with image, overlay or shared_memory need every member", apply(**config).body)
        self.coder(RUN_CODE, name="coder")
        many = {f"{number}{'/d' * 100}": "" for number in range(500)}
        self.assertIn("50,000 files and directories", json.dumps(self.put_base("coder", many, status=413)))
        self.put_base("coder", {".gitignore": "lib", "lib/large": bytes(1 << 20)})
        look = shell("test $(stat -fc %T .) = overlayfs && echo overlay; ls lib")
        self.assertEqual(self.results("coder", look, session="earlier"), ["large"])

        self.mesh.restart([old])
        wait_until("the setting is taken", lambda: apply(overlay=True).status == 200)
        self.put_base("coder", many, name="many")
        self.assertEqual(self.results("coder", look, session="earlier"), ["large"])
        wait_until("a new workspace has an overlay", lambda: self.results("coder", look) == ["overlay\nlarge"])
