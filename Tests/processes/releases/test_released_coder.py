"""A project from 0.5.0's template `coder` opens its pull request, although its node dies during the push."""

import json
import runpy
import tarfile
import threading
import unittest

from agent_support import AgentCase
from git_server import GitServer
from git_support import git, needs_git
from sandbox_support import require_namespaces, shell
from scripted import Call, Status
from service_mocks import Service
from support import PATIENCE, ROOT, Mesh, wait_until
from workspace_support import edit, of_run
from write_support import host_of_command, writes_of

# `git archive 5871295:cluster/templates/coder | xz`
TEMPLATE = ROOT / "Tests/fixtures/5871295/coder.tar.xz"
SAMPLE = "http://127.0.0.1:8741"
SECRETS = {"git": "eC1hY2Nlc3MtdG9rZW46NGtROXoy", "github": "token-4kQ9z2Lw7Xc1"}
BRANCH = "agent/issue-1"
PULL_REQUEST = {"head": BRANCH, "base": "main", "title": "Count quantities", "body": "Fixes #1."}
TESTS = ".venv/bin/python -m unittest"
PIP = "python3 -m pip --python .venv"
CALLS = {
    "branch": shell(f"git fetch && git switch --create {BRANCH} origin/main"),
    # The template's own test installs pip into the environment, which takes much longer.
    "install": shell(
        f"python3 -m venv --without-pip .venv && {PIP} install -i $PIP_INDEX_URL -r requirements.txt; {TESTS}"
    ),
    "fix": edit("cart.py", "sum(price for", "sum(price * quantity for"),
    # The node redacts results, but not files.
    "commit": shell(f"{TESTS} && git commit -am 'Count quantities'; (env; git config --list) >.venv/settings"),
    "push": shell("git push origin HEAD"),
    "look": shell(f"git ls-remote origin {BRANCH}; git rev-parse HEAD; {TESTS}"),
    "open": ["open_pull_request", PULL_REQUEST],
}


def follow_script(request):
    results = request.contents("tool")
    return [Call(*list(CALLS.values())[len(results)]) if len(results) < len(CALLS) else results[-1]]


def with_stored_secrets(definition):
    """The definition, once its user has followed the guide of 0.5.0."""
    definition = definition.replace("# headers:", "headers:").replace("# api_key:", "api_key:")
    return definition.replace("${SAMPLE_TICKETS_SECRET}", "${secret:tickets}")


@needs_git
class ReleasedCoder(AgentCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()

    def setUp(self):
        """The sample serves the packages and the pull requests. Its repository is private here, and has TLS."""
        self.mesh = self.enterContext(Mesh())
        self.project = self.mesh.folder / "coder"
        with tarfile.open(TEMPLATE) as archive:
            archive.extractall(self.project)
        github, self.ticket = (runpy.run_path(f"{self.project}/sample/{name}.py") for name in ("fake_github", "ticket"))
        self.github = self.enterContext(github["FakeGitHub"](self.mesh.folder / "github"))
        threading.Thread(target=self.github.serve_forever, daemon=True).start()
        self.addCleanup(self.github.shutdown)
        self.server = self.enterContext(GitServer(self.github.directory, f"Basic {SECRETS['git']}", tls=True))
        self.api = self.enterContext(Service(lambda request: Status(*self.github.open_pull_request(request.body))))
        self.repository = f"{self.server.url}/team/shop.git"

        environment = {"SSL_CERT_FILE": str(self.server.certificate), "MESHLOCAL_PARTITIONS": "8"}
        self.node = self.mesh.create("alpha", "--http", f"{self.mesh.address}:0", environment=environment)
        self.nodes = [self.node, *(self.mesh.join(name, environment=environment) for name in ("beta", "gamma"))]
        self.mesh.wait_replicas()

    def cli(self, *arguments, **options):
        return self.succeed(self.node.command(*arguments, **options)).stdout

    def deploy(self, model):
        project = self.project
        text = with_stored_secrets((project / "agent.yaml").read_text()).replace(
            f"{SAMPLE}/repos", f"{self.api.url}/repos"
        )
        text = text.replace(f"{SAMPLE}/team/shop.git", self.repository).replace(SAMPLE, self.github.url)
        text = text.replace("ollama", "openai_compat").replace("http://127.0.0.1:11434", f"{model.url}/v1")
        (project / "agent.yaml").write_text(text)
        self.cli("secrets", "set", "tickets", input=self.ticket["SECRET"])
        for name, server in ("git", self.server), ("github", self.api):
            self.cli("secrets", "set", name, "--host", f"127.0.0.1:{server.server_port}", input=SECRETS[name])
        self.cli("deploy", project)
        git(self.mesh.folder, "clone", self.github.repository, clone := self.mesh.folder / "clone")
        git(clone, "remote", "set-url", "origin", self.repository)
        self.cli("files", "put", clone, "--agent", "coder", "--base", "default")

    def test_the_server_gets_one_push_and_the_model_learns_that_its_outcome_is_unknown(self):
        self.deploy(model := self.model(follow_script))
        before, pushed, answer = self.server.refs("team/shop.git"), self.gate(), self.gate()
        self.server.after_push = lambda _: (pushed.set(), answer.wait(PATIENCE))
        (run,) = self.ticket["send"](self.node.addresses["http"])
        wait_until("the server has taken the push", pushed.is_set, 2 * PATIENCE)
        host_of_command(self.nodes, run).kill()
        answer.set()

        self.node = next(node for node in self.nodes if node.running)
        wait_until("the run asks", lambda: self.node.request("GET", f"/v1/runs/{run}").json.get("question"))
        results = dict(zip(CALLS, model.requests[-1].contents("tool"), strict=False))
        commit = self.github.git("rev-parse", BRANCH).strip()
        self.assertRegex(results["install"], r"(?s)installed meshnode-sample-money-1.0.*FAIL: test_several_of_one")
        self.assertIn("\nOK\n", results["commit"])
        unknown = rf"push of {BRANCH} at {commit[:7]}\w* to {self.repository}\S*: outcome unknown"
        self.assertRegex(results["push"], unknown)
        self.assertRegex(results["look"], rf"(?s){commit}\trefs/heads/{BRANCH}\n{commit}\n.*\nOK")
        self.assertEqual([write["outcome"] for write in writes_of(self.node, run)], ["unknown"])

        self.assertRegex(self.cli("runs", "show", run), unknown)
        for diff in self.cli("files", "diff", "--run", run), self.github.git("diff", f"main...{BRANCH}"):
            self.assertIn("\n+    return dollars(sum(price * quantity for", diff)
            self.assertEqual(diff.count("diff --git"), 1)
        self.assertEqual(self.github.pull_requests, [])
        self.cli("runs", "resume", run, "--approve")
        self.assertIn("/team/shop/pull/1", self.wait_run(run)["output"])

        self.assertEqual(self.github.pull_requests, [PULL_REQUEST])
        self.assertEqual([each.headers["Authorization"] for each in self.api.requests], [f"Bearer {SECRETS['github']}"])
        self.assertEqual(len(self.server.pushes), 1)
        self.assertEqual(self.server.refs("team/shop.git"), {**before, f"refs/heads/{BRANCH}": commit})
        seen = self.node.request("GET", f"{of_run(run)}/archive").body + json.dumps(model.requests[-1].body).encode()
        self.assertTrue(b"PIP_INDEX_URL=" in seen)
        self.assertEqual([name for name, value in SECRETS.items() if value.encode() in seen], [])


if __name__ == "__main__":
    unittest.main()
