"""The real git-lfs works with a real Gitea through a sandbox's proxy, and never sees the token."""

import base64
import unittest

from deployment_support import require_sandbox
from gitea_server import Gitea, needs_gitea
from proxy_support import ProxyCase, networked
from sandbox_support import rounds, shell


@needs_gitea
class LargeFiles(ProxyCase):
    @classmethod
    def setUpClass(cls):
        require_sandbox(**{"git-lfs": "git-lfs"})
        super().setUpClass()
        cls.forge = cls.enterClassContext(Gitea())
        cls.ann = cls.forge.user("ann")

    def rule(self, name, token=None):
        repository = self.forge.repository(name, writers=[self.ann])
        self.basic = base64.b64encode(f"ann:{token or self.ann.token}".encode()).decode()
        self.request("PUT", "/v1/secrets/git", {"value": self.basic, "hosts": [self.forge.url]})
        return {"url": f"{self.forge.url}/{repository}.git", "headers": {"Authorization": "Basic ${secret:git}"}}

    def test_objects_go_both_ways(self):
        rule = self.rule("team/shop")
        # A clone from a laptop has this setting, with which git-lfs wants a password before its first request.
        clone = f"cd /tmp; git clone -q -c lfs.{rule['url']}/info/lfs.access=basic {rule['url']} shop"
        push = f"""set -e; {clone}; cd shop; git lfs track '*.bin' >/dev/null
            seq 500000 >large.bin; for n in $(seq 110); do echo $n >$n.bin; done
            git add .; git commit -qm Add; git push -q origin HEAD:agent/add 2>&1; git cat-file -s HEAD:large.bin"""
        said = self.sh(push, {**rule, "push": "agent/*"})
        self.assertRegex(said, r"(?s)objects/batch: answered with 200.*push of agent/add.*\n132$")
        fetch = f"""export GIT_TRACE=1 GIT_CURL_VERBOSE=1 LFS_DEBUG_HTTP=1; {clone} -b agent/add 2>/tmp/trace
            seq 500000 | cmp - shop/large.bin && cat shop/110.bin
            grep -q '"href"' trace && grep -c '{self.basic[8:24]}' trace; true"""
        self.assertEqual(self.sh(fetch, rule), "110\n0")

    def test_an_expired_token_ends_the_command_and_warns(self):
        rule = self.rule("team/old", token="0" * 40)
        code = f"""git init -q /tmp/old; cd /tmp/old; git remote add origin {rule["url"]}; git lfs track '*.bin'
            seq 1000 >a.bin; git add .; git commit -qm Add; git lfs push --all origin"""
        run = self.ask(self.coder(networked({**rule, "push": "*"})), rounds(shell(code)))
        self.assertRegex(run["output"], "exit status.*may have a wrong or expired secret")
        self.assertIn("has refused the secret 'git'", run["warnings"][0]["message"])


if __name__ == "__main__":
    unittest.main()
