"""`meshnode new project`, and `meshnode dev` with a `.env` and with packages."""

import json
import os
import re
import shlex
import subprocess
import sys
import unittest

from scripted import Call, ModelHandler, ScriptedServer, echo
from support import MARK, PATIENCE, ROOT, MeshCase, Spawned, wait_until

MESH = "from meshnode import AgentMesh\nmesh = AgentMesh()\n"
# Each line, and the variables that it sets.
LINES = {
    "T_FIRST=after a mark": {"T_FIRST": "after a mark"},
    "  # T_COMMENT=no": {},
    "export T_EXPORT=1": {"T_EXPORT": "1"},
    "T_SPACES = a b  # why": {"T_SPACES": "a b"},
    "T_HASH=a#b=c$d": {"T_HASH": "a#b=c$d"},
    "T_EMPTY= # later": {"T_EMPTY": ""},
    r'T_DOUBLE="a # \"b\"\n\q" # why': {"T_DOUBLE": 'a # "b"\n\\q'},
    r"T_SINGLE='${T_EXPORT}\n\'": {"T_SINGLE": "${T_EXPORT}\\n\\"},
    "T_JOINED=${T_EXPORT}/${T_SHELL}/${T_NONE:-é}": {"T_JOINED": "1/shell/é"},
    'T_KEY="-----BEGIN\nA=b\n-----END"': {"T_KEY": "-----BEGIN\nA=b\n-----END"},
    "T_SHELL=file": {"T_SHELL": "shell"},
    "T_TWICE=1\nT_TWICE=2": {"T_TWICE": "2"},
    "sk-secret without a name": {},
    'T_OPEN="never closed': {},
    "T_LAST=z": {"T_LAST": "z"},
    "T_NEED=${T_LAST:?set it}\nT_IF=${T_LAST:+a}\nT_OR=${T_LAST-a}\nT_NESTED=${T_NONE:-${T_LAST}}": {},
}


def agent(name, mesh="mesh"):
    return f"@{mesh}.agent\ndef {name}(text: str) -> str:\n    return '{name} ' + text\n"


STEPPING = """
@mesh.agent
async def stepping(text: str, ctx):
    return await ctx.step("name", lambda word: "stepping " + word, text)
"""
ACTOR = """
from meshnode import Actor, method
@mesh.actor("/NAME/{id}", name="NAME")
class Greeter(Actor):
    @method
    async def greet(self) -> str:
        return "NAME " + self.ctx.params["id"]
"""


class DevProject(MeshCase):
    def setUp(self):
        super().setUp()
        self.project = self.mesh.folder / "project"
        self.environment = {
            name: value for name, value in os.environ.items() if not name.startswith(("MESHNODE_", "OPENAI_"))
        }
        self.environment |= {"HOME": str(self.mesh.folder), MARK: str(self.mesh.folder), "no_proxy": "*"}
        self.environment |= {"MESHNODE_PYTHON": sys.executable, "MESHNODE_DATA": str(self.mesh.folder / "data/alpha")}

    def save(self, files):
        for name, text in files.items():
            (self.project / name).parent.mkdir(parents=True, exist_ok=True)
            (draft := self.mesh.folder / "draft").write_bytes(text.encode())
            draft.rename(self.project / name)

    def execute(self, *command, cwd=None):
        options = {"capture_output": True, "text": True, "timeout": PATIENCE, "env": self.environment}
        return subprocess.run(command, cwd=cwd or self.mesh.folder, **options)

    def cli(self, *arguments, cwd=None):
        return self.execute(self.mesh.binary, *arguments, cwd=cwd)

    def output(self, name, text="x"):
        return self.succeed(self.cli("run", name, text)).stdout.strip()

    def start(self, until="\nReady."):
        command = [self.mesh.binary, "dev", "project", "--nodes=1", "--data=data", f"--http={self.mesh.address}:0"]
        with (output := self.mesh.folder / "dev.log").open("wb") as file:
            process = subprocess.Popen(command, stdout=file, stderr=file, cwd=self.mesh.folder, env=self.environment)
        self.dev = Spawned(process, output)
        self.mesh.spawned.append(self.dev)
        self.wait_text(until)

    def wait_text(self, text):
        try:
            wait_until(text, lambda: text in self.dev.text() or self.dev.process.poll() is not None)
        finally:
            self.assertIn(text, self.dev.text())

    def test_a_large_directory_hides_no_package(self) -> None:
        self.save({f"data/{number}.txt": "" for number in range(5_000)})
        self.save({"web/a.txt": "", "shop/__init__.py": "", "shop/desk.py": MESH + agent("desk")})
        self.start()
        self.wait_text("not looking for workers in web/")
        self.assertEqual(self.output("desk"), "desk x")

    def test_dev_and_deploy_find_a_file_with_only_a_typed_actor(self):
        self.save({"greeters.py": MESH + ACTOR.replace("NAME", "watched")})
        self.start()
        (shop := self.mesh.folder / "shop").mkdir()
        (shop / "greeters.py").write_text(MESH + ACTOR.replace("NAME", "deployed"))
        self.succeed(self.cli("deploy", "shop"))
        for name in ("watched", "deployed"):
            called = self.cli("call", f"/{name}/ann", "--data", json.dumps({"$method": "greet"}))
            self.assertIn(f"{name} ann", self.succeed(called).stdout)

    def test_only_a_function_that_no_starting_worker_has_gets_a_warning(self):
        model = {"primary": {"provider": "ollama", "endpoint": "http://127.0.0.1:1", "model": "m"}}
        spec = {"model": model, "tools": [{"name": name, "type": "function"} for name in ("lookup", "lokup")]}
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "desk"}, "spec": spec}
        self.save({"desk.yaml": json.dumps(document), "tools.py": MESH + agent("lookup")})
        self.start()
        self.assertIn("calls the function 'lokup', which no worker has registered", self.dev.text())
        self.assertNotIn("calls the function 'lookup'", self.dev.text())

    def test_a_new_project_passes_its_test_and_answers_once_it_has_a_key(self):
        self.succeed(self.cli("new", "project", "project"))
        self.assertEqual((self.project / ".env").stat().st_mode & 0o777, 0o600)
        self.assertIn(".env", (self.project / ".gitignore").read_text().split())
        self.assertIn("1 passed", self.execute(sys.executable, "-m", "pytest", cwd=self.project).stdout)
        self.refuse(self.cli("new", "project", "project"), 1, "project/agent.py exists")

        self.start()
        model = ScriptedServer(ModelHandler, [[Call("order_status", {"order": 7})], echo])
        self.addCleanup(model.close)
        added = f"OPENAI_API_KEY=sk-1\nOPENAI_BASE_URL={model.url}/v1\n"
        self.save({".env": (self.project / ".env").read_text() + added})
        self.wait_text("the nodes have the new variables")
        self.assertEqual(self.output("project"), "re: Order 7 left the warehouse today.")
        self.assertEqual(model.requests[0].headers["Authorization"], "Bearer sk-1")

    def test_the_commands_of_the_guide_refund_an_order(self):
        page = (ROOT / "docs/guides/python.md").read_text()
        model = ScriptedServer(ModelHandler, [["It is lost."], [Call("refund", {"order": 7})], echo])
        self.addCleanup(model.close)
        source = re.search(r"(?s)```python\n(# support.py.*?)```", page)[1]
        self.save({"support.py": source, ".env": f"OPENAI_API_KEY=sk-1\nOPENAI_BASE_URL={model.url}/v1\n"})
        self.start()
        lines = re.search(r"(?s)```sh\nmeshnode dev .*?\n(.*?)```", page)[1].splitlines()
        ask, refund, resume = (shlex.split(line, comments=True)[1:] for line in lines)
        self.assertEqual(self.succeed(self.cli(*ask)).stdout, "It is lost.\n")
        waiting = self.cli(*refund)
        self.assertIn("Refund order 7?", waiting.stdout + waiting.stderr)
        run = re.search(r"runs resume (\w+)", waiting.stdout + waiting.stderr)[1]
        self.succeed(self.cli(*(run if word == "RUN" else word for word in resume)))
        self.assertIn("re: refunded", self.succeed(self.cli("runs", "watch", run)).stdout)
        self.assertEqual(model.requests[1].contents("user"), ["Where is order 7?", "Refund it."])

    def test_a_project_without_a_name_is_written_here_and_keeps_the_env_file(self):
        self.save({".env": "A=1\n"})
        self.assertIn("kept .env", self.succeed(self.cli("new", "project", cwd=self.project)).stdout)
        self.assertEqual((self.project / ".env").read_text(), "A=1\n")
        self.assertIn('"assistant"', (self.project / "agent.py").read_text())
        self.refuse(self.cli("new", "agent"), 2, "<name>")
        self.refuse(self.cli("new", "project", "../up"), 2, "not a valid name")

    def test_an_env_file_is_read_as_people_write_it(self):
        self.environment["T_SHELL"] = "shell"
        source = "import json, os\n@mesh.agent\ndef env(_: str) -> str:\n"
        source += "    return json.dumps({k: v for k, v in os.environ.items() if k.startswith('T_')})\n"
        self.save({"app.py": MESH + source, ".env": "\ufeff" + "\n".join(LINES).replace("\n", "\r\n")})
        self.start()
        expected = {name: value for each in LINES.values() for name, value in each.items()}
        self.assertEqual(json.loads(self.output("env")), expected)
        skipped = [f"line {number} is skipped" for number in (16, 17, 19, 20, 21, 22)]
        for note in *skipped, "T_SHELL keeps the value of the shell":
            self.assertIn(note, self.dev.text())
        self.assertNotIn("sk-secret", self.dev.text())

        self.save({".env": "T_NEW=1"})
        self.wait_text("the nodes have the new variables")
        wait_until("the worker has them", lambda: json.loads(self.output("env")) == {"T_NEW": "1", "T_SHELL": "shell"})

    def test_agents_in_packages_are_served_when_dev_says_ready(self):
        self.save(
            {
                "shop/__init__.py": MESH + "import time\ntime.sleep(1)\n",
                "shop/prices.py": "from . import mesh\n" + agent("price"),
                "shop/deep/stock.py": "import shop\n" + agent("stock", "shop.mesh"),
                "shop/late.py": "def register(mesh):\n    mesh.agent('late')(lambda text: 'late ' + text)\n",
                "shop/tests/helpers.py": "raise SystemExit('a test is no worker')\n" + agent("tested"),
                "main.py": "from shop import late, mesh\nlate.register(mesh)\nmesh.run()\n",
                "src/billing/__init__.py": MESH + agent("bill"),
                "alone.py": MESH + agent("alone"),
                "steps.py": MESH + STEPPING,
                "old/draft.py": MESH + agent("draft"),
            }
        )
        self.start()
        names = ["alone", "bill", "late", "price", "stepping", "stock"]
        workers = json.loads(self.cli("workers", "-o", "json").stdout)["workers"]
        self.assertEqual(sorted(name for worker in workers for name in worker["agents"]), names)
        self.assertEqual([self.output(name) for name in names], [f"{name} x" for name in names])
        self.assertIn("not running old/draft.py", self.dev.text())
        # Nobody has asked for the arguments.
        (run,) = json.loads(self.cli("runs", "list", "--agent", "stepping", "-o", "json").stdout)["runs"]
        self.assertIn("arguments  word=x", self.cli("runs", "show", run["id"]).stdout)

    def test_dev_is_not_ready_until_a_broken_file_is_fixed(self):
        self.save({"app.py": "import missing\n" + MESH + agent("greet"), "a.yaml": "apiVersion: meshnode/v1\n"})
        self.start(until="Not ready: app.py; a definition failed")
        self.save({"app.py": MESH + agent("greet")})
        self.wait_text("serving greet")
        self.assertNotIn("\nReady.", self.dev.text())
        (self.project / "a.yaml").unlink()
        self.wait_text("\nReady.")
        self.assertEqual(self.output("greet"), "greet x")


if __name__ == "__main__":
    unittest.main()
