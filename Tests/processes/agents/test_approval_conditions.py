"""An approval's condition sees a call's arguments as its tool will use them, and asks where it would have to guess."""

import json

from agent_support import AgentCase, webhook_tool
from sandbox_support import rounds
from workspace_support import WORKSPACE, Link, Working, edit, read, search, write

FILES = {"config/prod.yaml": "key", "src/a.py": "1", "settings": Link("config"), "src/up": Link("/state/config/new")}
BELOW_CONFIG = "path.startswith('config/')"


class Conditions(Working, AgentCase):
    def check(self, tool, expression, asked, free, files=None):
        """Each call of `asked` waits for a person, and none of `free` does."""
        agent = self.coder({**tool, "requires_approval": expression})
        if files:
            self.put(agent, files)
        for call in [*asked, *free]:
            with self.subTest(expression, call=call):
                run = self.post_run(agent, {"input": rounds(call), "session": "s", "on_busy": "interrupt"})
                self.assertEqual(run["status"], "input_required" if call in asked else "completed")

    def test_every_spelling_of_a_path_in_the_workspace_asks(self):
        plain = ["./config/a", "/state/config/a", "//state//config/a", "src/../config/a", "config/\u0301a"]
        linked = ["settings/a", "src/up", "settings/../config/a"]
        asked = [*(write(path, "1") for path in plain + linked), edit("settings/prod.yaml", "key", "1")]
        self.check(WORKSPACE, BELOW_CONFIG, asked, [write("./src/b", "1"), write("/state/configs", "1")], FILES)

    def test_a_condition_may_name_the_absolute_path_or_an_exception(self):
        inside, outside = [write("config/a", "1"), write("settings/a", "1")], [write("src/b", "1")]
        self.check(WORKSPACE, "arguments.path.startswith('/state/config/')", inside, outside, FILES)
        self.check(
            WORKSPACE, "not path.startswith('src/')", [write("src/../a", "1"), write("src/up", "1")], outside, FILES
        )

    def test_a_search_asks_for_the_files_that_it_reads(self):
        asked = [search("key"), search("key", path="."), search(path="config"), read("settings")]
        self.check(WORKSPACE, BELOW_CONFIG, asked, [search(), search("1", path="src"), search("1", glob="*.py")], FILES)

    def test_every_spelling_of_a_file_of_the_node_asks(self):
        top = self.directory({"config/a": "key", "b": "1"})
        for name in "read_file", "write_file":
            tool = {"name": name, "type": "builtin", "config": {"directory": str(top)}}
            paths = ["config/a", "./config//a", f"{top}/config/a", f"/{top}/./config/a", "b", f"{top}/b"]
            calls = [[name, {"path": path, "content": "2"}] for path in paths]
            for expression in BELOW_CONFIG, f"path.startswith('{top}/config/')":
                self.check(tool, expression, calls[:4], calls[4:])
        self.assertEqual((top / "config/a").read_text(), "key")

    def test_a_condition_may_spell_its_own_paths_in_several_ways(self):
        node = {"name": "write_file", "type": "builtin", "config": {"directory": str(self.directory({"a": "1"}))}}
        for expression, asked, free in (
            ("'/secrets/' in path", ["secrets/key"], ["my-secrets/key"]),
            ("arguments.path.lower().endswith('/.env')", [".ENV"], ["a.env"]),
            ("path.endswith(('/.env', '.pem'))", [".env", "a.pem"], ["a.env"]),
            ("path.startswith('./config/')", ["config/a"], ["b"]),
            ("not path.startswith('./out/')", ["./out/../b"], ["./out/a"]),
            ("not path.startswith('out/') or path.endswith('/.env')", ["b", "out/.env"], ["out/a"]),
        ):
            for tool, name in (node, "write_file"), (WORKSPACE, "write"):
                calls = [[[name, {"path": path, "content": "1"}] for path in paths] for paths in (asked, free)]
                self.check(tool, expression, *calls)

    def check_values(self, expression, asked, free):
        """For a tool whose argument `path` takes any value. An ellipsis leaves it out."""
        tool = webhook_tool(
            self.webhook(["ok"]), parameters={"type": "object", "properties": {"path": {}, "value": {}}}
        )
        name = "path" if "path" in expression else "value"
        calls = [[["lookup", {} if each is ... else {name: each}] for each in values] for values in (asked, free)]
        self.check(tool, expression, *calls)

    def test_the_path_of_any_other_tool_is_made_plain(self):
        self.check_values("path.startswith('/etc/')", ["//etc/a", "/tmp/../etc/a", ["/etc/a"]], ["/tmp/a", ...])

    def test_a_value_that_cannot_be_converted_asks(self):
        odd = ["900", "9e2", "1,000", "$900", "NaN", "", [900], {"cents": 900}, 1e30, None, ...]
        self.check_values("value > 100", odd, [20])
        for conversion in "int", "float":
            self.check_values(f"value | {conversion} > 100", odd, [20, "20"])
        self.check_values("value | int(0) > 100", ["1,000"], [None, ...])

    def test_a_value_of_another_type_asks(self):
        self.check_values("value == 900", ["900", [900]], [20, 20.5, None, ...])
        self.check_values("value == true", ["true", 1], [False, ...])
        self.check_values("not value", ["false"], [True])
        self.check_values("value in [7, 8]", ["7", [7]], [9, ...])
        self.check_values("value | lower == 'prod'", ["PROD", ["prod"]], ["test", ...])
        self.check_values("value.env == 'prod'", ['{"env": "prod"}', [{"env": "prod"}]], [{"env": "test"}, {}, ...])

    def test_a_filter_applies_to_each_item(self):
        asked = [["a@b", "Desk@PRESS.example"], [["a@b"]]]
        self.check_values("'@press.example' in value | map('lower') | join(' ')", asked, [["a@b"]])

    def test_a_boolean_for_a_number_and_an_accent_in_another_form_ask(self):
        for expression in "value > 100", "value | abs > 100":
            self.check_values(expression, [True], [20])
        for expression in "value == 'Köln'", "value in ['Köln']", "'öl' in value", "value.startswith(('Kö', 'X'))":
            self.check_values(expression, ["Ko\u0308ln"], ["Bonn"])

    def test_a_replay_does_not_ask_about_a_file_that_came_later(self):
        agent = self.coder({**WORKSPACE, "requires_approval": BELOW_CONFIG})
        calls = search("key"), write("./config/a", "key"), write("./config/b", "key")
        run = self.ask(agent, rounds(*calls), "input_required", session="s")["id"]
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.node.wait_until(
            "it asks again", lambda: "config/b" in json.dumps(self.get(f"/v1/runs/{run}")["questions"])
        )
        self.mesh.restart([self.node])
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        results = ["[no files]", "config/a: created, 3 bytes", "config/b: created, 3 bytes"]
        self.assertEqual(json.loads(self.wait_run(run)["output"]), results)
