"""`meshnode eval` and `meshnode runs cases`, with scripted models and tools."""

import csv
import io
import json
import os
import pty
import signal
import subprocess
from xml.etree import ElementTree

from agent_support import agent_tool, webhook_tool
from eval_support import EvalCase, calling
from scripted import TOKENS_IN, TOKENS_OUT, Call, echo
from sdk_support import start_worker
from support import PATIENCE, wait_until

WORKER = """
import os
from meshnode import AgentMesh, Context

mesh, VERSION = AgentMesh(), os.path.basename(__file__)[-4]

def effect(name: str) -> str:
    with open("effects", "a") as file:
        print(name, file=file)
    return name

async def lookup(order: int, ctx: Context) -> str:
    '''Looks up an order.'''
    return await ctx.step("inner", effect, f"order {order} has shipped")

@mesh.agent(version=VERSION)
async def notify(text: str) -> str:
    return effect("notified")

@mesh.agent(version=VERSION)
async def checkout(order: int, ctx: Context) -> dict:
    await ctx.step("reserve", effect, str(await ctx.uuid()))
    receipt = await ctx.step("charge", effect, f"charge {order * int(VERSION)}")
    return {"receipt": receipt, "notice": await ctx.call("notify", "hi")}

@mesh.agent(version=VERSION)
async def clerk(text: str, ctx: Context) -> str:
    return await ctx.chat("clerk_model", text, tools=[lookup])
"""


class Evaluation(EvalCase):
    def test_each_expectation_passes_and_fails_with_its_reason(self):
        flow = self.flow({"map": "input"})
        schema = {"type": "object", "required": ["id"]}
        table = [
            ("has shipped", {"contains": ["has", "shipped"], "matches": r"(?i)^HAS \w+$", "tools": []}, []),
            (" 42\n", {"equals": "42"}, []),
            ('{"id": 1}', {"equals": {"id": 1.0}, "schema": schema}, []),
            ("a", {"contains": "b", "equals": "c"}, ['the output lacks "b"', 'the output is not "c"']),
            (
                "a",
                {"matches": "^b", "tools": "x"},
                ['the output does not match "^b"', "x was not called; it called none"],
            ),
        ]
        cases = [{"input": text, "expect": expect} for text, expect, _ in table]
        *found, (broken,) = self.failures(flow, [*cases, {"input": {}, "expect": {"schema": schema}}])
        self.assertEqual(found, [reasons for *_, reasons in table])
        self.assertRegex(broken, "breaks the schema.*id")
        self.assertEqual(self.failures(self.flow({"fail": "no luck"}), [{"input": 1}]), [["the run failed: no luck"]])

    def test_cases_run_in_parallel_with_their_tools_and_their_cost(self):
        gate, hook = self.gate(), self.webhook(["shipped"])

        def reply(request):
            if len(model.requests) >= 3:
                gate.set()
            return [gate, *calling(Call("lookup", {"order": 7}))(request)]

        model = self.model(reply)
        agent = self.agent(model, primary={"price": {"input": 1000, "output": 2000}}, tools=[webhook_tool(hook)])
        file = self.save([{"input": "Where?", "expect": {"contains": "shipped", "tools": ["lookup"]}}] * 3)
        text = self.succeed(self.node.command("eval", agent, file, "--label", "batch=may")).stdout
        self.assertRegex(text, r"CASE +RESULT +TIME +TOKENS +COST +RUN\nWhere\? +pass .* 36 +0.0500 ")
        self.assertIn(f"3 of 3 cases passed, {6 * (TOKENS_IN + TOKENS_OUT)} tokens, cost 0.1500", text)
        self.assertEqual((len(hook.requests), [each.hung_up for each in model.requests]), (3, [None] * 6))
        run = next(each for each in self.runs("label=batch=may", 6) if self.get(f"/v1/runs/{each}")["parent"])
        refusal = self.request("POST", f"/v1/runs/{run}/retry", {"from": "model#1"}, status=409)
        self.assertIn("evaluation", refusal["error"]["message"])

    def test_a_judge_decides_and_an_identical_reference_needs_none(self):
        def verdict(request):
            is_polite = "please" in json.loads(request.contents("user")[0])["answer"]
            return ["```json\n", json.dumps({"reason": "It is rude.", "pass": is_polite}), "\n```"]

        flow, model = self.flow({"map": "input"}), self.model(verdict)
        cases = [{"input": text, "expect": {"judge": "It is polite."}} for text in ("please", "now")]
        cases += [{"input": text, "expect": {"similar": "go"}} for text in ("go", "go, please")]
        self.refuse(self.node.command("eval", flow, self.save(cases)), 2, "line 1", "--judge")
        found = self.failures(flow, cases, "--judge", self.agent(model))
        self.assertEqual(found, [[], ['the judge rejects "It is polite.": It is rude.'], [], []])
        self.assertEqual(len(model.requests), 3)
        ((reason,),) = self.failures(flow, cases[:1], "--judge", self.agent(self.model(["Hmm."])))
        self.assertIn('no verdict, but "Hmm."', reason)

    def test_a_saved_run_repeats_no_effect_at_any_depth_and_asks_nobody(self):
        hook, marker = self.webhook(["paid"]), self.mesh.folder / "marker"
        remote = self.model(["far"])
        tools = [
            webhook_tool(hook, "pay", requires_approval=True),
            {"name": "mark", "type": "exec", "description": "Marks.", "command": ["tee", "-a", str(marker)]},
            {"name": "remote", "type": "a2a", "url": f"{self.url}/a2a/{self.agent(remote)}"}
            | {"api_key_file": str(self.node.data / "admin.token")},
        ]
        calls = Call("pay", {"order": 7}), Call("mark", {}), Call("remote", {"query": "go"})
        child = self.agent(self.model(calling(*calls)), tools=tools)
        parent = self.agent(self.model(calling(Call("delegate", {"query": "Pay."}))), tools=[agent_tool(child)])
        side = self.model(["aside"])
        flow = self.flow([{"divert_to": {"agent": self.agent(side)}}, {"agent": parent}])
        run = self.ask(flow, status="input_required")
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        output = self.wait_run(run["id"])["output"]
        side.wait_requests(1)
        marker.unlink()

        (case,) = self.cases(run["id"][:8])
        recorded = {each["tool"]: (each["arguments"], each["result"]) for each in case["recorded"] if "tool" in each}
        self.assertEqual((recorded["pay"], recorded["remote"]), (({"order": 7}, "paid"), ({"query": "go"}, "far")))
        case["expect"]["tools"] = ["delegate", "pay", "mark", "remote"]
        (result,) = self.report(flow, [case])["cases"][0]["results"]
        self.assertEqual((result["output"], result["differences"]), (output, []))
        self.assertEqual([len(each.requests) for each in (hook, remote, side)] + [marker.exists()], [1, 1, 1, False])

    def test_a_fork_gives_the_case_of_its_original_and_a_draft_gives_none(self):
        hook = self.webhook(['{"state": "shipped"}'])
        child = self.agent(self.model(calling(Call("lookup", {"order": 8}))), tools=[webhook_tool(hook)])
        model = self.model(calling(Call("lookup", {"order": 7}), Call("delegate", {"query": "Go."})))
        spec = {"tools": [webhook_tool(hook), agent_tool(child)], "memory": {"episodic": {"scope": "agent"}}}
        agent = self.agent(model, **spec)
        runs = [self.ask(agent)["id"]]
        for _ in range(2):
            runs.append(self.request("POST", f"/v1/runs/{runs[-1]}/retry", {"from": "model#1"}, status=202)["id"])
            self.wait_run(runs[-1])
        original, *forks = self.cases(*runs)
        self.assertEqual([each["recorded"] for each in forks], [original["recorded"]] * 2)
        self.report(agent, forks)
        self.assertEqual(len(hook.requests), 2)
        self.request("POST", f"/v1/drafts/{agent}/run", {"definition": self.definition(agent, model), "input": "x"})
        self.runs(f"agent={agent}&label=meshnode/trial=draft&status=completed", 1)
        self.assertEqual(len(self.cases("--agent", agent)), 3)

    def test_a_failure_says_that_its_error_was_recorded(self):
        case = {"input": {}, "recorded": [{"tool": "datetime_now", "error": "no clock"}]}
        ((_, reason),) = self.failures(self.flow({"tool": "datetime_now"}), [case])
        self.assertIn("--live-tool datetime_now", reason)

    def test_an_approval_is_granted_only_if_its_tool_does_not_execute(self):
        hook = self.webhook(["paid"])
        agent = self.agent(
            self.model(calling(Call("pay", {"order": 7}))), tools=[webhook_tool(hook, "pay", requires_approval=True)]
        )
        written = {"input": "Pay.", "expect": {"contains": "done"}, "recorded": [{"tool": "pay", "result": "done"}]}
        passed, (asked,) = self.failures(agent, [written, {"input": "Pay."}])
        self.assertEqual(passed, [])
        self.assertIn('nobody answers the question "Approve the call of pay', asked)
        for flags in (["--live"], ["--live-tool", "pay"]):
            self.assertIn("nobody answers", self.failures(agent, [written], *flags)[0][0])
        self.assertEqual(hook.requests, [])

    def test_a_live_case_answers_as_its_caller(self):
        ann, bob = self.key(), self.key("admin")
        name = self.name_of(ann)

        def verdict(key, result=5, question="How many", **rule):
            ask = {"ask": "How many today?", "schema": {"type": "integer"}, "approvers": [name], **rule}
            case = {"input": 1, "recorded": [{"signal": "go"}, {"question": question, "result": result}]}
            path = f"/v1/agents/{self.flow([{'receive': 'go'}, ask])}/evaluate"
            return self.wait_run(self.fetch(key, "POST", path, {"case": case, "live": True}, 202).json["id"])["output"]

        self.assertEqual(verdict(ann)["output"], {"input": 5, "by": "evaluation", "comment": None, "credential": name})
        self.assertIn(f"only {name} may", verdict(bob)["failures"][0])
        self.assertIn("has started the run", verdict(ann, exclude_owner=True)["failures"][0])
        self.assertIn("the answer is invalid", verdict(ann, "five")["failures"][0])
        self.assertIn("add its answer", verdict(ann, question="How old?")["failures"][0])
        (entry,) = self.get(f"/v1/audit?credential={name}")["entries"]
        self.assertEqual((entry["action"], entry["details"]["by"]), ("question.answered", "evaluation"))

    def test_a_saved_answer_fits_other_words_but_approves_no_other_call(self):
        hook = self.webhook(["paid"])
        model = self.model(lambda sent: calling(Call("pay", {"order": int(sent.contents("user")[0])}))(sent))
        agent = self.agent(model, tools=[webhook_tool(hook, "pay", requires_approval=True)])
        cases = {}
        for name in (agent, flow := self.flow({"approval": "Publish {{ input }}?"})):
            run = self.ask(name, "7", "input_required")["id"]
            self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
            self.wait_run(run)
            cases[name] = [case := self.cases(run)[0], {**case, "input": "8", "expect": {}}]
        self.report(flow, cases[flow], "--live")
        passed, (refused,) = self.failures(agent, cases[agent], "--live")
        self.assertEqual((passed, len(hook.requests)), ([], 2))
        self.assertIn("nobody answers", refused)

    def test_prose_in_a_structured_output_is_judged_and_the_rest_is_exact(self):
        model = self.model(["spam"], ["荷物は発送されました"], ["It has shipped."], ["It is on its way."])
        flow = self.flow({"all": {"order": {"map": "input"}, "notes": {"all": [{"agent": self.agent(model)}]}}})
        label, unspaced, case = self.cases(*(self.ask(flow, "7")["id"] for _ in range(3)))
        self.assertEqual(label["expect"], {"equals": {"order": "7", "notes": ["spam"]}})
        self.assertIn("similar", unspaced["expect"])
        judge = self.model(['{"reason": "The same.", "pass": true}'])
        passed, (reason,) = self.failures(flow, [case, {**case, "input": "8"}], "--judge", self.agent(judge))
        self.assertEqual(passed, [])
        self.assertRegex(reason, 'order.*must be "7"')
        self.assertRegex(judge.requests[0].contents("user")[0], "on its way.*has shipped")

    def test_a_file_is_compared_with_the_applied_agent_and_its_other_calls_are_named(self):
        hook = self.webhook(["shipped"])
        tools = [webhook_tool(hook, name) for name in ("lookup", "refund", "log")]
        agent = self.agent(self.model(calling(Call("lookup", {"order": 7}), Call("log", {"order": 7}))), tools=tools)
        (case,) = self.cases(self.ask(agent)["id"])
        case["expect"] = {"contains": "shipped"}
        changed = self.model(calling(Call("lookup", {"order": 8}), Call("refund", {"order": 7})))
        draft = self.save(self.definition(agent, changed, tools=tools), ".yaml")

        new, old = self.report(draft, [case], "--against", agent, status=1)["cases"][0]["results"]
        places = {each["kind"]: each.get("step") for each in new["differences"]}
        self.assertEqual(places, {"changed": "model#0/0", "added": "model#0/1", "missing": None})
        self.assertTrue(old["passed"])
        self.assertEqual(
            sorted(new["failures"]),
            [
                'lookup was called with {"order":8} instead of {"order":7}',
                'refund was called with {"order":7}, which was not recorded',
                'the recorded call of log with {"order":7} was not made',
            ],
        )
        self.assertEqual(self.failures(draft, [case], "--allow-changed-calls", status=0), [[]])
        text = self.succeed(self.node.command("eval", agent, self.save([case]), "--against", draft)).stdout
        self.assertRegex(text, r"hello +pass +FAIL +fixed")
        self.assertEqual(len(hook.requests), 2)
        self.report(agent, [case], "--live-tool", "log")
        self.assertEqual([each.path for each in hook.requests[2:]], ["/log"])
        typo = self.succeed(self.node.command("eval", agent, self.save([case]), "--live-tool", "lokup"))
        self.assertIn("did you mean 'lookup'", typo.stderr)
        invalid = self.save("apiVersion: meshnode/v1\nkind: Agent\nmetadata: {name: x}\nspec: {modle: 1}\n", ".yaml")
        self.refuse(self.node.command("eval", invalid, self.save([case])), 2, "line 4", "modle")

    def test_a_file_may_have_other_definitions_beside_its_agent(self):
        pipeline = "apiVersion: meshnode/v1\nkind: RAGPipeline\nmetadata: {name: docs}\nspec: {}\n---\n"
        flow = "apiVersion: meshnode/v1\nkind: Flow\nmetadata: {name: beside}\nspec: {flow: {map: input}}\n"
        cases = self.save([{"input": 7, "expect": {"equals": 7}}])

        def evaluate(text):
            return self.node.command("eval", self.save(text, ".yaml"), cases)

        self.assertIn("applied versions", self.succeed(evaluate(pipeline + flow)).stderr)
        self.refuse(evaluate(pipeline + flow.replace("{flow:", "{folw:")), 2, "line 9", "folw")
        self.refuse(evaluate(f"{flow}---\n{flow}"), 2, "a file of its own")

    def test_a_live_child_may_be_named_as_its_tool(self):
        hook = self.webhook(["shipped"])
        child = self.agent(self.model(calling(Call("lookup", {"order": 7}))), tools=[webhook_tool(hook)])
        parent = self.agent(self.model(calling(Call("delegate", {"query": "Go."}))), tools=[agent_tool(child)])
        case = {"input": "x", "expect": {"contains": "shipped"}, "recorded": []}
        self.report(parent, [case], "--live-tool", "delegate", "--allow-changed-calls")
        self.assertEqual(len(hook.requests), 1)

    def test_what_input_guardrails_remove_reaches_neither_the_model_nor_the_judge(self):
        model = self.model(['{"reason": "Fine.", "pass": true}'])
        agent = self.agent(model, guardrails={"input": [{"type": "pii_detection"}]})
        history = [{"role": role, "content": f"{role} bob@example.com"} for role in ("user", "assistant")]
        self.report(agent, [{"input": "I am ann@example.com", "history": history, "expect": {"judge": "Kind."}}])
        asked, judged = model.requests
        self.assertEqual(len(asked.contents("user") + asked.contents("assistant")), 3)
        self.assertNotIn("example.com", json.dumps([asked.body, judged.body]))

    def test_an_invoker_evaluates_within_its_rate_limit_and_without_the_nodes_provider_keys(self):
        flow, key = self.flow({"map": "input"}), self.key(requests_per_minute=120)
        self.fetch(key, "POST", f"/v1/agents/{flow}/evaluate", {"case": {"input": 1}, "judge": "ollama:any"}, 403)
        cases = self.save([{"input": 1}])
        while self.fetch(key, "GET", "/v1/whoami", status=None).status == 200:
            pass
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": key}
        text = self.succeed(self.mesh.command("eval", flow, cases, environment=client)).stdout
        self.assertIn("1 of 1 case passed", text)

    def test_a_teams_case_runs_its_draft_inside_the_namespace(self):
        model, team = self.model(echo), self.key("admin", namespace="shop")
        outside = self.agent(model)

        def verdict(body):
            draft = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "own"}, "spec": {"flow": body}}
            request = {"case": {"input": 1, "recorded": []}, "definition": json.dumps(draft)}
            run = self.fetch(team, "POST", "/v1/agents/own/evaluate", request, 202).json["id"]
            self.wait_run(run)
            return self.fetch(team, "GET", f"/v1/runs/{run}").json["output"]

        self.assertTrue(verdict({"map": "input"})["passed"])
        self.assertIn("there is no agent", verdict(outside)["failures"][0])
        self.fetch(team, "POST", f"/v1/agents/{outside}/evaluate", {"case": {"input": 1}}, 404)
        self.assertEqual(model.requests, [])

    def test_a_case_has_its_conversation_and_files_and_leaves_no_trace_in_memory(self):
        model = self.model(echo)
        agent = self.agent(model, memory={"episodic": {"scope": "agent"}})
        self.ask(agent, "one", session="ann")
        self.ask(agent, "two", session="ann", context={"tier": "gold"}, files=[{"name": "a.txt", "data": "dGVh"}])
        self.runs(f"agent={agent}&status=completed", 2)
        second, first = self.cases("--agent", agent)
        self.assertEqual((second["context"], "history" in first), ({"tier": "gold"}, False))
        self.report(agent, [second])
        original, repeated = (each.body["messages"] for each in model.requests[1:])
        self.assertTrue(original.pop(2)["content"].startswith("<recalled_context>"))
        self.assertEqual((repeated, len(repeated)), (original, 3))
        self.assertEqual(len(self.conversation(agent, "ann")), 4)
        self.assertEqual(len(self.get(f"/v1/memory/{agent}/episodic")["episodes"]), 2)
        self.assertEqual(len(self.cases("--agent", agent)), 2)

    def test_a_case_has_no_more_than_its_caller_may_see(self):
        tool = webhook_tool(self.webhook(["mail ann@example.com"]))
        model, guardrails = self.model(calling(Call("lookup", {"order": 7}))), {"output": [{"type": "pii_detection"}]}
        agent, owner = self.agent(model, tools=[tool], guardrails=guardrails), self.key()
        run = self.run_as(owner, agent)["id"]
        (case,) = self.fetch(owner, "GET", f"/v1/cases?run={run}").json["cases"]
        self.assertRegex(case["recorded"][0]["result"], r"^mail [^@]+$")
        self.fetch(self.key(), "GET", f"/v1/cases?run={run}", status=404)
        path = f"/v1/agents/{agent}/evaluate"
        self.fetch(owner, "POST", path, {"case": case}, 403)
        self.fetch(owner, "POST", path, {"case": {"input": "x"}, "definition": self.definition(agent, model)}, 403)
        started = self.fetch(owner, "POST", path, {"case": {"input": "x"}}, 202).json
        self.assertTrue(self.wait_run(started["id"])["output"]["passed"])
        silent = self.ask(self.agent(model, tools=[tool], record_steps=False))
        self.refuse(self.node.command("runs", "cases", silent["id"]), 1, "recording of steps off")

    def test_recorded_text_stays_text_in_xml_csv_and_the_terminal(self):
        text = '=1+1;@A1 "<b>&]]>\x1b[2J\x00\nend'
        junit, sheet = self.mesh.folder / "out/junit.xml", self.mesh.folder / "results.csv"
        flow, cases = self.flow({"map": "input"}), [{"name": text, "input": text, "expect": {"equals": "<x>"}}]
        result = self.node.command("eval", flow, self.save([*cases, {"input": "ok"}]), "--junit", junit, "--csv", sheet)
        self.assertEqual((result.returncode, "\x1b" in result.stdout, result.stderr), (1, False, ""))
        suite = ElementTree.parse(junit).find("testsuite")
        self.assertEqual((suite.get("tests"), suite.get("failures")), ("2", "1"))
        self.assertEqual(suite[0].get("name"), text.replace("\x1b", "\ufffd").replace("\x00", "\ufffd"))
        self.assertEqual(suite[0].find("failure").text, 'the output is not "<x>"')
        row, _ = csv.DictReader(io.StringIO(sheet.read_bytes().decode("utf-8-sig")))
        self.assertEqual((row["result"], row["output"]), ("fail", "'=1+1;'@A1 \"<b>&]]>\x1b[2J\nend"))

    def test_a_terminal_gets_a_progress_bar(self):
        reader, terminal = pty.openpty()
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, terminal)
        command = [self.mesh.binary, "eval", self.flow({"map": "input"}), self.save([{"input": 1}, {"input": 2}])]
        environment = {**os.environ, "MESHNODE_DATA": str(self.node.data), "TERM": "xterm"}
        subprocess.run(
            command, stdout=subprocess.DEVNULL, stderr=terminal, env=environment, timeout=PATIENCE, check=True
        )
        self.assertIn(b"[############------------] 1/2", os.read(reader, 4096))

    def test_a_timeout_fails_a_case_and_ctrl_c_cancels_the_open_runs(self):
        ((reason,),) = self.failures(self.flow({"sleep": "1h"}), [{"input": 1}], "--timeout", "1s")
        self.assertRegex(reason, "did not end within")
        model = self.model([self.gate()])
        agent = self.agent(model)
        command = self.mesh.spawn("eval", agent, self.save([{"input": 1}] * 5), "--parallel", "2", node=self.node)
        model.wait_requests(2)
        command.process.send_signal(signal.SIGINT)
        self.assertEqual(command.process.wait(PATIENCE), 1)
        self.assertIn("0 of 5 cases passed, 5 skipped", command.text())
        self.runs(f"agent={agent}&status=canceled", 4)
        self.assertEqual(len(model.requests), 2)

    def test_the_steps_of_python_agents_are_replayed_and_their_versions_compared(self):
        for version in (1, 2):
            (self.mesh.folder / f"shop{version}.py").write_text(WORKER)
        effects = self.mesh.folder / "effects"
        self.agent(self.model(calling(Call("lookup", {"order": 7}), Call("lookup", {"order": 8}))), name="clerk_model")
        start_worker(self.mesh, self.nodes, "shop1.py")
        checkout, clerk = self.cases(self.ask("checkout", 5)["id"], self.ask("clerk")["id"])
        self.assertEqual(checkout["expect"], {"equals": {"receipt": "charge 5", "notice": "notified"}})
        clerk["recorded"].sort(key=lambda entry: -entry["arguments"]["order"])
        self.assertEqual(clerk["recorded"][0]["result"], "order 8 has shipped")
        before = effects.read_text()
        for entry in clerk["recorded"]:
            del entry["step"]
        clerk["expect"] = {"equals": clerk["expect"]["similar"], "tools": ["lookup"]}
        self.report("clerk", [clerk])

        start_worker(self.mesh, self.nodes, "shop2.py")
        wait_until("version 2 is current", lambda: self.get("/v1/agents/checkout")["version"] == "2")
        new, old = self.report("checkout@2", [checkout], "--against", "checkout@1", status=1)["cases"][0]["results"]
        self.assertEqual((new["failures"], old["failures"]), (["charge was called with other arguments"], []))
        self.assertEqual(effects.read_text(), before)
        self.refuse(self.node.command("eval", "checkout@3", self.save([checkout])), 4, "attached are: 1, 2")
        self.refuse(
            self.node.command("eval", "checkout", self.save("input\n5\nfive\n", ".csv")), 2, "line 3", "contract"
        )
        self.assertEqual(effects.read_text(), before)

    # Files

    def read(self, content, name):
        response = self.node.request(
            "POST", f"/v1/cases?name={name}", content.encode() if isinstance(content, str) else content
        )
        self.assertEqual(response.status, 200, response.body)
        return response.json["cases"]

    def test_every_form_of_a_file_gives_the_same_cases(self):
        cases = [
            {"name": "Größe", "input": 'Say "€5";\nthen, stop', "expect": {"contains": "007", "tools": ["a", "b"]}},
            {"name": "two", "input": {"order": 7}, "expect": {"contains": "ok"}},
        ]
        rows = [
            [" Name ", "INPUT", "Expect Contains", "tools", "# owner"],
            ["Größe", cases[0]["input"], "007", "a, b", "x"],
        ]
        rows += [[], [""] * 5, ["two", '{"order": 7}', "ok"]]

        def sheet(delimiter, above=()):
            text = io.StringIO()
            csv.writer(text, delimiter=delimiter).writerows([*above, *rows])
            return text.getvalue()

        yaml = (
            '- name: Größe\n  input: |-\n    Say "€5";\n    then, stop\n  expect: {contains: 007, tools: [a, b]}\n'
            "- {name: two, input: {order: 7}, expect: {contains: ok}}\n"
        )
        lines = "\r\n\r\n".join(map(json.dumps, cases))
        files = [
            ("a.csv", sheet(",").encode("utf-8-sig")),
            ("a.csv", sheet(";", above=[["Cases of May"], []]).encode()),
            ("a.txt", sheet("\t").encode("utf-16")),
            ("a.csv", "sep=|\r\n" + sheet("|")),
            ("a.yaml", yaml),
            ("-", "cases:\n" + yaml),
            ("a.jsonl", lines.encode("utf-8-sig")),
            ("a.json", json.dumps(cases, indent=2)),
        ]
        for name, content in files:
            with self.subTest(content):
                self.assertEqual(self.read(content, name), cases)
        self.assertEqual(self.read("input\nOne, two\n", "a.csv")[0]["input"], "One, two")

    def test_mistakes_are_reported_with_their_lines_before_anything_runs(self):
        model = self.model(echo)
        agent, good = self.agent(model), '{"input": "a"}\n'
        table = [
            (".jsonl", good + '{"input": "a", "expect": {"contain": "x"}}', "line 2", "did you mean 'contains'"),
            (".jsonl", good + '\n{"input": "a", "expect": {"matches": "("}}\n{oops', "line 3: 'matches'", "line 4"),
            (".jsonl", good + '{"input": "a", "contains": "x"}\n{}', "inside 'expect'", "line 3: the case lacks"),
            (".jsonl", "\n", "no cases"),
            (".jsonl", f"```json\n{good}```", "line 1", "Markdown fence"),
            (".yaml", "- input: a\n  expect:\n    contains: a\n    schema: {type: text}\n", "line 4", "'schema'"),
            (".yaml", "- input: a\n  expect:\n    contains:\n", "line 3", "no value"),
            (".yaml", "- input: a\n  recorded:\n", "line 2", "write []"),
            (".yaml", "apiVersion: meshnode/v1\nkind: Agent\n", "this is a definition"),
            (".csv", "input;contains\n", "no cases"),
            (".csv", "input,contians\na,b\n", "line 1", "did you mean 'contains'"),
            (".csv", 'input,contains\n"a\nb",c\nd,e,f\n', "line 4", "cell 3"),
            (".csv", 'input,contains\na,b\n"c,d\n', "line 3", "not closed"),
            (".xlsx", "PK\x03\x04", "save the sheet as CSV"),
        ]
        for suffix, content, *parts in table:
            with self.subTest(content):
                self.refuse(self.node.command("eval", agent, self.save(content, suffix)), 2, *parts)
        file = self.save(good)
        self.refuse(self.node.command("eval", agent, file, "--csv", file), 2, "twice")
        self.refuse(self.node.command("eval", file, "support"), 2, "the agent comes first")
        self.refuse(self.node.command("eval", agent, file, "--judge", "nobody"), 2, "--judge: there is no model")
        self.refuse(self.node.command("eval", "nobody", file), 4, "there is no agent")
        self.assertEqual(model.requests, [])
