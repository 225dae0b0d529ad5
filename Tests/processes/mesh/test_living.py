"""Everyday work with actors: seeing their failures, their data, restarts, and kubectl's habits."""

import json
import pathlib

from support import MeshCase, NodeCase, actor_yaml

# Answers with the members of its message's body, which may also ask for a mistake.
PROGRAM = """
import json, os, sys, time
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"] if isinstance(message["body"], dict) else {}
    if body.pop("print", False):
        print("got here", flush=True)
    if body.pop("raise", False):
        raise KeyError("customer")
    if body.pop("pid", False):
        body["reply"] = [os.getpid(), message.get("state")]
    time.sleep(body.pop("sleep", 0))
    print(json.dumps({"id": message["id"], **body}), flush=True)
"""
AGENT = """apiVersion: meshnode/v1
kind: Agent
metadata: {name: helper}
spec: {model: {primary: {provider: openai_compat, endpoint: "http://127.0.0.1:9/v1", model: m}}}
"""
TICKING = {"state": {"n": 12345678901234567890}, "timers": [{"name": "tick", "every_ms": 1000}]}


class Living(NodeCase):
    def define(self, name, **fields):
        """The program lies beside its definition, and not in the daemon's directory."""
        self.save("program.py", PROGRAM)
        file = self.save(f"{name}.yaml", actor_yaml(name, ["python3", "program.py"], **fields))
        self.cli("apply", "-f", file)
        return file

    def send(self, path, body, *flags):
        self.cli("send", path, "--data", json.dumps(body), *flags)

    def records(self, *selection):
        return [json.loads(line) for line in self.cli("state", "export", *selection).splitlines()]

    def test_an_unknown_member_fails_the_turn_which_commits_nothing(self):
        self.define("typo")
        for wrong, right in (("sends", "send"), ("timer", "timers"), ("State", "state")):
            response = self.node.request("POST", "/v1/call/typo/a", json.dumps({"state": 1, wrong: []}))
            self.assertIn(f"unknown member '{wrong}'; did you mean '{right}'?", response.json["error"]["message"])
        self.assertIsNone(self.call("/typo/a", {"pid": True})[1])

    def test_reply_is_optional(self):
        self.define("silent")
        self.assertIsNone(self.call("/silent/a", {"state": 1}))
        self.assertEqual(self.call("/silent/a", {"pid": True})[1], 1)

    def test_a_stray_line_is_logged_and_the_log_filters_by_actor(self):
        self.define("stray")
        for key in ("a", "ab"):
            self.assertEqual(self.call(f"/stray/{key}", {"print": True, "reply": 1}), 1)
            self.wait_logged(f"path=/stray/{key} ", "got here", "standard error")
        self.assertEqual(self.cli("logs", "--actor", "/stray/a").count("\n"), 1)
        self.assertEqual(self.cli("logs", "--actor", "/stray").count("got here"), 2)

    def test_an_error_in_answer_to_a_send_is_logged(self):
        self.define("failing")
        self.send("/failing/a", {"error": {"code": "bad_input", "message": "no text"}})
        self.wait_logged("/failing/a", "bad_input: no text")

    def test_a_crash_reports_standard_error_and_the_node_and_status_mentions_the_dead_letter(self):
        self.define("crash", spec_fields="  retry: [{backoff: never}]\n")
        self.refuse(self.node.command("call", "/crash/a", "--data", '{"raise":1}'), 1, "KeyError: 'customer'", "alpha")
        (letter,) = self.node.request("GET", "/v1/deadletters").json["dead_letters"]
        self.assertRegex(letter["reason"], "status 1 .on node alpha.*KeyError: 'customer'$")
        for command in ("status", "doctor"):
            result = self.node.command(command)
            self.assertIn("1 dead letter", result.stdout + result.stderr)

    def test_applying_a_definition_ends_the_pause_after_a_crash(self):
        rule = "  retry: [{backoff: constant, first: 10m}]\n"
        program = self.save("fixed.py", "input(); raise SystemExit(1)")
        file = self.save("fixed.yaml", actor_yaml("fixed", ["python3", "fixed.py"], spec_fields=rule))
        self.cli("apply", "-f", file)
        for key, edit in (("unchanged", ""), ("updated", "# edited\n")):
            program.write_text("input(); raise SystemExit(1)")
            self.send(f"/fixed/{key}", {"state": 1})
            self.wait_logged(f"/fixed/{key}", "is tried again")
            program.write_text(PROGRAM)
            file.write_text(file.read_text() + edit)
            self.assertEqual(self.cli("apply", "-f", file), f"fixed {key}\n")
            self.assertEqual(self.call(f"/fixed/{key}", {"pid": True})[1], 1)

    def test_a_relative_command_prefers_the_directory_of_the_daemon(self):
        answer = '#!/bin/sh\nread line; echo "$line" | sed \'s/.*\\("id":"[0-9a-f]*"\\).*/{\\1,"reply":"WHERE"}/\'\n'
        self.save("near.sh", answer.replace("WHERE", "file")).chmod(0o755)
        self.cli("apply", "-f", self.save("near.yaml", actor_yaml("near", ["./near.sh"])))
        self.assertEqual(self.call("/near/a"), "file")
        self.assertEqual(self.cli("apply", "-f", "-", input=self.cli("get", "near")), "near unchanged\n")
        (self.mesh.workdir / "near.sh").write_text(answer.replace("WHERE", "daemon"))
        (self.mesh.workdir / "near.sh").chmod(0o755)
        self.assertEqual(self.call("/near/b"), "daemon")

    def test_a_handler_is_the_first_to_be_killed_for_memory(self):
        self.define("hungry")
        pid, _ = self.call("/hungry/a", {"pid": True})
        self.assertEqual(pathlib.Path(f"/proc/{pid}/oom_score_adj").read_text(), "1000\n")

    def test_data_is_shown_exported_and_deleted(self):
        self.define("data")
        self.call("/data/other", {"state": 2})
        self.call("/data/a", {"state": TICKING["state"], "timers": [{"name": "daily", "cron": "@yearly"}]})
        self.send("/data/a", "later", "--delay", "1h")
        self.send("/data/a", {"sleep": 600})
        self.cli("send", "/data/a", "--lines", "-", input="".join(f"{n}\n" for n in range(1100)))
        state, timer, delayed, running, *waiting = self.records("/data/a")
        self.assertEqual((state["value"], timer["cron"], delayed["body"]), (TICKING["state"], "@yearly", "later"))
        self.assertEqual([running["body"]] + [each["body"] for each in waiting], [{"sleep": 600}, *range(1100)])
        self.assertIn('state    {"n": 12345678901234567890}', self.cli("state", "/data/a"))
        self.assertEqual(self.cli("state", "delete", "/data/a"), "1 actor deleted\n")
        self.assertEqual([each["path"] for each in self.records("--prefix", "/data/")], ["/data/other"])
        self.assertIsNone(self.call("/data/a", {"pid": True})[1])
        mistyped = self.node.command("state", "delete", "/data/b")
        self.assertEqual(mistyped.stdout, "0 actors deleted\n")
        self.assertIn("/data/b has no state", mistyped.stderr)

    def test_a_purge_can_follow_a_plain_delete(self):
        file = self.define("later")
        self.call("/later/a", {"state": 1})
        self.cli("delete", "later")
        self.refuse(self.node.command("delete", "later", "--purge"), 4, "delete -f FILE --purge")
        skipped = self.node.command("delete", "-f", file, "--purge", "--ignore-not-found")
        self.assertIn("nothing of it was purged", skipped.stderr)
        self.assertEqual(
            self.cli("delete", "-f", file, "--purge"), "later is not defined; purged 1 actor at /later/{key}\n"
        )
        self.assertEqual(self.records("--prefix", "/later/"), [])

    def test_apply_warns_about_a_script_that_it_cannot_find(self):
        file = self.define("moved")
        printed = self.cli("get", "moved")
        self.assertEqual(self.node.command("apply", "-f", "-", input=printed).stderr, "")
        self.cli("delete", "moved")
        self.assertIn("'program.py' is neither", self.node.command("apply", "-f", "-", input=printed).stderr)
        self.assertEqual(self.node.command("apply", "-f", file).stderr, "")
        self.assertEqual(self.cli("restart", "actor/moved"), "moved restarted\n")

    def test_flags_that_cannot_work_are_named(self):
        self.refuse(self.node.command("logs", "--actor", "carts"), 2, "--actor takes a path")
        self.refuse(self.node.command("send", "/a", "--lines", "--data", "1", "--delay", "1h"), 1, "--lines", "--delay")

    def test_the_data_of_system_actors_is_refused(self):
        for verb in ("show", "export", "delete"):
            self.refuse(self.node.command("state", verb, "/meshnode/run/x"), 1, "system actor")

    def test_a_deleted_definition_keeps_its_messages_and_one_tick_until_it_is_purged(self):
        file = self.define("gone")
        self.define("kept", path="/gone/kept")
        self.call("/gone/kept", {"state": 1})
        self.call("/gone/a", TICKING)
        self.cli("delete", "-f", file)

        def due():
            return next(each["due_ms"] for each in self.records("/gone/a") if each["type"] == "timer")

        first = due()
        self.node.wait_until("the timer fires thrice", lambda: due() >= first + 3000, poll=0.5)
        self.assertEqual([each["type"] for each in self.records("/gone/a")], ["state", "timer", "message"])
        self.cli("apply", "-f", file)
        self.assertEqual(self.cli("delete", "gone", "--purge"), "gone deleted, with the data of 1 actor\n")
        self.assertEqual([each["path"] for each in self.records("--prefix", "/gone/")], ["/gone/kept"])

    def test_get_and_delete_take_kinds_and_their_output_can_be_applied(self):
        file = self.save("kinds.yaml", AGENT + "---\n" + actor_yaml("helper"))
        self.cli("apply", "-f", file)
        for word in ("agents", "Agent", "AGENTS"):
            self.assertEqual([line.split()[0] for line in self.cli("get", word).splitlines()], ["NAME", "helper"])
        self.assertIn("agent/helper", self.cli("get", "all"))
        self.assertEqual(self.cli("get", "agent", "helper"), AGENT)
        self.assertIn("kind: Actor", self.cli("get", "helper"))
        for words in (("agent/helper", "actor/helper"), ("all", "-o", "yaml"), ("helper", "-o", "json")):
            changes = self.cli("apply", "-f", "-", input=self.cli("get", *words))
            self.assertEqual({line.split()[1] for line in changes.splitlines()}, {"unchanged"})
        self.cli("apply", "-f", "-", input=actor_yaml("agents"))
        self.assertIn("name: agents", self.cli("get", "agents"))
        self.cli("delete", "agents")
        self.refuse(self.node.command("delete", "agents"), 2, "is a kind")
        self.assertEqual(self.cli("delete", "-f", file), "helper deleted\nhelper deleted\n")
        self.refuse(self.node.command("delete", "-f", file), 4, "no definition 'helper'")
        self.assertEqual(self.cli("delete", "-f", file, "--ignore-not-found"), "")


class AcrossNodes(MeshCase):
    def test_any_node_restarts_reads_and_purges_actors_that_another_one_leads(self):
        alpha = self.mesh.create("alpha", "--replicas", "1")
        beta = self.mesh.join("beta")
        self.apply(alpha, "far", "/far/{key}", ["python3", "-c", PROGRAM])
        beta.wait_until("beta has the definition", lambda: beta.request("GET", "/v1/definitions").json["definitions"])
        paths = [f"/far/{key}" for key in range(4)]

        def ask(body):
            return [beta.request("POST", "/v1/call" + path, json.dumps(body)).json for path in paths]

        before = ask({"pid": True, "state": 7})
        self.assertEqual(self.succeed(beta.command("restart", "far")).stdout, "far restarted\n")
        for (old, _), (new, state) in zip(before, ask({"pid": True}), strict=True):
            self.assertNotEqual(old, new)
            self.assertEqual(state, 7)
        for node in (alpha, beta):
            self.assertEqual(self.succeed(node.command("state", "export", *paths)).stdout.count('"value":7'), 4)
        self.assertIn("4 actors", self.succeed(beta.command("delete", "far", "--purge")).stdout)
        self.assertEqual(alpha.request("GET", "/v1/state?prefix=/far/").json, {"actors": []})
