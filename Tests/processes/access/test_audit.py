"""Who may answer a question, and the audit log."""

import json

from access_support import AccessCase
from agent_support import agent_tool, webhook_tool
from scripted import Call, echo
from support import MeshCase, wait_until


def flow(name, body):
    return {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": body}}


class Approvers(AccessCase):
    def payer(self, **fields):
        self.hook = self.webhook(["paid"])
        model = self.model([Call("pay", {"order": 7})], echo)
        return self.agent(model, tools=[webhook_tool(self.hook, "pay", **fields)])

    def answer(self, key, run, status=200, **body):
        return self.fetch(key, "POST", f"/v1/runs/{run}/resume", {"input": True, **body}, status).json

    def audit(self, query, count=1):
        def entries():
            found = self.get(f"/v1/audit?{query}")["entries"]
            return found if len(found) >= count else None

        wait_until(f"{count} entries for {query}", entries)
        return entries()

    def test_the_record_names_the_key_whatever_by_says(self):
        intern = self.key()
        run = self.run_as(intern, self.payer(requires_approval=True))["id"]
        self.answer(intern, run, 400, credential="cfo")
        self.answer(intern, run, by="cfo-alice", comment="fine")
        answer = self.wait_run(run)["steps"][1]["answer"]
        self.assertEqual((answer["by"], answer["credential"]), ("cfo-alice", self.name_of(intern)))
        self.assertIn(f"credential {self.name_of(intern)}", self.node.command("runs", "show", run).stdout)
        [entry] = self.audit(f"subject={run}")
        self.assertEqual((entry["action"], entry["credential"]), ("question.answered", self.name_of(intern)))
        self.assertEqual(entry["details"]["prompt"], 'Approve the call of pay with {"order":7}?')
        for subject in run[:8], entry["details"]["agent"], "agent/" + entry["details"]["agent"]:
            self.assertEqual(self.audit(f"action=question&subject={subject}"), [entry])
        self.request("DELETE", f"/v1/runs/{run}", status=204)
        self.assertEqual(self.audit(f"subject={run}"), [entry])

    def test_only_the_named_keys_answer_and_never_the_owner(self):
        owner, cfo, clerk = self.key(name="fin-owner"), self.key(name="fin-cfo"), self.key("approver")
        child = self.payer(approvers=["fin-*"], exclude_owner=True)
        parent = self.agent(self.model([Call("delegate", {"query": "pay"})], echo), tools=[agent_tool(child)])
        run = self.run_as(owner, parent, "my salary")
        self.assertEqual((run["question"]["approvers"], run["question"]["exclude_owner"]), (["fin-*"], True))
        for target in run["id"], run["question"]["run"]:
            self.assertIn("has started the run", self.answer(owner, target, 403, by="fin-cfo")["error"]["message"])
            self.answer(clerk, target, 404)
            self.answer(self.key(), target, 404)
            self.request("POST", f"/v1/runs/{target}/resume", {"input": True}, status=403)
        self.assertEqual(self.hook.requests, [])

        seen = self.fetch(cfo, "GET", f"/v1/runs/{run['id'][:12]}")
        self.assertEqual(seen.json["question"], run["question"])
        self.assertNotIn(b"salary", seen.body)
        self.fetch(cfo, "POST", f"/v1/runs/{run['id']}/cancel", status=404)
        self.assertNotIn("salary", json.dumps(self.answer(cfo, run["id"])))
        self.answer(cfo, run["id"], 409)
        self.wait_run(run["id"])
        self.assertEqual(len(self.hook.requests), 1)

    def test_a_fork_does_not_reuse_an_approval_that_its_caller_may_not_give(self):
        owner = self.key()
        steps = [{"approval": "pay?", "exclude_owner": True}, self.agent(self.model(echo))]
        self.request("POST", "/v1/definitions", flow("pay", steps))
        run = self.run_as(owner, "pay")["id"]
        self.answer(self.key("approver"), run)
        approval, payment = (step["key"] for step in self.wait_run(run)["steps"])
        self.fetch(owner, "POST", f"/v1/runs/{run}/retry", {"from": payment}, 403)
        fork = self.fetch(owner, "POST", f"/v1/runs/{run}/retry", {"from": approval}, 202).json["id"]
        wait_until("the question", lambda: self.get(f"/v1/runs/{fork}")["status"] == "input_required")

    def test_an_approver_sees_only_the_questions_that_it_may_answer(self):
        clerk = self.key("approver", agents=["sign"])
        questions = [{"approval": "open?"}, {"ask": "secret?", "approvers": ["cfo"]}]
        self.request("POST", "/v1/definitions", flow("sign", {"all": questions}))
        self.ask(self.payer(requires_approval=True), status="input_required")
        run = self.start("sign", "my salary", user="ann")
        wait_until("both questions", lambda: len(self.get(f"/v1/runs/{run}")["questions"]) == 2)
        listed = self.fetch(clerk, "GET", "/v1/runs")
        self.assertEqual([[each["prompt"] for each in run["questions"]] for run in listed.json["runs"]], [["open?"]])
        self.assertNotIn(b"salary", listed.body)
        self.assertNotIn(b"secret", listed.body)
        self.fetch(clerk, "GET", "/v1/runs?q=salary", status=403)
        self.fetch(clerk, "GET", f"/v1/runs/{run}/events", status=403)
        self.run_as(clerk, "sign", status=403)
        self.answer(clerk, run, comment="ann's words")
        self.answer(self.key("approver", name="cfo"), run, input="yes")
        self.assertEqual(self.wait_run(run)["output"][1]["credential"], "cfo")
        # An erasure of the user could not reach the log.
        details = [entry["details"] for entry in self.audit(f"subject={run}", 2)]
        self.assertEqual([each.keys() - {"agent", "question"} for each in details], [set(), {"answer"}])

    def test_the_team_of_a_shared_agent_answers_if_it_is_named_and_finds_that_in_its_log(self):
        legal, sales, third = (self.key("admin", namespace=name) for name in ("law", "buyers", "third"))
        clerk = self.key(namespace="law")
        self.apply_as(legal, "Flow", "contract", {"flow": {"approval": "Sign?", "approvers": ["*"]}})
        self.apply_as(legal, "Flow", "notice", {"flow": {"approval": "Send?"}})
        self.apply_as(None, "Share", "law", {"agents": ["contract", "notice"], "with": ["buyers", "third"]})
        run, unnamed = (self.run_as(sales, agent, "our price")["id"] for agent in ("contract", "notice"))
        self.answer(legal, unnamed, 404)
        self.answer(third, run, 404)
        self.answer(self.key("observer", namespace="law"), run, 403)
        self.fetch(legal, "GET", f"/v1/runs/{run}/steps", status=404)
        self.assertNotIn("our price", str(self.answer(clerk, run)))
        [whole] = self.audit(f"subject={run}")
        details = {name: whole["details"][name] for name in ("agent", "question", "answer", "by")}
        for key, entries in (sales, [whole]), (legal, [{**whole, "namespace": "law", "details": details}]), (third, []):
            self.assertEqual(self.fetch(key, "GET", "/v1/audit?action=question").json["entries"], entries)

    def test_a_name_that_no_key_has_gets_a_warning_and_shows_in_the_run(self):
        self.key("approver", name="treasurer")
        rule = {"approval": "?", "approvers": ["treas*", "tresurer", "jwt:ann"]}
        said = json.dumps(self.request("POST", "/v1/definitions", flow("typo", rule)))
        self.assertEqual((said.count("no API key matches"), "the approver 'tresurer'" in said), (1, True), said)
        run = self.ask("typo", status="input_required")["id"]
        self.assertIn("only treas*, tresurer, jwt:ann", self.node.command("runs", "show", run).stdout)

    def test_mistakes_in_a_rule_are_refused(self):
        for rule, message in ({"approvers": []}, "must list 1 to 32"), ({"approvers": "cfo"}, "must be a list"):
            refused = self.request("POST", "/v1/definitions", flow("f", {"approval": "?", **rule}), status=400)
            self.assertIn(message, refused["error"]["message"])
        tool = webhook_tool(self.webhook([]), approvers=["cfo"], requires_approval=False)
        definition = json.loads(self.definition("a", self.model([]), tools=[tool]))
        refused = self.request("POST", "/v1/definitions", definition, status=400)
        self.assertIn("nobody is asked", refused["error"]["message"])

    def test_changes_of_definitions_and_keys_name_their_caller(self):
        admin = self.key("admin", name="operator")
        for body in "a", "a", "b":
            self.fetch(admin, "POST", "/v1/definitions", flow("audited", body))
        self.fetch(admin, "POST", "/v1/definitions?dry_run=true", flow("audited", "c"))
        self.fetch(admin, "DELETE", "/v1/definitions/audited?kind=Flow", status=204)
        for status, more in (201, {}), (409, {}), (201, {"replace": True}):
            self.fetch(admin, "POST", "/v1/apikeys", {"name": "shop", "role": "invoker", **more}, status)
        self.fetch(admin, "DELETE", "/v1/apikeys/shop")
        installed = self.fetch(admin, "POST", "/v1/keys").json["key"]
        expected = [(f"definition.{verb}", "agent/audited") for verb in ("created", "updated", "deleted")]
        expected += [(f"apikey.{verb}", "shop") for verb in ("created", "replaced", "revoked")]
        expected += [("key.installed", installed)]
        entries = self.audit("credential=operator", len(expected))
        self.assertEqual([(each["action"], each["subject"]) for each in reversed(entries)], expected)
        self.assertEqual(entries[1]["details"], {"role": "invoker"})

        first = self.get("/v1/audit?credential=operator&limit=4")
        rest = self.get(f"/v1/audit?credential=operator&after={first['next']}")
        self.assertEqual((first["entries"] + rest["entries"], rest["next"]), (entries, None))
        self.assertEqual(self.get("/v1/audit?until=2020-01-01")["entries"], [])
        table = self.succeed(self.node.command("audit", "--action", "apikey", "--subject", "shop", "--since", "1h"))
        self.assertRegex(table.stdout.splitlines()[1], r"^20\S+Z +operator +apikey.revoked +shop ")
        self.refuse(self.node.command("audit", "--action", "approval"), 1, "question.answered")

    def test_reads_and_the_traffic_of_programs_do_not_fill_the_log(self):
        first, second = self.key("admin"), self.key("admin")
        messages = {"echo": 1, "counter": {"add": 1}, "register": {"write": 1}, "queue": {"push": 1}}
        for key in first, second:
            for kind, body in {**messages, "schedule": {"read": True}}.items():
                self.fetch(key, "POST", f"/v1/call/meshnode/{kind}/busy", body)
            for name in "abc":
                self.fetch(key, "PUT", f"/v1/kv/{name}", 1)
            self.fetch(key, "POST", "/v1/call/meshnode/schedule/unset", {"cancel": True})
            subjects = [entry["subject"] for entry in self.audit(f"credential={self.name_of(key)}", 2)]
            self.assertEqual(sorted(subjects), ["/meshnode/schedule/unset", "kv/a"])

    def test_a_namespace_sees_its_own_entries(self):
        self.key(name="red-app", namespace="red")
        self.key(name="blue-app", namespace="blue")
        auditor = self.key("observer", name="red-auditor", namespace="red")
        self.audit("subject=red-auditor")
        entries = self.fetch(auditor, "GET", "/v1/audit").json["entries"]
        self.assertEqual({entry["subject"] for entry in entries}, {"red-app", "red-auditor"})


class Members(MeshCase):
    def test_the_log_has_members_and_survives_a_kill(self):
        alpha = self.mesh.create("alpha")
        self.mesh.wait_replicas()
        # More than the log's own actor holds.
        documents = [json.dumps(flow(f"f{number}", [])) for number in range(520)]
        for first in range(0, 520, 250):
            self.succeed(alpha.command("apply", "-f", "-", input="\n---\n".join(documents[first : first + 250])))

        def subjects(action):
            result = alpha.command("audit", "--action", action, "--limit", "2000", "-o", "json")
            return [entry["subject"] for entry in json.loads(result.stdout)["entries"]] if result.stdout else []

        names = [f"agent/f{number}" for number in reversed(range(520))]
        wait_until("the definitions in the log", lambda: subjects("definition") == names)
        alpha.kill()
        alpha.start()
        self.mesh.join("beta")
        wait_until("beta in the log", lambda: subjects("member.joined") == ["beta"])
        self.succeed(alpha.command("drain", "beta", "--no-wait", "--reason", "new disk"))
        wait_until("the drain in the log", lambda: subjects("member.drained") == ["beta"])
        self.assertEqual(subjects("definition"), names)
