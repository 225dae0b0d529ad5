"""Definitions from directories: `apply`, `start --definitions` and `dev`."""

import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import unittest

from support import MARK, PATIENCE, MeshCase, Spawned, wait_until

# Replies with its argument and its working directory.
PROGRAM = """
import json, os, sys
for line in sys.stdin:
    print(json.dumps({"id": json.loads(line)["id"], "reply": [sys.argv[1], os.getcwd()]}), flush=True)
"""


def definition(name, reply="one", path=None):
    return f"""\
apiVersion: meshnode/v1
kind: Actor
metadata: {{name: {name}}}
spec:
  path: /{path or name}/{{key}}
  handler:
    exec: {{command: {json.dumps([sys.executable, "-c", PROGRAM, reply])}}}
"""


def broken(name):
    """Has a mistake at line 6, column 3."""
    return definition(name).replace("  handler:", "  handlr:")


class DirectoryCase(MeshCase):
    def setUp(self):
        super().setUp()
        self.project = self.mesh.folder / "project"
        self.project.mkdir()

    def save(self, name, text):
        """Writes a file at once, as an editor does."""
        file = self.project / name
        file.parent.mkdir(parents=True, exist_ok=True)
        temporary = self.mesh.folder / "saving"
        temporary.write_text(text)
        temporary.replace(file)

    def versions(self, node):
        return {each["name"]: each["version"] for each in node.request("GET", "/v1/definitions").json["definitions"]}


class Apply(DirectoryCase):
    def setUp(self):
        super().setUp()
        self.node = self.mesh.create("alpha")

    def run_apply(self, *arguments):
        return self.node.command("apply", *arguments)

    def test_a_directory_is_applied_recursively_in_order_without_hidden_and_editor_files(self):
        as_json = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "c"}}
        as_json["spec"] = {"path": "/c/{key}", "handler": {"exec": {"command": ["cat"]}}}
        self.save("z.json", json.dumps(as_json, indent="\t"))
        self.save("sub/b.yml", definition("b"))
        self.save("a.yaml", "\ufeff" + definition("a") + "---\n" + definition("a2"))
        self.save("orders.json", '{"1042": "shipped"}')
        self.save("empty.yaml", "# later\n")
        for ignored in (".a.yaml", ".git/x.yaml", "a.yaml~", "#a.yaml#", "notes.txt", "node_modules/p.json"):
            self.save(ignored, "not: [a definition")
        self.save("venv/pyvenv.cfg", "")
        self.save("venv/x.json", "{}")
        (self.project / "sub" / "loop").symlink_to(self.project)
        (self.project / "dangling.yaml").symlink_to("nowhere")
        os.mkfifo(self.project / "pipe.yaml")
        output = self.succeed(self.run_apply("-f", "project")).stdout
        self.assertEqual(output, "a created\na2 created\nb created\nc created\n")
        # A definition is the same whether its file is applied alone or with others.
        self.assertEqual(self.succeed(self.run_apply("-f", "project/sub/b.yml")).stdout, "b unchanged\n")

    def test_every_repeated_file_counts_once(self):
        self.save("a.yaml", definition("a"))
        self.save("b.yaml", definition("b"))
        result = self.run_apply("-f", "project/b.yaml", "--file", "project/a.yaml", "-f", "./project/")
        self.assertEqual(self.succeed(result).stdout, "b created\na created\n")

    def test_a_mistake_in_one_file_applies_none(self):
        self.save("a.yaml", definition("a"))
        for text, *parts in [
            (broken("b"), "project/b.yaml: line 6, column 3", "did you mean 'handler'"),
            (definition("a", path="b"), "project/b.yaml", "'a' is already defined in project/a.yaml"),
            (definition("b", path="a"), "belongs to the definition a"),
        ]:
            with self.subTest(parts[-1]):
                self.save("b.yaml", text)
                self.refuse(self.run_apply("-f", "project"), 1, *parts)
                self.assertEqual(self.versions(self.node), {})

    def test_a_directory_without_definitions_is_an_error(self):
        self.refuse(self.run_apply("-f", "project"), 2, "no definitions in project")

    def test_the_node_names_the_file_of_a_mistake(self):
        headers = {"Content-Type": "application/vnd.meshnode.files+json"}
        for files, message in [([{"name": "x.yaml", "text": broken("x")}], "x.yaml: line 6"), ([], "list of files")]:
            response = self.node.request("POST", "/v1/definitions", json.dumps({"files": files}), headers)
            self.assertEqual(response.status, 400)
            self.assertIn(message, response.json["error"]["message"])

    def test_a_dry_run_validates_against_the_mesh_and_changes_nothing(self):
        self.save("a.yaml", definition("a"))
        self.save("b.yaml", definition("b"))
        self.succeed(self.run_apply("-f", "project"))
        self.save("b.yaml", definition("b", "two"))
        self.save("c.yaml", definition("c"))
        output = self.succeed(self.run_apply("-f", "project", "--dry-run")).stdout
        self.assertEqual(output, "a unchanged (dry run)\nb updated (dry run)\nc created (dry run)\n")
        self.save("c.yaml", definition("c", path="a"))
        self.refuse(self.run_apply("-f", "project/c.yaml", "--dry-run"), 1, "belongs to the definition a")
        self.assertEqual(self.node.request("POST", "/v1/definitions?dry_run=yes", definition("d")).status, 400)
        self.assertEqual(self.versions(self.node), {"a": 1, "b": 1})


class Start(DirectoryCase):
    def test_the_directory_is_applied_and_followed_and_a_mistake_changes_nothing(self):
        self.save("a.yaml", definition("a"))
        node = self.mesh.create("alpha", "--definitions", str(self.project))
        node.wait_until("a is applied", lambda: self.versions(node) == {"a": 1})
        self.save("b.yaml", broken("b"))
        node.wait_until("the mistake is logged", lambda: "b.yaml: line 6, column 3" in node.log.read_text())
        self.assertEqual(node.request("POST", "/v1/call/a/x", "1").json[0], "one")
        self.assertIn("b.yaml", node.request("GET", "/v1/status").body.decode())
        doctor = node.command("doctor")
        self.assertEqual((doctor.returncode, "b.yaml" in doctor.stdout), (1, True), doctor.stdout)
        (self.project / "a.yaml").unlink()
        self.save("b.yaml", definition("b"))
        node.wait_until("b is applied and a stays", lambda: self.versions(node) == {"a": 1, "b": 1})
        node.wait_until("the warning ends", lambda: b"not applied" not in node.request("GET", "/v1/status").body)
        self.assertEqual(node.stop(), 0)

    def test_a_conflict_is_applied_once_it_is_resolved(self):
        self.save("a.yaml", definition("old", path="a"))
        node = self.mesh.create("alpha", "--definitions", str(self.project))
        node.wait_until("old is applied", lambda: self.versions(node) == {"old": 1})
        self.save("a.yaml", definition("new", path="a"))
        node.wait_until("the conflict is logged", lambda: "belongs to the definition old" in node.log.read_text())
        self.succeed(node.command("delete", "old"))
        node.wait_until("new is applied", lambda: self.versions(node) == {"new": 1})

    def test_a_missing_directory_is_refused(self):
        self.refuse(self.refused_start("--definitions", "missing"), 2, "no directory missing")


@unittest.skipIf(
    os.geteuid() == 0 and os.path.exists("/var/lib/meshnode/api.sock"), "commands would find this machine's node"
)
class Dev(DirectoryCase):
    def setUp(self):
        super().setUp()
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE_")}
        self.environment |= {"HOME": str(self.mesh.folder), MARK: str(self.mesh.folder)}

    def start(self, *arguments, http=None):
        output = self.mesh.folder / f"dev.{len(self.mesh.spawned)}"
        command = [self.mesh.binary, "dev", "--http", http or f"{self.mesh.address}:0", *arguments]
        with open(output, "wb") as file:
            process = subprocess.Popen(
                command, stdout=file, stderr=subprocess.STDOUT, cwd=self.mesh.folder, env=self.environment
            )
        dev = Spawned(process, output)
        self.mesh.spawned.append(dev)
        self.wait_text(dev, "meshnode status")
        return dev

    def wait_text(self, dev, text):
        wait_until(f"dev prints {text!r}", lambda: text in dev.text() or dev.process.poll() is not None)
        self.assertIn(text, dev.text())

    def command(self, *arguments, cwd=None):
        """As typed in a second terminal."""
        return subprocess.run(
            [self.mesh.binary, *arguments],
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            cwd=cwd or self.mesh.folder,
            env=self.environment,
        )

    def json(self, *arguments, cwd=None):
        return json.loads(self.succeed(self.command(*arguments, cwd=cwd)).stdout)

    def status(self, cwd=None):
        return self.json("status", "-o", "json", cwd=cwd)

    def stop(self, dev):
        dev.process.send_signal(signal.SIGINT)
        self.assertEqual(dev.process.wait(PATIENCE), 0, dev.text())

    def test_three_nodes_follow_the_directory_and_keep_their_data(self):
        self.save("a.yaml", definition("a"))
        dev = self.start("project")
        self.assertIn("a created", dev.text())
        self.assertIn("meshnode call /a/demo --data '{}'", dev.text())
        self.assertEqual([member["name"] for member in self.status()["members"]], ["alpha", "beta", "gamma"])
        reply, directory = self.json("call", "/a/demo", "--data", "{}")
        self.assertEqual((reply, pathlib.Path(directory)), ("one", self.project.resolve()))

        self.save("a.yaml", broken("a"))
        self.wait_text(dev, "project/a.yaml: line 6, column 3")
        self.save("a.yaml", definition("a", "two"))
        self.wait_text(dev, "a updated")
        self.assertEqual(self.json("call", "/a/other", "--data", "{}")[0], "two")

        self.refuse(self.command("dev", "project"), 1, "already running")
        mesh = self.status()["mesh"]["id"]
        self.stop(dev)
        self.assertEqual(self.mesh.processes(), [])
        self.refuse(self.command("dev", "project", "--nodes", "1"), 2, "has 3 nodes", "--reset")

        # As after a start that was interrupted before the nodes had bound their ports.
        records = list(self.mesh.folder.rglob("addresses.json"))
        self.assertEqual(len(records), 3)
        for record in records:
            record.unlink()
        dev = self.start("project")
        self.assertIn("a unchanged", dev.text())
        self.assertEqual(self.status()["mesh"]["id"], mesh)
        self.stop(dev)
        self.assertIn("a created", self.start("project", "--nodes", "1", "--reset").text())

    def test_python_files_run_as_workers_and_are_reloaded(self):
        source = "from meshnode import AgentMesh\nmesh = AgentMesh()\n@mesh.agent\nasync def greet(name: str):\n"
        sdk = pathlib.Path(__file__).resolve().parents[3] / "cluster/sdk/python"
        self.environment |= {"MESHNODE_PYTHON": sys.executable, "PYTHONPATH": str(sdk)}
        self.save("app.py", source + "    yield 'Hello, '\n    yield name\n")
        self.save("client.py", "raise SystemExit('a script is no worker')\n")
        dev = self.start("project", "--nodes", "1")
        self.wait_text(dev, "serving greet")
        self.assertEqual(self.succeed(self.command("run", "greet", "Ann")).stdout, "Hello, Ann\n")

        self.save("app.py", source + "    yield (\n")
        self.wait_text(dev, "app.py exited with")
        waiting = self.succeed(self.command("run", "greet", "Bob", "--detach")).stdout.strip()
        self.save("app.py", source + "    yield f'Hi, {name}'\n")
        self.assertEqual(self.succeed(self.command("runs", "watch", waiting)).stdout, "Hi, Bob\n")
        self.assertNotIn("a script is no worker", dev.text())
        self.stop(dev)
        self.assertEqual(self.mesh.processes(), [])

    def test_a_saved_file_that_stalls_a_run_is_reported(self):
        self.environment |= {"MESHNODE_PYTHON": sys.executable}
        source = (
            "from meshnode import AgentMesh, Context\nmesh = AgentMesh()\n@mesh.agent\n"
            "async def ask(text: str, ctx: Context) -> str:\n"
            "    return await ctx.step('first', str, text) + await ctx.ask_human('More?')\n"
        )
        self.save("app.py", source)
        dev = self.start("project", "--nodes", "1")
        self.wait_text(dev, "serving ask")
        run = json.loads(self.command("run", "ask", "a", "--json").stdout)["id"]
        self.save("app.py", source.replace("first", "second"))
        wait_until("the worker has restarted", lambda: dev.text().count("serving ask") == 2)
        self.assertIn("More?", self.succeed(self.command("runs", "resume", run, "b")).stderr)
        self.wait_text(dev, f"meshnode runs retry {run}")
        self.save("app.py", source)
        self.assertEqual(self.succeed(self.command("runs", "watch", run)).stdout, "ab\n")

    def test_the_worker_command_stops_on_a_signal(self):
        sdk = pathlib.Path(__file__).resolve().parents[3] / "cluster/sdk/python"
        node = self.mesh.create("alpha")
        self.environment |= {"MESHNODE_PYTHON": sys.executable, "PYTHONPATH": str(sdk), "MESHNODE_DATA": str(node.data)}
        self.save("texts.py", "def clean(payload: dict) -> dict:\n    return payload\n")
        worker = subprocess.Popen([self.mesh.binary, "worker", "texts:clean"], cwd=self.project, env=self.environment)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        node.wait_until("the worker attaches", lambda: "clean" in node.command("workers").stdout)
        worker.terminate()
        self.assertEqual(worker.wait(PATIENCE), 0)

    def test_a_killed_node_is_replaced_in_commands_and_restarted(self):
        dev = self.start("project")
        self.assertIn("No definitions in project yet", dev.text())
        [file] = self.mesh.folder.glob(".local/share/meshnode-dev/project-*/alpha/addresses.json")
        os.kill(json.loads(file.read_text())["pid"], signal.SIGKILL)
        self.wait_text(dev, "alpha was killed by signal 9")
        self.succeed(self.command("members"))

        def is_back():
            node = self.status()["node"]
            return (node["name"], node["state"], node["boot_epoch"]) == ("alpha", "ready", 2)

        wait_until("alpha is back", is_back)
        self.wait_text(dev, f"pid {json.loads(file.read_text())['pid']}")

    def test_the_nodes_end_when_dev_is_killed(self):
        dev = self.start("project", "--nodes", "2")
        self.assertGreaterEqual(len(self.mesh.processes()), 3)
        dev.process.kill()
        dev.process.wait()
        wait_until("the nodes end", lambda: not self.mesh.processes())

    def test_commands_prefer_a_named_node_then_their_project_then_the_latest_mesh(self):
        (self.mesh.folder / "other").mkdir()
        (self.project / "sub").mkdir()
        self.start("project", "--nodes", "1")
        first = self.status()["mesh"]["id"]
        other = self.start("other", "--nodes", "1", "--data", "other-data")
        self.assertNotEqual(self.status()["mesh"]["id"], first)
        self.assertEqual(self.status(cwd=self.project / "sub")["mesh"]["id"], first)
        self.refuse(self.command("status", "--data", "nothing"), 3, "no node answers")
        self.stop(other)
        self.assertEqual(self.status()["mesh"]["id"], first)

    def test_a_taken_http_port_is_replaced(self):
        with socket.create_server((self.mesh.address, 0)) as taken:
            address = f"{self.mesh.address}:{taken.getsockname()[1]}"
            dev = self.start("project", "--nodes", "1", http=address)
            http = self.status()["node"]["http"]
        self.assertNotEqual(http, f"http://{address}")
        self.assertIn(http, dev.text())

    def test_bad_arguments_are_refused(self):
        self.refuse(self.command("dev", "missing"), 2, "no directory missing")
        self.refuse(self.command("dev", "project", "--nodes", "0"), 2, "1 to 9")
        self.refuse(self.command("dev", "project", "--data", "x" * 120), 2, "too long", "--data")

    def test_a_node_that_cannot_start_ends_dev_with_its_error(self):
        self.environment["MESHNODE_MEMORY"] = "lots"
        result = self.command("dev", "project", "--http", f"{self.mesh.address}:0")
        self.refuse(result, 1, "alpha did not start", "MESHNODE_MEMORY")

    def test_help_lists_the_everyday_commands_first(self):
        text = self.succeed(self.command("--help")).stdout
        headings = [line for line in text.splitlines() if line.endswith("SUBCOMMANDS:")]
        self.assertEqual(headings[0], "EVERYDAY SUBCOMMANDS:")
        self.assertLess(text.index("\n  dev "), text.index("\n  start "))
        self.assertLess(text.index("meshnode new project"), text.index("USAGE:"))
