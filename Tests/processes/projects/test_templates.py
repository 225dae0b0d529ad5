"""Each project of cluster/templates passes its own tests, most of which run it with `meshnode dev`."""

import os
import re
import subprocess
import sys
import unittest

from sandbox_support import require_namespaces
from scripted import ModelHandler, ScriptedServer, echo
from support import MARK, PATIENCE, ROOT, MeshCase
from template_support import NAMES, TEMPLATES, copy_template
from typescript_support import needs_typescript

GALLERY = ROOT / "docs/guides/templates.md"
# Models as a user might write them.
BLOCK_MODEL = """\
    primary:
      provider: openai_compat

# the local one
      endpoint: URL/v1
      model: small
    fallback: {provider: ollama, endpoint: "URL", model: large}
"""


class Templates(MeshCase):
    def check(self, name, change=None):
        project = copy_template(name, self.mesh.folder / name)
        if change is not None:
            (project / "agent.yaml").write_text(change((project / "agent.yaml").read_text()))
        environment = {**os.environ, "MESHNODE": str(self.mesh.binary), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        environment |= {"HOME": str(self.mesh.folder), MARK: str(self.mesh.folder), "no_proxy": "*"}
        options = {"cwd": project, "env": environment, "capture_output": True, "text": True, "timeout": 5 * PATIENCE}
        result = subprocess.run([sys.executable, "-m", "pytest", "--quiet", "--tb=short"], **options)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertRegex(result.stdout, r"\n\d+ passed in ")

    def test_support(self):
        self.check("support")

    def test_actors(self):
        self.check("actors")

    def test_desk(self):
        self.check("desk")

    def test_chat(self):
        self.check("chat")

    def test_batch_without_calling_the_models_that_its_user_has_chosen(self):
        self.addCleanup((own := ScriptedServer(ModelHandler, [echo])).close)
        models = BLOCK_MODEL.replace("URL", own.url)
        self.check("batch", lambda definition: re.sub(r"    primary: .*\n", models, definition))
        self.assertEqual(own.requests, [])

    def test_documents(self):
        self.check("documents")

    def test_analyst(self):
        require_namespaces()
        self.check("analyst")

    def test_coder_without_reaching_the_repository_that_its_user_has_chosen(self):
        require_namespaces()
        self.addCleanup((own := ScriptedServer(ModelHandler, [echo])).close)

        def adopt(definition):
            definition = definition.replace("http://127.0.0.1:8741", own.url).replace("team/shop", "our/app")
            definition = definition.replace("${SAMPLE_TOKEN}", "${secret:forge}")
            return definition.replace("type: github", "type: gitea").replace("[ann]", "[bob]")

        self.check("coder", adopt)
        self.assertEqual(own.requests, [])

    def test_the_gallery_has_every_example_and_the_commands_of_every_template(self):
        gallery = GALLERY.read_text()
        self.assertEqual(sorted(re.findall(r"(?m)^\| \[`(\w+)`\]", gallery)), NAMES)
        for name in NAMES:
            commands = re.search(r"(?s)```sh\n(.*?)```", (TEMPLATES / name / "README.md").read_text())[1]
            self.assertIn(commands, gallery)
        for example in (ROOT / "cluster/examples").iterdir():
            self.assertIn(f"cluster/examples/{example.name}", gallery)

    @needs_typescript
    def test_the_chat_has_the_current_sdk(self):
        subprocess.run([ROOT / "scripts/bundle-chat", bundle := self.mesh.folder / "bundle.js"], check=True)
        is_current = bundle.read_text() == (TEMPLATES / "chat/static/meshnode-chat.js").read_text()
        self.assertTrue(is_current, "the TypeScript SDK has changed; run scripts/bundle-chat")
        for copy in TEMPLATES.glob("*/static/meshnode.js"):
            is_current = copy.read_text() == bundle.with_name("meshnode.js").read_text()
            self.assertTrue(is_current, f"{copy} is outdated; run scripts/bundle-chat")
        renderer = bundle.with_name("markdown.js").read_text()
        is_current = renderer == (TEMPLATES / "chat/static/markdown.js").read_text()
        self.assertTrue(is_current, "the dashboard's Markdown has changed; run scripts/bundle-chat")


if __name__ == "__main__":
    unittest.main()
