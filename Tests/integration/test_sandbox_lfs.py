"""The real git-lfs works with a real Gitea through a sandbox's proxy, and never sees the token."""

import base64
import unittest

from deployment_support import require_sandbox
from gitea_server import Gitea, needs_gitea
from proxy_support import ProxyCase, networked
from sandbox_support import rounds, shell
from support import wait_until

# isort: split
from scripted import Call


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

    def test_a_tickets_rule_opens_one_repository_and_one_branch(self):
        bot = self.forge.user("bot", scopes=["write:repository", "write:issue", "read:user"])
        own, other = (self.forge.repository(f"team/{name}", writers=[self.ann, bot]) for name in ("own", "other"))
        self.request("PUT", "/v1/secrets/forge", {"value": bot.token, "hosts": [self.forge.url]})
        code = f"""cd /tmp; git clone -q $TICKET_REPOSITORY own; cd own; git lfs track '*.bin' >/dev/null
            seq 1000 >a.bin; git add .; git commit -qm Add
            for to in $TICKET_BRANCH ${{TICKET_BRANCH}}0 main; do
                git push -qf origin HEAD:refs/heads/$to &>/dev/null; echo -n "$to $? "
            done
            git ls-remote {self.forge.url}/{other}.git 2>/dev/null; echo $?"""
        model = self.model([Call(*shell(code))], ["Done."])
        config = {"url": self.forge.url, "token": "${secret:forge}", "repositories": [own], "users": ["ann"]}
        channel = {"type": "gitea", "config": {**config, "poll": "1s"}}
        self.agent(model, tools=[networked({"ticket": True})], channels=[channel])
        self.ann.api("POST", f"/repos/{own}/issues", {"title": "Add a file"})
        self.ann.api("POST", f"/repos/{own}/issues/1/labels", {"labels": ["agent"]})
        wait_until("the agent has worked", lambda: len(model.requests) > 1)
        (said,) = model.requests[1].contents("tool")
        self.assertRegex(said, r"(?s)agent/issue-1 0 agent/issue-10 1 main 1 128\n.*may update only agent/issue-1;")
        self.assertEqual(self.ann.api("GET", f"/repos/{own}/contents/a.bin?ref=agent/issue-1")["lfs_size"], 3893)

    def test_an_expired_token_ends_the_command_and_warns(self):
        rule = self.rule("team/old", token="0" * 40)
        code = f"""git init -q /tmp/old; cd /tmp/old; git remote add origin {rule["url"]}; git lfs track '*.bin'
            seq 1000 >a.bin; git add .; git commit -qm Add; git lfs push --all origin"""
        run = self.ask(self.coder(networked({**rule, "push": "*"})), rounds(shell(code)))
        self.assertRegex(run["output"], "exit status.*may have a wrong or expired secret")
        self.assertIn("has refused the secret 'git'", run["warnings"][0]["message"])


if __name__ == "__main__":
    unittest.main()
