"""A crash is logged, and `doctor --bundle` collects a report that can be sent to a stranger."""

import json
import re
import resource
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

from agent_support import AgentCase, webhook_tool
from scripted import Status
from support import PATIENCE, Mesh, MeshCase, Node, actor_yaml

# Every planted secret and prompt contains this word.
MARK = "zebra"
WORKER = """
import logging, os, subprocess, sys
from meshnode import Context, Mesh

mesh = Mesh()

@mesh.agent
async def talk(text: str, ctx: Context) -> str:
    print("printed", text)
    print("complained", text, file=sys.stderr)
    logging.getLogger("shop").error("logged %s", text)
    subprocess.run(["echo", "child", text])
    if "fail" in text:
        raise ValueError(text + os.environ["OWN_KEY"])
    return text

@mesh.agent
async def relay(text: str, ctx: Context) -> str:
    return await ctx.call(talk, text)

mesh.run()
"""


def crash(node: Node, number: signal.Signals) -> None:
    resource.prlimit(node.process.pid, resource.RLIMIT_CORE, (0, 0))
    node.process.send_signal(number)
    assert node.process.wait(PATIENCE) == -number


class Crashes(MeshCase):
    def test_the_log_has_the_signal_and_a_backtrace_and_the_next_start_repeats_them(self) -> None:
        node = self.mesh.create("alpha", "--log-format", "json")

        def logged(text: str) -> list[dict[str, str]]:
            return [line for line in map(json.loads, node.log.read_text().splitlines()) if text in line["message"]]

        for number in signal.SIGILL, signal.SIGSEGV, signal.SIGABRT:
            crash(node, number)
            (line,) = logged("the daemon crashed")
            self.assertEqual((line["level"], line["signal"]), ("critical", number.name))
            node.start()
            (mention,) = logged("previous process crashed")
            self.assertEqual(
                (mention["at"], mention["signal"], mention["backtrace"]), (line["time"], number.name, line["backtrace"])
            )
        addresses = re.findall(r"meshnode\+(0x\w+)", line["backtrace"])
        names = subprocess.check_output(["addr2line", "-f", "-e", self.mesh.binary, *addresses], text=True)
        self.assertIn("CrashHandler", names.splitlines()[0])
        self.assertIn("the daemon crashed with SIGABRT", node.command("doctor").stdout)

        node.kill()
        node.start()
        self.assertEqual([line["level"] for line in logged("previous process")], ["notice"])
        node.stop()
        node.start()
        self.assertEqual(logged("previous process"), [])

    def test_a_bundle_without_a_daemon_has_the_crash_and_says_what_it_lacks(self) -> None:
        node, file = self.mesh.create("alpha"), self.mesh.folder / "report.yaml"
        crash(node, signal.SIGBUS)
        self.assertRegex(node.log.read_text(), r"(?m)^20\S+Z CRITICAL node +the daemon crashed signal=SIGBUS .*\+0x")
        doctor = ("doctor", "--bind", f"{self.mesh.address}:0", "--http", "none", "--bundle")
        self.assertIn("no daemon is running", node.command(*doctor, file).stderr)
        self.assertEqual(yaml.safe_load(file.read_text())["node"]["crash"]["signal"], "SIGBUS")
        self.refuse(node.command(*doctor, file / "below"), 1, "cannot write")
        self.refuse(node.command(*doctor, "-"), 2, "name of a file")
        file.write_text("a backup")
        self.refuse(node.command(*doctor, file), 1, "exists")
        self.assertEqual(file.read_text(), "a backup")

    def test_version_shows_the_commit_that_the_linker_recorded(self) -> None:
        notes = subprocess.check_output(["readelf", "--notes", self.mesh.binary], text=True)
        commit = next(iter(re.findall(r'"commit":"(.*?)"', notes)), None)
        plain = self.mesh.command("version").stdout
        self.assertRegex(plain, r"\Ameshnode \S+\n\Z")
        self.assertEqual(self.mesh.command("version", "--verbose").stdout, f"{plain}commit {commit or 'unknown'}\n")
        self.assertEqual(json.loads(self.mesh.command("version", "-o", "json").stdout).get("commit"), commit)


class Privacy(AgentCase):
    """The worker runs on beta, and alpha is asked."""

    beta: Node

    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        flags = ["--log-level", "trace", "--tag", f"note={MARK}-tag", "--capability", f"licence={MARK}-capability"]
        flags += ["--http", f"{cls.mesh.address}:0"]
        environment = {"MODEL_KEY": f"sk-{MARK}-0123456789", "UNNAMED": f"{MARK}-variable", "no_proxy": "*"}
        cls.node = cls.mesh.create("alpha", *flags, environment=environment)
        cls.beta = cls.mesh.join("beta", *flags, environment=environment)
        cls.nodes = [cls.node, cls.beta]
        cls.mesh.wait_settled()
        (cls.mesh.folder / "shop.py").write_text(WORKER)
        cls.apply_worker("shop", [sys.executable, str(cls.mesh.folder / "shop.py")])
        cls.node.wait_until("it serves", lambda: cls.node.request("GET", "/v1/agents/relay").status == 200, poll=0.2)

    @classmethod
    def apply_worker(cls, name: str, command: list[str]) -> None:
        spec = {"command": command, "requires": 'name == "beta"', "env": {"OWN_KEY": f"{MARK}-own"}}
        document = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": name}, "spec": spec}
        cls.node.command("apply", "-f", "-", input=json.dumps(document)).check_returncode()

    def logs(self) -> str:
        return self.succeed(self.node.command("logs", "--all", "--lines", "4096")).stdout

    def plant(self) -> list[str]:
        """Puts secrets and prompts into the logs and the warnings. Returns the credentials that the mesh has made."""
        key = self.succeed(self.node.command("apikey", "create", "shop", "--role", "invoker")).stdout.split()[0]
        model = self.model([Status(400, {"error": {"message": f"cannot answer {MARK}-prompt"}})])
        host = model.url.removeprefix("http://")
        self.succeed(self.node.command("secrets", "set", "bank", "--host", host, input=f"{MARK}-stored-secret"))
        tool = webhook_tool(model, headers={"Authorization": "${secret:bank}"})
        primary = {"api_key_env": "MODEL_KEY"}
        agent = self.agent(model, primary=primary, prompts={"system": f"{MARK}-system"}, tools=[tool])
        self.ask(agent, f"{MARK}-prompt", status="failed", session=f"{MARK}-session", user=f"{MARK}-user")
        self.ask("talk", f"fail {MARK}-input", status="failed")
        self.apply_worker("broken", ["sh", "-c", f"echo {MARK}-last-output; exit 1"])
        self.addCleanup(self.node.command, "delete", "--kind", "Worker", "broken")
        program = ["sh", "-c", f"read line; echo $line; echo $line {MARK}-argument >&2; exit 1"]
        self.succeed(self.node.command("apply", "-f", "-", input=actor_yaml("crashing", program)))
        self.node.request("POST", f"/v1/send/crashing/{MARK}-key", json.dumps(f"{MARK}-message"))
        self.node.request("GET", f"/v1/{MARK}-path?token={MARK}-query")
        self.succeed(self.node.command("kv", "put", f"{MARK}-name", f"{MARK}-value"))
        self.succeed(self.node.command("event", "send", f"{MARK}-event", f"{MARK}-payload"))
        for word in "input", "last-output", "message", "argument", "key":
            self.node.wait_until(f"the log has the {word}", lambda word=word: f"{MARK}-{word}" in self.logs(), poll=0.2)
        for node in self.nodes:
            node.wait_until("status quotes", lambda node=node: MARK in str(node.status()["node"]["warnings"]), poll=0.2)
        files = [node.data / name for node in self.nodes for name in ("admin.token", "mesh.token")]
        return [key, *(file.read_text().strip() for file in files)]

    def bundle(self, node: Node) -> tuple[str, Any]:
        file: Path = self.mesh.folder / f"{node.name}.yaml"
        self.assertIn(f"wrote {file}", node.command("doctor", "--bundle", file).stdout)
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)
        return file.read_text(), yaml.safe_load(file.read_text())

    def test_a_bundle_has_the_facts_and_nothing_that_was_planted(self) -> None:
        hidden = [MARK, *self.plant()]
        for node in self.nodes:
            text, bundle = self.bundle(node)
            self.assertEqual([line for line in text.splitlines() if any(word in line for word in hidden)], [])
            self.assertEqual(bundle["missing"], [])
            self.assertEqual(bundle["node"]["version"], bundle["client"]["version"])
            self.assertEqual(bundle["node"]["settings"]["name"], node.name)
            self.assertEqual(bundle["mesh_settings"]["replicas"], 3)
            self.assertIn("worker/broken is failing", str(bundle["node"]["status"]["node"]["warnings"]))
            self.assertIn('meshnode_members{state="alive"} 2', bundle["metrics"])
            self.assertRegex("\n".join(bundle["node"]["log"]), "in the mesh .*members=")
        self.assertRegex("\n".join(bundle["node"]["log"]), r"a replica failed name=worker/broken reason=\(withheld\)")

    def test_erasing_a_user_removes_what_their_runs_printed_on_every_member(self) -> None:
        self.ask("talk", "ann's words", user="ann")
        self.ask("relay", "ann's child", user="ann")
        self.request("DELETE", f"/v1/runs/{self.ask('talk', 'ann deleted', user='ann')['id']}", status=204)
        self.ask("talk", "bob's words", user="bob")
        kinds = "printed", "complained", "logged", "child"
        self.node.wait_until("all is logged", lambda: all(f"{kind} bob's" in self.logs() for kind in kinds), poll=0.2)
        self.assertIn("printed ann's child", self.logs())
        self.assertEqual(self.request("DELETE", "/v1/users/ann")["warnings"], [])
        events = self.beta.request("GET", "/v1/events?type=logs", headers={"Accept": "application/json"})
        self.assertEqual(events.status, 200, events.body)
        for text in self.logs(), events.body.decode():
            self.assertNotRegex(text, "ann's|ann deleted")
        self.assertIn("printed bob's words", self.logs())
        self.assertIn("a replica is ready", self.logs())
