"""The network rule {ticket: true}, and the base with which a ticket begins."""

import base64
import hmac
import json
import unittest

from agent_support import NUMBERS, agent_tool
from forges import Person
from sandbox_support import RUN_CODE, obey, require_namespaces, rounds, shell
from ticket_support import GitHubCase, branch_of, run_of

TOOL = {**RUN_CODE, "config": {"network": [{"ticket": True}]}}
SECRET = "a-secret-for-the-webhook"


def fenced(*calls):
    """The channel passes code as it is."""
    return f"```\n{rounds(*calls)}\n```"


class TicketSandbox(GitHubCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()
        super().setUpClass()

    def work(self, *calls, person=None):
        """Gives the agent a ticket with these calls. Returns its number and their results."""
        person = person or self.ann
        number = person.assign(body=fenced(*calls))
        comments = self.node.wait_until("the ticket has a comment", lambda: person.agent_comments(number), poll=0.1)
        return number, json.loads(self.wait_run(run_of(comments[0]["body"]))["output"])

    def probe(self):
        return shell(f'echo "[$TICKET_BRANCH]"; git ls-remote {self.proxy.url}/{self.repository}.git')

    def assert_closed(self, output):
        self.assertIn("[]", output)
        self.assertIn("the rule {ticket: true} allows nothing", output)
        self.assertNotIn("refs/heads/main", output)

    def assert_open(self, output, number):
        self.assertIn(f"[{branch_of(number)}]", output)
        self.assertIn("refs/heads/main", output)

    def test_the_rule_opens_one_repository_and_one_branch(self):
        other = self.forge.repository("team/other")
        self.coder(obey, tools=[TOOL], config={"repositories": [self.repository, other]})
        before = self.github.refs("team/shop.git")
        commit = 'git clone -q "$TICKET_REPOSITORY" . && echo 1 >a && git add a && git commit -qm Add'
        pushes = "for to in main agent/issue-2 $TICKET_BRANCH; do git push -q origin HEAD:refs/heads/$to; done"
        api = f"{self.proxy.url}/api/v3/repos/{self.repository}"
        others = f"git ls-remote {self.proxy.url}/{other}.git; curl -s {api}; (env; git config --list) >settings"
        number, (pushed, refused) = self.work(shell(f"{commit} && {pushes}"), shell(others))

        self.assertEqual(set(self.github.refs("team/shop.git").items() - before.items()), {self.head(number)}, pushed)
        self.assertIn(f"a push may update only {branch_of(number)}", pushed)
        self.assertGreaterEqual(refused.count("was refused"), 2, refused)
        self.assertFalse([each for each in self.proxy.requests if "other.git" in each.path])
        self.shown(number, "The pull request is #")
        archive = f"/v1/agents/{self.name}/sessions/{self.session(number)}/workspace/archive"
        files = self.node.request("GET", archive).body
        self.assertIn(b"TICKET_BRANCH=", files)
        self.assertNotIn(self.forge.users["bot"].token.encode(), files)

    def test_lfs_reaches_the_storage_that_the_server_offers_and_nothing_else_there(self):
        self.coder(obey, tools=[TOOL])
        storage, oid = self.github.storage, "ab" * 32
        batch = json.dumps({"operation": "%s", "objects": [{"oid": oid, "size": 7}]})
        offer = f"""offer() {{ printf '{batch}' "$1" | curl -s -H 'Accept: application/vnd.git-lfs+json' -d @- \
            "$TICKET_REPOSITORY/info/lfs/objects/batch" | grep -o 'http:[^"]*'; }}"""
        transfers = 'curl -s -X PUT -d picture "$(offer upload)"; curl -s "$(offer download)"'
        _, (output,) = self.work(shell(f"{offer}; {transfers}; curl -s '{storage.url('/lfs/' + oid)}'"))
        self.assertEqual(output.count("picture"), 1, output)
        sent = [(each.method, each.headers["Authorization"]) for each in storage.requests]
        self.assertEqual(sent, [("PUT", None), ("GET", None)])

    def test_lfs_takes_the_token_to_no_storage_and_reaches_no_other_private_host(self):
        self.coder(obey, tools=[TOOL])
        storage, token = self.github.storage, self.forge.users["bot"].token
        url, basic = storage.url("/lfs/object"), base64.b64encode(f"bot:{token}".encode()).decode()
        offers = [
            ({"header": {"Authorization": f"Basic {basic}"}}, "would send the token"),
            ({"href": f"{url}&token={token}"}, "would send the token"),
            ({"href": url.replace("127.0.0.1", "localhost")}, "localhost has no public address"),
        ]
        calls = []
        for index, (action, _) in enumerate(offers):
            self.github.lfs_actions[oid := f"{index:064}"] = action
            batch = json.dumps({"operation": "download", "objects": [{"oid": oid, "size": 7}]})
            ask = f"curl -s -H 'Accept: application/vnd.git-lfs+json' -d '{batch}'"
            href = f"""{ask} "$TICKET_REPOSITORY/info/lfs/objects/batch" | grep -o 'http:[^"]*'"""
            calls.append(shell(f'curl -s "$({href})"'))
        for output, (_, reason) in zip(self.work(*calls)[1], offers, strict=True):
            self.assertIn(reason, output)
            self.assertNotIn(token, output)
        self.assertEqual(storage.requests, [])

    def test_the_model_learns_why_github_refuses_a_changed_workflow(self):
        self.coder(obey, tools=[TOOL])
        change = "mkdir -p .github/workflows && echo 1 >.github/workflows/ci.yml && git add . && git commit -qm Add"
        push = "git push -q origin HEAD:refs/heads/$TICKET_BRANCH"
        number, (output,) = self.work(shell(f'git clone -q "$TICKET_REPOSITORY" . && {change} && {push}'))
        self.assertIn("without `workflow` scope", output)
        self.assertIsNone(self.head(number)[1])

    def head(self, number):
        return f"refs/heads/{branch_of(number)}", self.github.repositories[self.repository].head(branch_of(number))

    def test_only_the_channel_binds_a_session(self):
        self.request("PUT", f"/v1/secrets/{self.name}-hook", {"value": SECRET, "hosts": []})
        webhook = {"type": "webhook", "config": {"secret": f"${{secret:{self.name}-hook}}"}}
        webhook |= {"session": "{{ event.session }}", "input": "{{ event.text }}"}
        self.coder(obey, tools=[TOOL], channels=[self.channel(), webhook])
        number, (output,) = self.work(self.probe())
        self.assert_open(output, number)
        text, session = rounds(self.probe()), self.session(number)
        self.assert_open(self.ask(self.name, text, session=session)["output"], number)

        channel = {"type": "github", "repository": self.repository, "number": number, "branch": branch_of(number)}
        context = {"channel": {**channel, "clone_url": f"{self.proxy.url}/{self.repository}.git"}}
        self.assert_closed(self.ask(self.name, text, context=context)["output"])
        self.assert_closed(self.ask(self.name, text, context=context, session=self.session(number + 1))["output"])
        self.assert_closed(self.run_as(self.key(), self.name, text, context=context, session=session)["output"])

        body = json.dumps({"session": session, "text": text}).encode()
        signature = "sha256=" + hmac.new(SECRET.encode(), body, "sha256").hexdigest()
        headers = {"X-Hub-Signature-256": signature, "X-GitHub-Event": "issues", "X-GitHub-Delivery": "1"}
        path = f"/v1/agents/{self.name}/channels/webhook/webhook"
        answer = self.fetch(None, "POST", path, body, headers=headers).json
        self.assertEqual(answer["runs"], [])
        self.assertIn("the name of a ticket's session", answer["reason"])

    def test_a_called_agent_has_the_rule_unless_it_is_another_teams(self):
        namespace = f"team{next(NUMBERS)}"
        self.apply_as(
            self.key("admin", namespace=namespace), "Agent", namespace, self.agent_spec(self.model(obey), tools=[TOOL])
        )
        own = self.agent(self.model(obey), tools=[TOOL])
        self.coder(obey, tools=[agent_tool(own), {**agent_tool(namespace), "name": "foreign"}])
        calls = [[name, {"query": rounds(self.probe())}] for name in ("delegate", "foreign")]
        number, (opened, closed) = self.work(*calls)
        self.assert_open(opened, number)
        self.assert_closed(closed)

    def put_bases(self, *names):
        for name in names:
            (directory := self.mesh.folder / f"{self.name}-{name}").mkdir()
            (directory / f"from-{name}").touch()
            self.succeed(self.node.command("files", "put", directory, "--agent", self.name, "--base", name))

    def base_of(self, repository):
        _, (listing,) = self.work(shell("ls"), person=Person(self.forge, "ann", repository, self.name))
        return [word.removeprefix("from-") for word in listing.split() if word.startswith("from-")]

    def test_a_ticket_gets_only_the_base_of_its_repository(self):
        expected = {"ops/shop": [], "team/docs": ["docs"], "team/site": []}
        for name in expected:
            Person(self.forge, "ann", self.forge.repository(name), self.name).create_label()
        self.coder(obey, tools=[TOOL])
        self.put_bases("default")
        self.assertEqual(self.base_of("team/shop"), ["default"])

        expected["team/shop"] = ["team.shop"]
        self.coder(obey, tools=[TOOL], config={"repositories": list(expected)})
        self.put_bases("team.shop", "shop", "docs")
        self.assertEqual({name: self.base_of(name) for name in expected}, expected)


if __name__ == "__main__":
    unittest.main()
