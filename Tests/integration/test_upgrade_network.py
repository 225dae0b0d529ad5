"""A sandbox's network waits until no member has 0.4.0."""

import json
import os
import pathlib

from proxy_support import ProxyCase, networked
from sandbox_support import RUN_CODE
from support import wait_until


class UpgradeNetwork(ProxyCase):
    @classmethod
    def create_node(cls, environment):
        new, cls.mesh.binary = cls.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_DAA9D75"]).resolve())
        cls.old = super().create_node(environment)
        cls.mesh.binary = new
        return cls.mesh.join("beta", "--http", f"{cls.mesh.address}:0", environment=environment)

    def test_the_new_settings_wait_for_all_members(self):
        rule, model = {"url": self.site().url}, self.model()
        program = {"name": "get", "type": "exec", "command": ["true"], "sandbox": {"network": [rule]}}
        for tool in networked(rule), program, {**RUN_CODE, "config": {"environment": {"A": "b"}}}:
            refusal = self.apply_as(None, "Agent", "new", self.agent_spec(model, tools=[tool]), 409)
            self.assertIn("sandboxes with network or environment", json.dumps(refusal))
        self.mesh.restart([self.old])
        document = self.definition("new", model, tools=[program])
        wait_until("the rule is taken", lambda: self.node.request("POST", "/v1/definitions", document).status == 200)
        self.assertEqual(self.sh(f"curl -s {rule['url']}", rule), "ok")
