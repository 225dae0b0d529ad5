"""The template `coder` on a real Gitea, set up as docs/guides/coder.md says."""

import re
import unittest

from forges import Person
from git_support import git
from gitea_server import needs_gitea
from sandbox_support import require_namespaces, shell
from scripted import Call
from support import ROOT
from template_support import TEMPLATES
from ticket_support import GiteaCase, branch_of
from workspace_support import edit

GUIDE = ROOT / "docs/guides/coder.md"
PUSH = shell("git push origin HEAD")


def first_step(request):
    return [Call(*shell(request.contents("system")[0].split("```sh")[1].split("```")[0]))]


def calls(*each):
    return [[Call(*call)] for call in each]


@needs_gitea
class CoderTemplate(GiteaCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()
        super().setUpClass()

    def cli(self, *arguments, **options):
        return self.succeed(self.node.command(*arguments, **options)).stdout

    def deploy(self, model, repositories):
        """The three commands, with the guide's settings in place of the sample's."""
        self.cli("new", "project", "coder", "--template", "coder")
        settings = re.search(r"(?s)```yaml\n(  model:.*?)```", GUIDE.read_text())[1]
        scripted = f'{{provider: openai_compat, endpoint: "{model.url}/v1", model: scripted}}'
        settings = re.sub(r"\{provider: .*", scripted, settings)
        settings = settings.replace("https://git.example.com", self.proxy.url) + f"        poll: {self.poll}\n"
        settings = settings.replace("team/shop, team/docs", ", ".join(repositories))
        file = self.mesh.folder / "coder/agent.yaml"
        file.write_text(re.sub(r"(?ms)^  model:.*(?=^  prompts:)", lambda _: settings, file.read_text()))
        token = self.forge.users["bot"].token
        self.cli("secrets", "set", "forge", "--host", self.proxy.url.removeprefix("http://"), input=token)
        self.cli("deploy", file.parent)

    def sample(self):
        """A repository with the template's sample, and a clone of it."""
        (clone := self.mesh.folder / "clone").mkdir()
        git(clone, "init", "-q", "--initial-branch=main")
        git(clone, f"--work-tree={TEMPLATES / 'coder/sample/repository'}", "add", "--all")
        git(clone, "-c", "user.name=Ann", "-c", "user.email=ann@example.com", "commit", "-qm", "Add the cart")
        git(clone, "checkout", "-q", ".")
        git(clone, "remote", "add", "origin", "git@git.example.com:team/cart.git")
        return self.forge.repository("team/cart", source=clone), clone

    def test_from_a_ticket_through_a_review_to_a_colleagues_commit(self):
        shop, (self.repository, clone) = Person(self.forge, "ann", self.repository), self.sample()
        self.ann, self.bob = (Person(self.forge, login, self.repository) for login in ("ann", "bob"))
        shop.create_label()
        self.ann.create_label()
        fix = edit("cart.py", "sum(price for", "sum(price * quantity for")
        commit = shell("python3 -m unittest && git commit -qam 'Count quantities'")
        note = shell("echo '# In dollars.' >>cart.py && git commit -qam Explain")
        model = self.model(
            *[first_step, *calls(fix, commit, PUSH), ["It counts quantities."]],
            *[*calls(note, PUSH), first_step, *calls(PUSH), ["It has a note."]],
            *[first_step, *calls(shell("git branch --show-current; git log --format=%s; ls -A")), ["Which?"]] * 2,
        )
        self.deploy(model, [shop.repository, self.repository])

        number = self.ann.assign()
        self.assertIn("The pull request is", self.shown(number, "It counts"), model.requests[-1].contents("tool"))
        self.assertNotIn("python3 -m unittest", str(model.requests[0].body))
        self.assertIn("Run the tests with `python3 -m unittest`.", "".join(model.requests[1].contents("user")))
        (pull,) = self.ann.pulls(number)

        theirs = self.forge.commit(self.repository, branch_of(number), "NOTES", login="bob")
        self.bob.review(pull["number"], "REQUEST_CHANGES", "Name the currency.")
        self.shown(pull["number"], "It has a note.")
        results = model.requests[-1].contents("tool")
        self.assertIn("[rejected]", results[-3])
        commits = self.ann.api("GET", f"/commits?sha={branch_of(number)}&stat=false&files=false&verification=false")
        self.assertIn(theirs, [each["sha"] for each in commits])
        self.assertIn("Explain\n", [each["commit"]["message"] for each in commits], results)
        self.assertEqual(len(self.ann.pulls(number, "all")), 1)

        # The base's origin is an address that the sandbox cannot use.
        self.cli("files", "put", clone, "--agent", "coder", "--base", "team.cart")
        self.shown(number := self.ann.assign("Another"), "Which?")
        fetched, looked = model.requests[-1].contents("tool")
        self.assertRegex(looked, rf"(?s)^{branch_of(number)}\nAdd the cart\n.*cart.py", fetched)
        self.assertEqual(self.ann.pulls(number), [])

        self.ann = shop
        self.shown(number := shop.assign(), "Which?")
        self.assertRegex(model.requests[-1].contents("tool")[-1], rf"(?s)^{branch_of(number)}\n.*README.md")


if __name__ == "__main__":
    unittest.main()
