"""Under {ticket: true}, no push drops a colleague's commit. Real git pushes to Gitea and to GitHub's stand-in."""

import json
import unittest

from git_support import git
from gitea_server import needs_gitea
from sandbox_support import RUN_CODE, obey, require_namespaces, rounds, shell
from ticket_support import GiteaCase, GitHubCase, branch_of

CLONE = 'git clone -q "$TICKET_REPOSITORY" . && git switch -qc "$TICKET_BRANCH"'
FUNCTIONS = 'commit() { echo "$1" >"$1"; git add "$1"; git commit -qm "$@"; }; '
PUSH, FORCE = "git push origin HEAD", "git push --force origin HEAD"
MERGE = 'git pull -q --no-rebase origin "$TICKET_BRANCH"'


class Pushing:
    """For a TicketCase. Each script is a new run of the ticket's session."""

    def begin(self, *rules):
        require_namespaces()
        self.coder(obey, tools=[{**RUN_CODE, "config": {"network": [{"ticket": True}, *rules]}}])
        self.number = self.ann.assign(body=f"```\n{rounds()}\n```")
        self.shown(self.number, "[]")
        self.branch, self.clone = branch_of(self.number), self.mesh.folder / f"{self.name}-clone"
        git(self.mesh.folder, "clone", "-q", self.forge.users["ann"].remote(self.repository), self.clone)

    def agent_runs(self, script):
        run = self.ask(self.name, rounds(shell(FUNCTIONS + script)), session=self.session(self.number))
        return json.loads(run["output"])[0]

    def ann_pushes(self, message, to=None, onto=None):
        """Her commits have the agent's name and address."""
        git(self.clone, "fetch", "-q")
        git(self.clone, "switch", "-q", "--detach", f"origin/{onto or to or self.branch}")
        (self.clone / message).write_text(self.name)
        git(self.clone, "add", message)
        git(self.clone, "-c", "user.name=Agent", "-c", "user.email=agent@sandbox.invalid", "commit", "-qm", message)
        git(self.clone, "push", "-q", "origin", f"HEAD:refs/heads/{to or self.branch}")
        return git(self.clone, "rev-parse", "HEAD").strip()

    def assert_branch(self, messages, output):
        """The branch has these commits besides those of main."""
        git(self.clone, "fetch", "-q")
        found = git(self.clone, "log", "--no-merges", "--format=%s", f"origin/main..origin/{self.branch}").split()
        self.assertCountEqual(found, messages.split(), output)

    def assert_rejected(self, output, commit, times=1):
        """git itself shows the reason."""
        line = (
            f"-> {self.branch} (meshnode: it would drop the commit {commit[:12]}, which you did not make; "
            f"merge with 'git pull --no-rebase origin {self.branch}'"
        )
        self.assertEqual(output.count(line), times, output)


class Stories(Pushing):
    def test_no_kind_of_forced_push_drops_a_colleagues_commit(self):
        self.begin()
        self.agent_runs(f"{CLONE}; commit first; {PUSH}")
        anns = self.ann_pushes("anns")
        ways = f"""commit second; {FORCE}; git push origin +HEAD
            git fetch -q; git push --force-with-lease --no-verify origin HEAD
            git push origin --delete "$TICKET_BRANCH"; {FORCE}
            git switch -qc copy "origin/$TICKET_BRANCH"; git commit -q --amend -m copied
            git push --force origin "HEAD:$TICKET_BRANCH"; git push --force origin "main:$TICKET_BRANCH"
            git switch -q "$TICKET_BRANCH" """
        output = self.agent_runs(ways)
        self.assert_rejected(output, anns, times=6)
        self.assertRegex(output, r"\[remote rejected\].*meshnode: it would delete the branch.*merge")
        self.assert_branch("first anns", output)
        self.assert_branch("first anns second", self.agent_runs(f"{MERGE}; {PUSH}"))

        self.ann_pushes("newer", to="main")
        output = self.agent_runs(f"git fetch -q; git rebase -q origin/main; {FORCE}")
        self.assert_rejected(output, anns)
        squash = f'git reset -q --hard "origin/$TICKET_BRANCH"; git reset -q --soft {anns}; git commit -qm squashed'
        self.assert_branch("first anns squashed", self.agent_runs(f"{squash}; {FORCE}"))

    def test_the_agent_rewrites_its_own_commits_in_later_runs(self):
        self.begin()
        self.agent_runs(f"{CLONE}; commit first --author 'Ann <ann@example.com>'; commit second; {PUSH}")
        self.assert_branch("first amended", self.agent_runs(f"git commit -q --amend -m amended; {FORCE}"))
        self.ann_pushes("later", to="main")
        rebase = "git fetch -q; git rebase -q origin/main; commit third; git push --force-with-lease origin HEAD"
        self.assert_branch("first amended third", self.agent_runs(rebase))
        # The commit that this takes from the branch stays on main.
        squash = f"git reset -q --soft origin/main~; git commit -qm squashed; {FORCE}"
        self.assert_branch("squashed", self.agent_runs(squash))

    def test_a_colleagues_commit_does_not_become_the_agents_by_being_sent_again(self):
        self.begin()
        anns = self.ann_pushes("anns", to=(side := f"side-{self.name}"), onto="main")
        self.agent_runs(f"{CLONE}; git merge -q origin/{side}; commit first")
        # git does not know the new tip, and so sends her first commit too.
        self.ann_pushes("more", to=side)
        self.assert_branch("anns first", self.agent_runs(PUSH))
        git(self.clone, "push", "-q", "origin", "--delete", side)
        self.assert_rejected(self.agent_runs(f"git reset -q --hard origin/main; commit other; {FORCE}"), anns)

    def test_a_colleague_pushes_between_the_check_and_the_push(self):
        self.begin()

        def ann_comes_first(request):
            if request.path.endswith("/git-receive-pack"):
                self.ann_pushes(next(messages), onto=onto)

        messages, onto = iter(["created", "added"]), "main"
        self.proxy.refuses = ann_comes_first
        self.assert_branch("created", self.agent_runs(f"{CLONE}; commit first; {FORCE}"))
        onto = self.branch
        self.assert_branch("created added", self.agent_runs(f"{MERGE}; {FORCE}"))


@needs_gitea
class GiteaPushes(Stories, GiteaCase):
    def test_another_rule_for_the_server_does_not_bypass_the_check(self):
        headers = {"Authorization": f"token ${{secret:{self.name}}}"}
        self.begin({"url": self.proxy.url, "push": "agent/*", "headers": headers})
        anns = self.ann_pushes("anns", onto="main")
        ways = f"git push --force origin HEAD HEAD:agent/other; git push --force {self.proxy.url}/Team/Shop HEAD"
        self.assert_rejected(self.agent_runs(f"{CLONE}; commit first; {ways}"), anns, times=2)


class GitHubPushes(Stories, GitHubCase):
    def test_a_push_is_refused_if_the_forge_does_not_answer_the_check(self):
        self.begin()
        self.agent_runs(f"{CLONE}; commit first; {PUSH}; git commit -q --amend -m amended")
        for fault in "refuses", "loses":
            setattr(self.proxy, fault, lambda request: request.path.endswith("/git-upload-pack"))
            output = self.agent_runs(FORCE)
            self.assertRegex(output, r"\[remote rejected\].*could not check that it keeps your colleagues' commits")
            self.assert_branch("first", output)
            setattr(self.proxy, fault, lambda _: False)
        self.assert_branch("amended", self.agent_runs(FORCE))

    def test_packs_with_many_commits_deltas_and_large_files_are_read(self):
        self.begin()
        # git sends commits with such similar messages as deltas.
        many = """for n in $(seq 300); do
                printf 'commit refs/heads/%s\\ncommitter A <a@b> %s +0000\\ndata <<END\\n%s\\n\\n%s\\nEND\\n' \\
                    "$TICKET_BRANCH" $((1800000000 + n)) $n "$text"
                if [ $n = 1 ]; then echo "from $base"; fi
            done | git fast-import --quiet; git repack -qadf"""
        large = "head -c 5000000 /dev/urandom >large; git add large; git commit -qm large"
        script = f"{CLONE}; text=$(seq 200); base=$(git rev-parse HEAD); {many}; {large}; {PUSH}"
        self.assert_branch(" ".join(map(str, range(1, 301))) + " large", self.agent_runs(script))
        self.assert_branch("1 2", self.agent_runs(f"git reset -q --hard HEAD~299; {FORCE}"))
        anns = self.ann_pushes("anns")
        self.assert_rejected(self.agent_runs(f"{large}; {FORCE}"), anns)


class Members(Pushing, GitHubCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.nodes += [cls.mesh.join(name) for name in ("beta", "gamma")]
        cls.mesh.wait_settled()
        cls.mesh.wait_replicas()

    def test_another_node_knows_the_agents_commits(self):
        self.begin()
        anns = self.ann_pushes("anns", onto="main")
        self.agent_runs(f"{CLONE}; {MERGE}; commit first; {PUSH}")
        (first,) = (node for node in self.nodes if any(node.data.glob("workspaces/*/state/first")))
        first.kill()
        self.node = next(node for node in self.nodes if node is not first)
        output = self.agent_runs(f"git commit -q --amend -m amended; {FORCE}; git reset -q --hard main; {FORCE}")
        self.assert_rejected(output, anns)
        self.assert_branch("anns amended", output)


if __name__ == "__main__":
    unittest.main()
