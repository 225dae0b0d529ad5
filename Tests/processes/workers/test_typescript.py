"""The first hour in TypeScript: a new project, `meshnode dev`, and the examples of the guide and of the README."""

import json
import os
import shutil
import subprocess
import sys
import unittest

import tutorial_reader
from scripted import ModelHandler, ScriptedServer
from support import PATIENCE, ROOT, MeshCase, Spawned, wait_until
from tutorial_support import reply
from typescript_support import GUIDE, examples, install, needs_typescript, npm_archive, user_environment

# It serves an agent that it does not export, and a value that it imports.
UNGUARDED = """
import { agent, serve } from "meshnode/worker";
import { word } from "./word.ts";
await serve([agent({ name: "word", run: () => word })]);
"""
COUNTER = """
import { actor, method } from "meshnode/worker";
export const counter = actor({
  path: "/counters/{name}",
  state: { type: "object", properties: { count: { type: "integer", default: 40 } } },
  methods: { add: method({ run: (_, ctx) => ++ctx.state.count }) },
});
"""
LOADABLE = {
    "own/common.ts": 'import "meshnode";',
    "own/short.mts": 'import "./other";',
    "own/built.mts": 'import "./kind.mjs";',
}
# These need the package typescript in the project.
UNLOADABLE = {
    "own/typed.mts": ('import { Kind } from "./kind.mts";', "`import type`"),
    "own/enum.mts": ("enum Kind { One }", "Node only removes types"),
}
MANAGED = "apiVersion: meshnode/v1\nkind: Worker\nmetadata: {name: managed}\nspec: {command: [node, dist/managed.ts]}\n"
PYTHON = "from meshnode import Mesh\nmesh = Mesh()\n@mesh.agent\ndef twice(text: str) -> str:\n    return text * 2\n"


@needs_typescript
class FirstHour(MeshCase):
    def execute(self, *command):
        options = {"capture_output": True, "text": True, "timeout": PATIENCE * 3, "env": self.environment}
        return subprocess.run(command, cwd=self.project, **options)

    def output(self, *command):
        return self.succeed(self.execute(*command)).stdout

    def save(self, files):
        for name, text in files.items():
            (self.project / name).parent.mkdir(exist_ok=True)
            (draft := self.mesh.folder / "draft").write_text(text)
            draft.rename(self.project / name)

    def wait_text(self, text, count=1):
        try:
            wait_until(text, lambda: self.dev.text().count(text) >= count)
        finally:
            self.assertIn(text, self.dev.text())

    def test_from_a_new_project_to_a_reload(self):
        self.environment = user_environment(self.mesh) | {"MESHNODE_PYTHON": sys.executable}
        self.environment["PYTHONPATH"] = str(ROOT / "cluster/sdk/python")
        (project := self.mesh.folder / "shop").mkdir()
        self.project = project
        self.refuse(self.execute("meshnode", "new", "agent", "a", "--typescript"), 2, "only for a project")
        self.assertIn("npm install /path/to/meshnode-", self.output("meshnode", "new", "project", "--typescript"))
        self.refuse(self.execute("meshnode", "worker", "agent.ts"), 2, "needs the package meshnode; run npm install")
        install(project, self.environment)
        self.refuse(self.execute("meshnode", "worker", "agent.ts", "--slot"), 2, "'--slot' is neither")
        for name, (text, fix) in UNLOADABLE.items():
            self.save({"own/package.json": '{"type": "commonjs"}', "own/kind.mts": "export type Kind = 1;", name: text})
            self.assertIn(fix, self.execute("meshnode", "worker", name).stderr)
        for name, text in LOADABLE.items():
            self.save({"own/other.ts": "export const other = 1;", name: text})
            self.refuse(self.execute("meshnode", "worker", name), 2, "no agent or actor is exported")
        self.save({"own/use.ts": 'export { Client } from "meshnode";\nexport { agent } from "meshnode/worker";\n'})
        older = ("--noEmit", "--skipDefaultLibCheck", "--module", "commonjs", "--target", "es2020")
        types = npm_archive.SDK / "types/node.d.ts"
        self.assertEqual(self.execute(*npm_archive.TSC, *older, "own/use.ts", types).stdout, "")
        shutil.rmtree(project / "own")

        self.save(examples(GUIDE) | examples(npm_archive.SDK / "README.md") | {"src/counter.ts": COUNTER})
        # In place of @types/node.
        shutil.copyfile(npm_archive.SDK / "types/node.d.ts", project / "node.d.ts")
        self.assertEqual(self.execute(*npm_archive.TSC, "--skipDefaultLibCheck").stdout, "")
        self.assertIn("# pass 3\n# fail 0", self.output("node", "--test", "--test-reporter=tap"))

        model = ScriptedServer(ModelHandler, [reply])
        self.addCleanup(model.close)
        self.save({".env": f"OPENAI_API_KEY=sk-1\nOPENAI_BASE_URL={model.url}/v1\n", "twice.py": PYTHON})
        self.save({"src/more.ts": UNGUARDED, "src/word.ts": "export const word = 'old';"})
        managed = UNGUARDED.replace('"word"', '"managed"').replace("./word", "../src/fixed")
        self.save({"dist/managed.ts": managed, "src/fixed.ts": "export const word = 'kept';", "worker.yaml": MANAGED})
        with (log := self.mesh.folder / "dev.log").open("wb") as file:
            command = ["meshnode", "dev", "--nodes=1", f"--http={self.mesh.address}:0"]
            process = subprocess.Popen(command, stdout=file, stderr=file, cwd=project, env=self.environment)
        self.dev = Spawned(process, log)
        self.mesh.spawned.append(self.dev)
        self.wait_text("\nReady.")
        self.assertIn("running agent.ts, shout.ts, src/counter.ts, src/more.ts, support.ts\n", self.dev.text())
        # A client prefers its own project's mesh to one that was started later.
        (later := self.mesh.folder / ".local/share/meshnode-dev/running/later/alpha").mkdir(parents=True)
        (later / "addresses.json").write_text(json.dumps({"http": model.url, "pid": os.getpid()}))
        (later / "admin.token").write_text("unused")
        self.assertEqual(self.output("node", "hello.ts").split(), ["HELLO", "MESH"])
        said = [tutorial_reader.REPLIES[text] for text in ("Hello!", "Order 7 is refunded.")]
        self.assertEqual(self.output("node", "client.ts").splitlines(), said)
        self.assertEqual((project / "refunds.txt").read_text(), "paid back order 7\n")
        self.assertIn("none would stall", self.output("meshnode", "worker", "support.ts", "--check"))
        self.assertEqual(self.output("meshnode", "call", "/counters/a", "--method=add", "--data={}").strip(), "41")

        # A worker whose event loop is blocked must not hold up the next reload.
        self.save({"src/word.ts": "console.log('blocked'); while (true) {} export const word = 0;"})
        self.wait_text("blocked")
        self.save({"src/word.ts": "export const word = 'new';"})
        self.wait_text("serving assistant", count=2)
        wait_until("the new code answers", lambda: self.output("meshnode", "run", "word").strip() == "new")
        self.assertEqual(self.output("meshnode", "run", "twice", "x").strip(), "xx")
        wait_until("the managed worker answers", lambda: "kept" in self.execute("meshnode", "run", "managed").stdout)


if __name__ == "__main__":
    unittest.main()
