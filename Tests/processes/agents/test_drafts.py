"""Drafts: editing and checking their text, running them without applying them, and applying them."""

import json
import random
import re
from concurrent.futures import ThreadPoolExecutor

from access_support import AccessCase
from agent_support import API_KEY, NUMBERS, AgentCase, agent_tool
from scripted import Call, echo
from support import MeshCase

SUPPORT = """\
# Answers questions about orders.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: NAME, version: 1.0, labels: {reviewed: no}}  # for the shop
spec:
  prompts:
    system: |  # keep it short
      Be brief.

      Say "no": often.

  model:
    primary:
      endpoint: 'http://127.0.0.1:9/v1'
      model: small   # the cheap one
      temperature: 1.0
  tools:
  # The first tool.
  - name: lookup
    type: webhook
    url: http://127.0.0.1:9/lookup
    headers:
      X-Region: ${REGION:-eu}
  - {name: clock, type: client}
"""
SYSTEM = ["spec", "prompts", "system"]
SECRET = "tok9Zq81xWv5Rk20pLm7"


def support(name="support"):
    return SUPPORT.replace("NAME", name)


def flow(name, steps, **spec):
    document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}}
    return json.dumps({**document, "spec": {"flow": steps, **spec}})


def fresh():
    return f"draft{next(NUMBERS)}"


def at(tree, path):
    return at(tree[path[0]], path[1:]) if path else tree


def paths_of(tree, path=()):
    children = tree.items() if isinstance(tree, dict) else enumerate(tree) if isinstance(tree, list) else ()
    return [each for key, child in children for each in [[*path, key], *paths_of(child, (*path, key))]]


class DraftCase(AccessCase):
    def check(self, text, *edits, status=200):
        return self.request("POST", "/v1/drafts", {"definition": text, "edits": edits}, status=status)

    def edited(self, text, *edits):
        return self.check(text, *edits)["definition"]

    def put(self, name, text, version=None, status=200):
        return self.request("PUT", f"/v1/drafts/{name}", {"definition": text, "version": version}, status=status)

    def try_out(self, name, text, status=200, key=None, **fields):
        body = {"definition": text, "input": "hello", **fields}
        if key:
            return self.fetch(key, "POST", f"/v1/drafts/{name}/run", body, status).json
        return self.request("POST", f"/v1/drafts/{name}/run", body, status=status)

    def source(self, name):
        return self.get(f"/v1/definitions/{name}?kind=all")["source"]


class Drafts(DraftCase):
    def test_an_edit_changes_only_its_own_text(self):
        primary, tools = ["spec", "model", "primary"], ["spec", "tools"]
        clock = "  - {name: clock, type: client}\n"
        lookup = SUPPORT[SUPPORT.index("  - name: lookup") : SUPPORT.index(clock)]
        prompt = '|  # keep it short\n      Be brief.\n\n      Say "no": often.\n'
        for edit, old, new in [
            ({"path": [*primary, "model"], "value": "no"}, "small   #", '"no"   #'),
            (
                {"path": [*primary, "model"], "value": "a\nb"},
                "small   # the cheap one",
                "|-   # the cheap one\n        a\n        b",
            ),
            ({"path": [*primary, "temperature"], "number": "0.50"}, "ture: 1.0", "ture: 0.50"),
            (
                {"path": [*primary, "price", "input"], "number": "2"},
                "ture: 1.0",
                "ture: 1.0\n      price:\n        input: 2",
            ),
            ({"path": [*primary, "temperature"], "remove": True}, "      temperature: 1.0\n", ""),
            ({"path": ["metadata", "version"], "value": "2.0"}, "version: 1.0", 'version: "2.0"'),
            ({"path": ["metadata", "version"], "remove": True}, "version: 1.0, ", ""),
            ({"path": ["metadata", "labels", "é"], "value": "a, b"}, "no}}", 'no, é: "a, b"}}'),
            ({"path": SYSTEM, "value": "One.\n  Two.\n"}, prompt, "|  # keep it short\n      One.\n        Two.\n"),
            ({"path": SYSTEM, "value": "Use ${VAR}."}, prompt, "Use ${VAR}.  # keep it short\n"),
            (
                {"path": [*tools, 2], "value": {"name": "x", "once": True}},
                clock,
                f"{clock}  - name: x\n    once: true\n",
            ),
            ({"path": [*tools, 0], "remove": True}, lookup, ""),
            ({"path": [*tools, 0], "move_down": True}, lookup + clock, clock + lookup),
            ({"path": [*tools, 0, "name"], "remove": True}, "name: lookup\n    type", "type"),
            ({"path": ["spec", "memory", "x"], "remove": True}, "", ""),
        ]:
            with self.subTest(edit):
                self.assertEqual(self.edited(support(), edit), support().replace(old, new))

    def test_any_sequence_of_edits_gives_the_tree_that_was_asked_for(self):
        texts = [
            "",
            " ",
            "no",
            "1.0",
            "~",
            "a: b",
            "a #b",
            "- x",
            "${A}",
            "{{ a }}",
            "'",
            '"\\',
            "😀é",
            "a\tb",
            "a\r\nb",
        ]
        texts += [
            "a\n",
            "a\n\n\n",
            "\n a\n",
            " a\nb ",
            "\n",
            "a\n---\nb",
            "# a\n# b",
            "a\u2028b",
            "\0",
            "a\n  \n",
            "a\n  ",
        ]
        dice = random.Random(47)
        for turn in range(200):
            if turn % 20 == 0:
                text, tree = support(), self.check(support())["document"]
            *parent, key = path = dice.choice(paths_of(tree))
            value = dice.choice([*texts, *texts, [], {}, [dice.choice(texts), {"k": dice.choice(texts)}], {"a": ["b"]}])
            holder, kind = at(tree, parent), dice.choice(["set", "add", "add", "remove", "move"])
            if kind == "remove" and parent:
                edit = {"path": path, "remove": True}
                del holder[key]
            elif kind == "move" and isinstance(holder, list) and key + 1 < len(holder):
                edit = {"path": path, "move_down": True}
                holder[key : key + 2] = holder[key + 1], holder[key]
            elif kind == "add" and isinstance(holder, list):
                edit = {"path": [*parent, len(holder)], "value": value}
                holder.append(value)
            else:
                key = f"k{turn}" if kind == "add" or not parent else key
                edit = {"path": [*parent, key], "value": value}
                holder[key] = value
            answer = self.node.request("POST", "/v1/drafts", json.dumps({"definition": text, "edits": [edit]})).json
            self.assertEqual(json.dumps(answer.get("document", answer)), json.dumps(tree), f"{edit}\n{text}")
            text = answer["definition"]
        self.assertIn("# Answers questions about orders.\n", text)

    def test_anchors_aliases_and_merge_keys(self):
        text = "base: &base\n  a: 1.0\n  b: x\ncopy: *base\nmore:\n  <<: *base\n  c: y\n"
        for path, old, new in [
            (["base", "b"], "b: x", "b: z"),
            (["copy", "b"], "copy: *base", "copy:\n  a: 1.0\n  b: z"),
            (["more", "b"], "c: y", "c: y\n  b: z"),
        ]:
            self.assertEqual(self.edited(text, {"path": path, "value": "z"}), text.replace(old, new))
        for path in (["base"], ["more", "a"]):
            error = self.check(text, {"path": path, "remove": True}, status=400)["error"]
            self.assertEqual(error["hint"], "change it in the YAML")

    def test_a_key_without_a_colon_is_left_to_the_yaml(self):
        error = self.check("? a\n? b\nc: 1\n", {"path": ["a"], "value": "z"}, status=400)["error"]
        self.assertEqual(error["hint"], "change it in the YAML")

    def test_json_and_windows_files_become_plain_yaml(self):
        edit = {"path": ["a"], "value": "c"}
        self.assertEqual(self.edited('{"a": "b", "n": [1.0, "no"]}', edit), 'a: c\n"n":\n  - 1.0\n  - "no"\n')
        self.assertEqual(self.edited("\ufeff---\r\nz: 1\r\na: b\r\n", edit), "---\nz: 1\na: c\n")

    def test_problems_have_their_line_column_and_path(self):
        for old, new, place in [
            ("temperature", "temprature", (16, 7, "spec.model.primary.temprature")),
            ("type: webhook", "type: webhock", (20, 11, "spec.tools[0].type")),
            ("    url: http://127.0.0.1:9/lookup\n", "", (19, 5, "spec.tools[0].url")),
            ("Be brief.", "Be {{ brief | }}.", (8, 21, "spec.prompts.system")),
            ("name: support", "name: a/b", (4, 18, "metadata.name")),
            ("kind: Agent", "kind: Agnet", (3, 7, "kind")),
            ("model: small", "model: a: b", (15, 15, None)),
            ("spec:", "---\nspec:", (6, 1, None)),
        ]:
            with self.subTest(new):
                report = self.check(support().replace(old, new))
                (error,) = report["errors"]
                self.assertEqual((error["line"], error["column"], error.get("path")), place, error)
                self.assertFalse(report["valid"])

    def test_a_valid_draft_has_its_tree_contract_graph_and_warnings(self):
        report = self.check(support())
        self.assertEqual((report["valid"], report["name"], report["version"]), (True, "support", None))
        self.assertEqual(report["document"]["metadata"]["labels"], {"reviewed": "no"})
        self.assertEqual(report["document"]["spec"]["model"]["primary"]["temperature"], "1.0")
        self.assertEqual((report["contract"]["tools"], report["lines"]["spec.tools[1]"]), (["lookup", "clock"], 24))
        text = self.edited(flow("f", [{"map": "input"}]), {"path": ["spec", "flow", 1], "value": "nobody"})
        report = self.check(text)
        self.assertEqual(report["graph"]["nodes"][2]["label"], "nobody")
        self.assertEqual([(each["line"], each["path"]) for each in report["warnings"]], [(8, "spec.flow[1]")])
        self.get("/v1/agents/f", status=404)

    def test_a_parameter_that_is_no_number_gets_a_warning(self):
        report = self.check(support(), {"path": ["spec", "model", "primary", "temperature"], "number": "0,7"})
        self.assertIn("spec.model.primary.temperature", [each.get("path") for each in report["warnings"]])

    def test_bad_requests(self):
        actor = "apiVersion: meshnode/v1\nkind: Actor\nmetadata: {name: a}\n"
        actor += "spec: {path: /a, handler: {exec: {command: [cat]}}}"
        self.assertIn("Agent, Flow or Workflow", self.check(actor)["errors"][0]["message"])
        self.assertFalse(self.check("")["valid"])
        for edit in [
            {"path": [], "value": 1},
            {"path": ["a"]},
            {"path": ["kind", "a"], "value": 1},
            {"path": ["spec", "tools", 5], "value": 1},
            {"path": ["spec", "tools", -1], "value": 1},
            {"path": ["spec", "tools", 1], "move_down": True},
            {"path": ["kind"], "move_down": True},
            {"path": ["a"] * 5000, "value": 1},
        ]:
            self.check(support(), edit, status=400)
        for body in ([], {"definition": {}}, {"definition": "", "edit": []}):
            self.request("POST", "/v1/drafts", body, status=400)
        self.try_out("other", support(), status=400)
        self.put("other", support(), status=400)

    def test_secrets_are_masked_and_come_back(self):
        name, odd = fresh(), 'it\'s "Zq81" #9xWv5Rk20'
        headers = f"X-Token: {SECRET}  # was {SECRET}\n      X-Password: {json.dumps(odd)}"
        original = support(name).replace("X-Region: ${REGION:-eu}", headers)
        self.put(name, original)
        masked = self.get(f"/v1/drafts/{name}")["definition"]
        self.assertEqual(len(re.findall(r"__secret_\w+__", masked)), 3, masked)
        report = self.check(masked, {"path": SYSTEM, "value": "New."})
        self.assertTrue(report["valid"], report)
        applied = self.put(name, report["definition"], 1)
        self.assertNotIn("Zq81", json.dumps([masked, report, applied]))
        wanted = self.edited(original, {"path": SYSTEM, "value": "New."})
        self.assertEqual(self.source(name), wanted)
        body = json.dumps({"definition": report["definition"]})
        self.assertEqual(
            self.node.request("POST", "/v1/drafts", body, {"Accept": "application/yaml"}).body.decode(), wanted
        )
        # A text that was copied from the page.
        self.assertEqual(self.node.request("POST", "/v1/definitions", masked).status, 200)
        self.assertEqual(self.source(name), original)
        self.put(name, original.replace(SECRET, SECRET[::-1]), 3)
        (error,) = self.check(masked)["errors"]
        self.assertEqual((error["line"], error["path"]), (23, "spec.tools[0].headers.X-Token"))
        self.put(name, masked, 4, status=400)
        self.assertEqual(self.node.request("POST", "/v1/definitions", masked).status, 400)

    def test_applying_needs_the_current_version(self):
        name = fresh()
        self.assertEqual(self.put(name, flow(name, []))["change"], "created")
        self.assertIn("exists", self.put(name, flow(name, []), status=409)["error"]["message"])

        def replace(number):
            body = json.dumps({"definition": flow(name, {"map": str(number)}), "version": 1})
            return self.node.request("PUT", f"/v1/drafts/{name}", body).status

        with ThreadPoolExecutor() as pool:
            statuses = list(pool.map(replace, range(4)))
        self.assertEqual(sorted(statuses), [200, 409, 409, 409])
        self.assertEqual(self.ask(name)["output"], statuses.index(200))
        self.request("DELETE", f"/v1/definitions/{name}?kind=flow", status=204)
        self.assertIn("deleted", self.put(name, flow(name, []), 2, status=409)["error"]["message"])
        self.assertNotIn("warnings", self.put(name, flow(name, [])))

    def test_a_draft_runs_marked_and_audited_without_being_applied(self):
        name, model = fresh(), self.model(echo)
        text = self.definition(name, model, prompts={"system": "Draft."})
        runs = [self.try_out(name, text, session="s", labels={"a": "b"}) for _ in range(2)]
        self.assertEqual((runs[0]["output"], runs[0]["labels"]), ("re: hello", {"a": "b", "meshnode/trial": "draft"}))
        self.assertEqual(model.requests[1].contents("system"), ["Draft."])
        self.assertEqual(model.requests[1].contents("assistant"), ["re: hello"])
        self.get(f"/v1/agents/{name}", status=404)
        self.runs(f"agent={name}&label=meshnode/trial=draft", 2)
        entries = self.get(f"/v1/audit?subject={name}")["entries"]
        self.assertEqual([entry["action"] for entry in entries], ["draft.run"] * 2)

        self.agent(model, name)
        step = runs[0]["steps"][0]["key"]
        self.assertIn(
            "draft",
            self.request("POST", f"/v1/runs/{runs[0]['id']}/retry", {"from": step}, status=409)["error"]["message"],
        )
        self.post_run(name, {"input": "x", "labels": {"meshnode/trial": "draft"}}, status=400)
        self.assertIn(
            "requires",
            self.try_out(name, self.definition(name, model, requires='zone == "a"'), 400)["error"]["message"],
        )
        self.assertIn("line 1", self.try_out(name, self.definition(name, model, tools=1), 400)["error"]["message"])
        headers = {"Idempotency-Key": "same"}
        real = self.post_run(name, {"input": "x"}, headers=headers)
        tried = self.request("POST", f"/v1/drafts/{name}/run", {"definition": text, "input": "x"}, headers)
        self.assertNotEqual(real["id"], tried["id"])

    def test_a_draft_and_its_children_leave_sessions_and_memory_alone(self):
        model = self.model(echo)
        memory = {
            "episodic": {"scope": "agent"},
            "semantic": {"embeddings": self.embeddings(), "similarity_threshold": 0},
        }
        name = self.agent(model, memory=memory)
        self.ask(name, "real words", session="ann")

        def stored():
            semantic = self.get(f"/v1/memory/{name}/semantic?query=words")
            return self.conversation(name, "ann"), semantic, self.get(f"/v1/memory/{name}/episodic")

        before = stored()
        run = self.try_out(name, self.definition(name, model, memory=memory), input="tried words", session="ann")
        self.assertEqual((run["status"], run["session"]), ("completed", "trial:ann"))
        self.assertEqual(
            self.try_out("f", flow("f", name), input="tried words", session="ann")["output"], "re: tried words"
        )
        self.assertEqual(stored(), before)
        self.assertNotIn("real words", json.dumps([request.body for request in model.requests[1:]]))

    def test_only_who_may_apply_may_use_drafts(self):
        name, model = fresh(), self.model(echo)
        text = self.definition(name, model)
        for role in ("invoker", "worker", "observer"):
            self.try_out(name, text, 403, self.key(role))
        self.assertEqual(model.requests, [])

    def test_a_teams_draft_passes_the_teams_checks(self):
        name, model, team = fresh(), self.model(echo), self.key("admin", namespace="shop")
        outside = self.agent(model)
        for text, path in [
            (
                self.definition(name, model, tools=[{"name": "t", "type": "exec", "command": ["true"]}]),
                "spec.tools[0].type",
            ),
            (self.definition(name, model, {"api_key_env": "MODEL_KEY"}), "spec.model.primary.api_key_env"),
        ]:
            self.try_out(name, text, 403, team)
            self.assertEqual(
                self.fetch(team, "POST", "/v1/drafts", {"definition": text}).json["errors"][0]["path"], path
            )
        self.try_out(outside, self.definition(outside, model), 409, team)
        self.fetch(team, "GET", f"/v1/drafts/{outside}", status=404)
        run = self.try_out(name, flow(name, outside), key=team)
        self.assertEqual(run["status"], "failed")
        self.assertEqual(model.requests, [])

        run = self.try_out(name, flow(name, {"approval": "Sure?"}), key=team, session="s")
        self.fetch(self.key("admin", namespace="other"), "GET", f"/v1/runs/{run['id']}", status=404)
        self.fetch(team, "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.wait_run(run["id"])
        self.assertEqual(len(self.fetch(team, "GET", "/v1/audit?action=draft").json["entries"]), 2)
        self.fetch(team, "PUT", f"/v1/drafts/{name}", {"definition": self.definition(name, model)})
        self.assertEqual(self.get(f"/v1/agents/{name}")["namespace"], "shop")
        caller = self.model([Call("delegate", {"query": "own"})], echo)
        run = self.try_out("caller", self.definition("caller", caller, tools=[agent_tool(name)]), key=team)
        self.assertEqual(run["output"], "re: re: own")


class Secrets(AgentCase):
    def test_the_secrets_that_a_draft_names_are_redacted(self):
        model = self.model([f"The keys are {API_KEY} and {SECRET}."])
        headers = {"X-Secret": "${MODEL_KEY}", "X-Token": SECRET}
        tool = {"name": "t", "type": "webhook", "url": model.url, "headers": headers}
        body = {"definition": self.definition("a", model, tools=[tool]), "input": "hello"}
        self.assertEqual(
            self.request("POST", "/v1/drafts/a/run", body)["output"], "The keys are [redacted] and [redacted]."
        )


class Directory(MeshCase):
    def test_a_watched_definition_can_be_tried_but_not_replaced_on_any_node(self):
        project = self.mesh.folder / "project"
        project.mkdir()
        (project / "f.json").write_text(flow("f", []))
        self.mesh.create("alpha", "--definitions", str(project))
        node = self.mesh.join("beta")
        node.wait_until("f is applied", lambda: node.request("GET", "/v1/drafts/f").status == 200)
        self.assertIn("unchanged", self.succeed(node.command("apply", "-f", str(project))).stdout)
        self.assertEqual(node.request("GET", "/v1/drafts/f").json["read_only"]["reason"], "directory")
        draft = {"definition": flow("f", {"map": "7"})}
        refusal = node.request("PUT", "/v1/drafts/f", json.dumps({**draft, "version": 1}))
        self.assertEqual(refusal.status, 409)
        self.assertIn("directory", refusal.json["error"]["message"])
        self.assertEqual(node.request("POST", "/v1/drafts/f/run", json.dumps({**draft, "input": 1})).json["output"], 7)
