"""The template `actors` and the README's examples under `meshnode dev`, with the commands that their pages give."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import unittest

from scripted import Call, ModelHandler, ScriptedServer, echo
from support import MARK, PATIENCE, ROOT, MeshCase, Spawned, wait_until
from template_support import copy_template


class ActorsTemplate(MeshCase):
    def typed(self, line):
        command = [self.mesh.binary, *shlex.split(line, comments=True)[1:]]
        options = {"capture_output": True, "text": True, "timeout": 2 * PATIENCE, "stdin": subprocess.DEVNULL}
        return self.succeed(subprocess.run(command, cwd=self.project, env=self.environment, **options)).stdout

    def save_from_readme(self, name: str) -> str:
        """Returns the commands that follow the file."""
        pattern = rf"(?s)`{name}`.*?```python\n(.*?)```\s*```sh\n(.*?)```"
        source, commands = re.search(pattern, (ROOT / "README.md").read_text()).groups()
        (self.project / name).write_text(source)
        return commands

    def start_dev(self, model):
        kept = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE_")}
        self.environment = kept | {"HOME": str(self.mesh.folder), MARK: str(self.mesh.folder), "no_proxy": "*"}
        self.environment |= {"MESHNODE_PYTHON": sys.executable}
        self.environment |= {"OPENAI_BASE_URL": f"{model.url}/v1", "OPENAI_API_KEY": "unused"}
        with (log := self.mesh.folder / "dev.log").open("wb") as file:
            command = [self.mesh.binary, "dev", f"--http={self.mesh.address}:0"]
            process = subprocess.Popen(command, stdout=file, stderr=file, cwd=self.project, env=self.environment)
        self.mesh.spawned.append(dev := Spawned(process, log))
        try:
            wait_until("dev is ready", lambda: "\nReady." in dev.text(), 2 * PATIENCE)
        finally:
            self.assertIn("\nReady.", dev.text())
        return dev

    def test_the_shop_sells_the_counter_survives_its_node_and_a_deploy_keeps_the_state(self):
        replies = [[Call("add", {"item": "tea"})], self.check_out_when_reserved, echo]
        self.addCleanup((model := ScriptedServer(ModelHandler, replies)).close)
        self.project = copy_template("actors", self.mesh.folder / "shop")
        store = self.project / "store.py"
        store.write_text(store.read_text().replace('MODEL = "ollama:', 'MODEL = "openai:'))
        commands, agent_commands = map(self.save_from_readme, ["counter.py", "shout.py"])
        dev = self.start_dev(model)

        lines = re.search(r"(?s)```sh\n(.*?)```", (self.project / "README.md").read_text())[1].splitlines()
        outputs = list(map(self.typed, lines))
        self.assertEqual(outputs[0].strip(), "5")
        self.assertEqual(json.loads(model.requests[-1].contents("tool")[-1]), {"tea": 3})

        start, watch, explain_run = agent_commands.splitlines()
        run = self.typed(start.removeprefix("run=$(").removesuffix(")")).strip()
        self.assertEqual(self.typed(watch.replace("$run", run)).strip(), "HELLO MESH")
        self.assertRegex(self.typed(explain_run.replace("$run", run)), r"runs at\s+(alpha|beta|gamma)")

        first, explain, _, second = commands.splitlines()
        self.assertEqual(self.typed(first).strip(), "1")
        node = re.search(r"runs at\s+(\w+)", self.typed(explain))[1]
        os.kill(int(re.findall(rf"(?m)^\s*{node}\b.*\bpid (\d+)", dev.text())[-1]), signal.SIGKILL)
        self.assertEqual(self.typed(second).strip(), "2")

        self.typed("meshnode deploy")
        self.assertEqual(self.typed(lines[0]).strip(), "7")

    def check_out_when_reserved(self, _):
        show = "meshnode call /carts/ann --method show"
        wait_until("the stock has answered", lambda: json.loads(self.typed(show))["waiting"] == 0)
        return [Call("check_out", {})]


if __name__ == "__main__":
    unittest.main()
