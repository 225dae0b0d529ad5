"""Runs every Python block of README.md and docs/, each page in a process and against a node of its own.

manual/_reader.py says how blocks are run, and what a page's file in manual/ can add.
"""

import re
import tomllib
import unittest

from agent_support import AgentCase
from scripted import echo
from sdk_support import spawn_python
from support import PATIENCE, ROOT, Mesh, wait_until

# isort: split
from manual._reader import blocks_of, name_of
from repository import files

PAGES = [ROOT / "README.md", *files(ROOT / "docs", "*.md")]
# Their blocks are files that the page's shell commands use.
TESTED_AS_TYPED = {
    "guides_changing": "test_changing.py",
    "guides_long_task": "test_guides.py",
    "tutorial": "test_tutorial.py",
}


class Manual(AgentCase):
    @classmethod
    def setUpClass(cls):
        """Pages give their agents the same names, so they share no node."""

    def read(self, page):
        self.mesh, model = Mesh(), self.model(echo)
        self.addCleanup(self.mesh.close)
        providers = {f"{name}_BASE_URL": f"{model.url}/v1" for name in ("OPENAI", "ANTHROPIC", "OLLAMA")}
        providers |= {"OPENAI_API_KEY": "unused", "ANTHROPIC_API_KEY": "unused"}
        self.node = self.mesh.create("alpha", "--http", f"{self.mesh.address}:0", environment=providers)
        self.nodes, source = [self.node], "".join(block for _, block in blocks_of(page))
        # For a model's own client, the node stands in for OpenAI, with an agent named like each model.
        for name in {*re.findall(r"gpt-[\w.-]+", source), *([] if "def support(" in source else ["support"])}:
            self.agent(model, name=name)
        url, token = self.node.addresses["http"], (self.node.data / "admin.token").read_text().strip()
        reader = spawn_python(
            self.mesh,
            *(ROOT / "Tests/processes/docs/manual/_reader.py", page, url, token),
            **providers | {"OPENAI_BASE_URL": f"{url}/v1", "OPENAI_API_KEY": token},
            MESHNODE_DATA=str(self.node.data),
            MESHNODE_NODE="",
            OPENAI_AGENTS_DISABLE_TRACING="1",
            LANGSMITH_TRACING="false",
            PYTHONDONTWRITEBYTECODE="1",
            no_proxy="*",
        )
        try:
            wait_until("the page has run", lambda: reader.process.poll() is not None, 3 * PATIENCE)
        finally:
            self.assertEqual(reader.process.poll(), 0, reader.text()[-6000:])

    def test_no_block_escapes(self):
        for page in PAGES:
            fences = re.findall(r"(?im)^[ >]*(?:`{3,}|~{3,}) *(py\w*|ipython)", page.read_text())
            self.assertEqual(fences, ["python"] * len(blocks_of(page)), f"{page}: begin a block with ```python")
        names = {name_of(page) for page in PAGES if blocks_of(page)}
        self.assertLessEqual({file.stem for file in (ROOT / "Tests/processes/docs/manual").glob("[!_]*.py")}, names)
        for name, test in TESTED_AS_TYPED.items():
            self.assertIn(f"{name.rpartition('_')[2]}.md", (ROOT / "Tests/processes/docs" / test).read_text())

    def test_the_support_agent_and_its_test_take_under_40_lines(self):
        blocks = [block for _, block in blocks_of(ROOT / "docs/guides/python.md")]
        files = [block for block in blocks if block.startswith(("# support.py", "# test_support.py"))]
        self.assertEqual(len(files), 2)
        self.assertLess("".join(files).count("\n"), 40)

    def test_codex_gets_a_provider_and_not_a_variable_that_it_ignores(self):
        section = (ROOT / "docs/guides/models.md").read_text().partition("### Codex\n")[2].partition("\n### ")[0]
        blocks = dict(re.findall(r"(?s)```(\w+)\n(.*?)```", section))
        settings = tomllib.loads(blocks["toml"])
        self.assertNotIn(settings["model_provider"], ("openai", "ollama", "lmstudio"), "Codex reserves these names")
        provider = settings["model_providers"][settings["model_provider"]]
        self.assertEqual(provider["base_url"], "http://127.0.0.1:7950/v1")
        self.assertEqual(re.findall(r"(\w+)=", blocks["console"]), [provider["env_key"]])

    def test_no_install_command_replaces_the_wheel_that_has_the_daemon(self):
        """pip replaces it when it is given the SDK's source or other wheel, or is told to upgrade or reinstall."""
        sources = [*files(ROOT / "cluster/sdk/python/meshnode", "*.py"), *files(ROOT / "cluster", "README.md")]
        for file in PAGES + sources:
            text = file.read_text().replace("\\\n", " ")
            if file.name == "installing.md":
                text = re.sub(r"(?s)\n### Without the daemon\n.*?\n## ", "", text)
            for arguments in re.findall(r"\b(?:pip3? install|uv add|poetry add) ([^`\n]*)", text):
                for word in re.sub(r"--target \S+", "", arguments.partition(" #")[0]).split():
                    is_sdk = re.search(r"sdk/python|meshnode(?!.*manylinux)|^['\"]?\.(\[|['\"]?$)", word)
                    self.assertFalse(is_sdk, f"{file}: `{arguments}` would remove the command; name the other package")


for each in PAGES:
    if blocks_of(each) and name_of(each) not in TESTED_AS_TYPED:
        setattr(Manual, f"test_{name_of(each)}", lambda self, page=each: self.read(page))

if __name__ == "__main__":
    unittest.main()
