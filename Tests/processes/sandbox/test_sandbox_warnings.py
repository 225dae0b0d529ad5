"""What `apply`, `status` and `doctor` say where the sandbox does not work."""

import json
import os
import subprocess
import unittest

from sandbox_support import RUN_CODE, require_namespaces
from support import MeshCase

LACK = "needs a sandbox, which no node has"
PROGRAM = {"name": "program", "type": "exec", "command": ["/bin/true"]}


class Warnings(MeshCase):
    def apply_agent(self, node, name, tool, **spec):
        """Returns what the command prints."""
        primary = {"provider": "openai_compat", "endpoint": "http://127.0.0.1:9/v1", "model": "unused"}
        spec = {"model": {"primary": primary}, "tools": [tool], **spec}
        file = self.mesh.folder / f"{name}.json"
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec}
        file.write_text(json.dumps(agent))
        result = node.command("apply", "-f", file)
        self.succeed(result)
        return result.stdout + result.stderr

    def warnings(self, node):
        status = node.request("GET", "/v1/status").json
        self.assertEqual(status["mesh"]["health"], "healthy")
        return [warning for warning in status["node"]["warnings"] if "sandbox" in warning]

    def test_an_agent_is_named_until_a_node_that_may_run_it_has_a_sandbox(self):
        require_namespaces()
        bare = self.mesh.create("bare", "--tag", "pool=web", environment={"PATH": str(self.mesh.folder)})
        self.assertIn(LACK, self.apply_agent(bare, "coder", RUN_CODE))
        said = self.apply_agent(bare, "confined", {**PROGRAM, "sandbox": True}, requires='label("pool") == "web"')
        self.assertIn("needs a sandbox", said)
        self.assertNotIn("sandbox", self.apply_agent(bare, "plain", {**PROGRAM, "sandbox": False}))
        coder, confined = self.warnings(bare)
        self.assertRegex(coder, f"^the agent coder {LACK}.*meshnode doctor")
        self.assertIn("the agent confined needs a sandbox, which no node that meets its requirements has", confined)

        able = self.mesh.join("able")
        self.mesh.wait_settled()
        for node in bare, able:
            node.wait_until("only one agent lacks a sandbox", lambda node=node: self.warnings(node) == [confined])
        self.assertNotIn("sandbox", self.apply_agent(bare, "coder", RUN_CODE))

    def test_a_node_that_has_just_started_knows_of_its_sandbox(self):
        require_namespaces()
        node = self.mesh.create("able")
        self.assertNotIn("sandbox", self.apply_agent(node, "coder", RUN_CODE))
        self.assertEqual(self.warnings(node), [])


class Remedies(MeshCase):
    """A script stands in for bubblewrap, with the messages that Ubuntu's users have reported."""

    def remedy(self, message, *prefix):
        self.mesh.folder.chmod(0o755)
        bwrap = self.mesh.folder / "bwrap"
        bwrap.write_text(f"#!/bin/sh\necho 'bwrap: {message}' >&2\nexit 1\n")
        bwrap.chmod(0o755)
        command = [*prefix, self.mesh.binary, "doctor", "--data", self.mesh.folder / "data", "-o", "json"]
        environment = {**os.environ, "PATH": f"{self.mesh.folder}:{os.environ['PATH']}"}
        environment |= {"MESHNODE_BIND": f"{self.mesh.address}:0", "MESHNODE_HTTP": "none"}
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=False)
        (finding,) = (found for found in json.loads(result.stdout)["findings"] if found["check"] == "sandbox")
        self.assertIn(message, finding["what"])
        return finding["mend"]

    def test_an_old_bubblewrap_is_named(self):
        self.assertRegex(self.remedy("Unknown option --size"), "too old.*Ubuntu 22.04.*0.8 or later")

    @unittest.skipIf(subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode, "needs root")
    def test_the_apparmor_profile_is_named_where_the_kernel_restricts_namespaces(self):
        # The setting is a file in a tmpfs that only this command sees.
        script = """mount -t tmpfs tmpfs /proc/sys/kernel
            echo "$0" >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
            exec "$@" """
        message, prefix = "setting up uid map: Permission denied", ("unshare", "-m", "sh", "-ec", script)
        self.assertIn("/usr/share/meshnode/apparmor/meshnode", self.remedy(message, *prefix, "1"))
        self.assertNotIn("AppArmor", self.remedy(message, *prefix, "0"))


if __name__ == "__main__":
    unittest.main()
