"""Runs that call actors, turns that start runs, and the tool `actor`."""

import json
import pathlib
import sys
from typing import Any
from urllib.parse import quote

from agent_support import API_KEY, NUMBERS, AgentCase
from eval_support import EvalCase, calling
from scripted import Call
from sdk_support import sockets, spawn_python, start_worker
from support import PATIENCE, Spawned, wait_until

WORKER = pathlib.Path(__file__).with_name("bank_actors.py")
ECHO = """
import json, sys
for message in map(json.loads, sys.stdin):
    print(json.dumps({"id": message["id"], "reply": message}), flush=True)
"""
CHANGING_WORKER = """
import os
from meshnode import Context, Mesh
mesh = Mesh()
@mesh.agent(version=os.environ["STEP"])
async def changing(ctx: Context) -> str:
    await ctx.step(os.environ["STEP"], lambda: 1)
    return await ctx.receive("go")
"""
LIMITED_WORKER = """
from meshnode import ActorCall, Context, Mesh
mesh = Mesh()
@mesh.agent
async def limited(path: str, ctx: Context) -> int:
    return await ctx.call(ActorCall(path, "debit", {"amount": 1}))
"""


class Bank(AgentCase):
    def setUp(self) -> None:
        self.name = f"n{next(NUMBERS)}"
        self.path = f"/accounts/{self.name}"

    def step(self, method: str, timeout: float | None = None, **args: Any) -> dict[str, Any]:
        return {"path": self.path, "method": method, "args": args, "timeout": timeout}

    def invoke(self, method: str, status: int = 200, **args: Any) -> Any:
        return self.request("POST", f"/v1/call{quote(self.path, '/%')}?method={method}", args, status=status)

    def balance(self) -> int:
        return self.invoke("read")["balance"]

    def heard(self, count: int) -> list[Any]:
        wait_until(f"{count} callbacks have run", lambda: len(self.invoke("read")["heard"]) >= count)
        return self.invoke("read")["heard"]

    def reach(self, gate: str) -> None:
        wait_until(f"{gate} is reached", (self.mesh.folder / f"{gate}.reached").exists)

    def open(self, gate: str) -> None:
        (self.mesh.folder / gate).touch()

    def retry(self, run: str, status: str = "completed", **body: Any) -> dict[str, Any]:
        return self.wait_run(self.request("POST", f"/v1/runs/{run}/retry", body, status=202)["id"], status)


class Kills(Bank):
    def test_a_worker_and_a_node_are_killed_around_a_call_which_debits_once_and_calls_back_once(self) -> None:
        worker = start_worker(self.mesh, self.nodes, WORKER)
        run = self.invoke("begin", agent="act", input=[self.step("debit", amount=30, gate="turn"), {"hold": "step"}])
        self.reach("turn")
        parked = f"the reply of {self.path} to debit (parked)"
        wait_until("the run parks", lambda: self.get(f"/v1/runs/{run}")["waiting_for"] == parked)
        self.assertIn(parked, self.succeed(self.node.command("runs", "show", run)).stdout)
        check = spawn_python(
            self.mesh, "-m", "meshnode", "worker", WORKER, "--check", MESHNODE_NODE=sockets(self.nodes)
        )
        self.assertEqual(check.process.wait(PATIENCE), 0, check.text())
        self.assertIn("none would stall", check.text())
        self.node.kill()
        self.mesh.restart(self.nodes)
        self.open("turn")
        self.reach("step")
        worker.process.kill()
        self.open("step")
        start_worker(self.mesh, self.nodes, WORKER)
        self.assertEqual((self.wait_run(run)["output"], self.heard(1), self.balance()), (70, [70], 70))


class Tries(Bank):
    def test_a_step_is_not_tried_again_while_its_call_is_unanswered_also_in_a_replay(self) -> None:
        worker = start_worker(self.mesh, self.nodes, WORKER)
        run = self.start("insist", self.name)
        self.reach(f"{self.name}-end")
        worker.process.kill()
        self.open(self.name)
        self.open(f"{self.name}-end")
        start_worker(self.mesh, self.nodes, WORKER)
        codes = ["step_timeout", "step_timeout", "ValueError", "step_timeout", "ValueError"]
        self.assertEqual((self.wait_run(run)["output"], self.balance()), (codes, 100 - 1 - 2 - 4 - 8))


class Links(Bank, EvalCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, WORKER)

    @classmethod
    def flags(cls) -> list[str]:
        return ["--max-backlog", "4"]

    def attach(self, key: str, target: pathlib.Path, **environment: str) -> Spawned:
        environment |= {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": key}
        worker = spawn_python(self.mesh, "-m", "meshnode", "worker", target, **environment)
        wait_until("the worker is attached", lambda: "serving" in worker.text())
        return worker

    def error(self, *steps: dict[str, Any]) -> dict[str, Any]:
        return self.ask("act", steps, "failed")["error"]

    def test_a_step_shows_its_message_and_its_reply_unless_recording_is_off(self) -> None:
        [step] = self.get(f"/v1/runs/{self.ask('act', [self.step('debit', amount=5)])['id']}/steps")["steps"]
        message = {"path": self.path, "method": "debit", "args": {"amount": 5}}
        self.assertEqual((step["kind"], step["name"], step["input"], step["output"]), ("actor", "debit", message, 95))
        [step] = self.get(f"/v1/runs/{self.ask('quiet', [self.step('debit', amount=5)])['id']}/steps")["steps"]
        self.assertEqual((step["input"], step["output"], self.balance()), (None, None, 90))

    def test_a_long_reply_a_delayed_send_and_the_trace_arrive(self) -> None:
        self.assertEqual(self.ask("act", [self.step("text", length=1_000_000)])["output"], "x" * 1_000_000)
        self.assertIsNone(self.ask("act", [{**self.step("debit", amount=5), "delay": 0.1}])["output"])
        wait_until("the debit arrives", lambda: self.balance() == 95)
        handler = {"exec": {"command": [sys.executable, "-c", ECHO]}}
        self.apply_as(None, "Actor", "echo", {"path": "/echo", "handler": handler})
        parent = {"traceparent": f"00-{'ab' * 16}-{'cd' * 8}-01"}
        seen = self.post_run("act", {"input": [{"path": "/echo", "body": [1]}]}, headers=parent)["output"]
        self.assertEqual((seen["body"], seen["traceparent"].split("-")[1]), ([1], "ab" * 16))

    def test_a_refusal_and_a_fault_have_no_effect_so_a_retry_sends_only_that_call_again(self) -> None:
        run = self.ask("act", [self.step("debit", amount=10), self.step("debit", amount=95)], "failed")
        error = run["error"]
        self.assertEqual((error["code"], error["hint"], error["details"]["has"]), ("no_funds", "pay in", 90))
        self.invoke("debit", amount=-10)
        self.assertEqual(self.retry(run["id"])["output"], 5)
        error = self.ask("act", [self.step("fault")], "failed")["steps"][0]["error"]
        self.assertEqual((error["code"], error["details"]["type"]), ("handler_failed", "ValueError"))
        self.assertEqual(self.get(f"/v1/deadletters?prefix={self.path}")["dead_letters"], [])
        self.assertEqual(self.balance(), 5)

    def test_after_a_cancel_or_a_timeout_no_retry_sends_the_message_again_unasked(self) -> None:
        run = self.start("act", [self.step("debit", amount=10, gate=self.name)])
        self.reach(self.name)
        key = self.cancel(run)["steps"][0]["key"]
        late = self.ask("act", [self.step("debit", timeout=0.1, amount=1)], "failed")
        self.assertEqual(late["error"]["code"], "step_timeout")
        self.open(self.name)
        self.assertEqual(self.balance(), 89)
        retries = [self.retry(each, "failed") for each in (run, late["id"])]
        self.assertEqual([each["error"]["code"] for each in retries], ["outcome_unknown"] * 2)
        [doubt] = self.get(f"/v1/runs/{retries[0]['id']}/retry")["unsettled"]
        self.assertEqual((doubt["step"], doubt["input"]["args"]["amount"]), (key, 10))
        self.assertEqual(
            (self.retry(retries[0]["id"], settle={key: {"result": 90}})["output"], self.balance()), (90, 89)
        )
        self.assertEqual(self.retry(retries[1]["id"], settle={key: {"execute": True}})["output"], 88)

    def test_a_retry_keeps_a_call_that_has_completed_and_a_fork_from_it_sends_it_again(self) -> None:
        run = self.ask("act", [self.step("debit", amount=10), {"needs": self.name}], "failed")
        self.open(self.name)
        retry, key = self.retry(run["id"]), run["steps"][0]["key"]
        self.assertEqual((retry["output"], self.balance()), (90, 90))
        self.assertIn(key, self.get(f"/v1/runs/{retry['id']}/retry?from={quote(key)}")["repeats"])
        self.assertEqual(self.retry(retry["id"], **{"from": key})["output"], 80)

    def test_an_undo_may_call_an_actor_and_reverses_no_call_by_itself(self) -> None:
        run = self.start("act", [self.step("debit", amount=10), {"undo": self.path}, {"hold": self.name}])
        self.reach(self.name)
        self.cancel(run)
        self.assertEqual((self.wait_run(run, "canceled")["error"], self.balance()), (None, 91))

    def test_a_secret_reaches_the_actor_and_is_not_recorded(self) -> None:
        model = self.model(["hi"])
        self.request("PUT", "/v1/secrets/model", {"value": API_KEY, "hosts": [model.url.removeprefix("http://")]})
        self.ask(self.agent(model, primary={"api_key": "${secret:model}"}))
        run = self.ask("act", [self.step("text", length=2, part=API_KEY + " ")], "failed")
        [step] = self.get(f"/v1/runs/{run['id']}/steps")["steps"]
        self.assertEqual((step["input"]["args"]["part"], run["error"]["code"]), ("[redacted] ", "invalid_output"))
        self.assertIn("the actor's reply contains a secret", run["error"]["message"])

    def test_a_reply_for_a_deleted_run_does_not_reach_the_next_run_with_its_id(self) -> None:
        def begin(amount: int) -> str:
            body = {"input": [self.step("debit", amount=amount, gate=self.name)]}
            headers = {"Idempotency-Key": self.name, "Prefer": "respond-async"}
            run = self.post_run("act", body, headers=headers, status=202)["id"]
            wait_until("it has sent its message", lambda: self.get(f"/v1/runs/{run}")["steps"])
            return run

        first = begin(1)
        self.cancel(first)
        self.request("DELETE", f"/v1/runs/{first}", status=204)
        self.assertEqual(begin(10), first)
        self.open(self.name)
        self.assertEqual(self.wait_run(first)["output"], 89)

    def test_a_call_gets_the_checks_of_a_clients_call(self) -> None:
        debit = self.step("debit", amount=1)
        for change, code in [
            ({"method": "steal"}, "unknown_method"),
            ({"args": {"amount": "all"}}, "invalid_input"),
            ({"args": {"amount": 1, "gate": "x" * 300_000}}, "invalid_argument"),
            ({"path": "/nobody/home"}, "not_found"),
            ({"path": "/meshnode/run/1"}, "not_permitted"),
        ]:
            self.assertEqual(self.error({**debit, **change})["code"], code)
        ephemeral = self.post_run("act", {"input": [debit]}, headers={"Meshnode-Delivery": "ephemeral"})
        self.assertEqual(ephemeral["error"]["code"], "not_durable")
        self.attach(self.key("worker", agents=["limited"]), self.save(LIMITED_WORKER, ".py"))
        self.assertEqual(self.ask("limited", self.path, "failed")["error"]["code"], "not_permitted")
        self.assertEqual(self.run_as(self.key(agents=["act"]), "act", [debit])["output"], 99)

    def test_a_teams_runs_and_starts_stay_in_its_namespace_and_belong_to_its_key(self) -> None:
        key = self.key("worker", namespace="red")
        self.attach(key, WORKER, PREFIX="red")
        self.assertEqual(self.ask("redact", [self.step("debit", amount=1)], "failed")["error"]["code"], "not_found")
        self.path = f"/redaccounts/{self.name}"
        refused = self.invoke("begin", agent="act", input=[])
        self.assertEqual(self.heard(1), [{"code": "not_found", "run": refused}])
        run = self.invoke("begin", agent="redact", input=[self.step("debit", amount=1)])
        self.assertEqual(self.heard(2)[1], 99)
        self.assertEqual(self.fetch(key, "GET", f"/v1/runs/{run}").json["owner"], self.name_of(key))

    def test_a_started_run_and_its_children_do_not_stand_for_the_workers_key(self) -> None:
        self.attach(self.key("worker"), WORKER, PREFIX="keyed")
        self.path = f"/keyedaccounts/{self.name}"
        tool = {"type": "actor", "path": "/accounts/{owner}", "methods": ["read"]}
        child = self.agent(self.model(calling(Call("read", {}))), tools=[tool])
        run = self.invoke("begin", agent=self.flow([{"agent": child}]), input="hi", listens=False)
        self.runs(f"actor={self.path}", 1)
        self.assertIn("{owner} in /accounts/{owner} has no value", self.wait_run(run)["output"])
        self.invoke("begin", agent="act", input=[{"owner": True}])
        self.assertEqual(self.heard(1), [None])

    def test_a_started_run_counts_against_the_budget_of_the_workers_key(self) -> None:
        self.attach(self.key("worker", tokens_per_day=20), WORKER, PREFIX="poor")
        self.path, agent = f"/pooraccounts/{self.name}", self.agent(self.model(["hi"]))
        outcomes = []
        for count in 1, 2, 3:
            self.invoke("begin", agent=agent, input="hello")
            outcomes = self.heard(count)
        self.assertEqual((outcomes[0], outcomes[2]["code"]), ("hi", "budget_exceeded"))

    def test_only_a_turn_that_commits_starts_its_run_and_the_last_run_calls_back(self) -> None:
        self.invoke("begin", 422, agent="act", input=[{"returns": 1}], refuses=True)
        run = self.invoke("begin", agent="act", input=[{"continues": True}, {"returns": 2}])
        self.assertEqual(self.heard(1), ["yy"])
        view = self.get(f"/v1/runs/{run}")
        self.assertEqual(view["actor"], self.path)
        self.assertEqual(self.runs(f"actor={self.path}", 2), [view["continued_as"], run])
        self.invoke("begin", agent="act", input=[{"returns": 100_000}])
        self.assertEqual(self.heard(2)[1], "y" * 100_000)
        run = self.invoke("begin", agent="act", input=[{"returns": 800_000}])
        self.assertEqual(self.heard(3)[2], {"run": run, "size": 800_000})

    def test_a_failure_and_a_cancel_go_to_on_error_and_a_retry_does_not_call_back(self) -> None:
        failed = self.invoke("begin", agent="act", input=[{"needs": self.name}])
        self.heard(1)
        self.open(self.name)
        self.assertEqual(self.retry(failed)["actor"], self.path)
        canceled = self.invoke("begin", agent="act", input=[{"hold": f"{self.name}-never"}])
        self.reach(f"{self.name}-never")
        self.cancel(canceled)
        self.assertEqual(self.heard(2), [{"code": "missing", "run": failed}, {"code": "canceled", "run": canceled}])

    def test_the_retry_of_a_stalled_run_calls_back_in_its_place(self) -> None:
        key, code = self.key("worker"), self.save(CHANGING_WORKER, ".py")
        old = self.attach(key, code, STEP="old")
        run = self.invoke("begin", agent="changing")
        wait_until(
            "it waits", lambda: "signal" in (self.node.request("GET", f"/v1/runs/{run}").json.get("waiting_for") or "")
        )
        old.process.kill()
        self.attach(key, code, STEP="new")
        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": "done"}, status=202)
        wait_until("it stalls", lambda: self.get(f"/v1/runs/{run}")["stalled"])
        self.retry(run, accept_changes=True)
        self.assertEqual(self.heard(1), ["done"])

    def test_starts_wait_for_room_in_a_backlog_and_hold_up_no_other(self) -> None:
        agent = self.agent(self.model(["hi"]))
        self.succeed(self.node.command("queue", "pause", agent))
        runs = [self.invoke("begin", agent=agent, input="hello") for _ in range(12)]
        self.invoke("begin", agent="act", input=[{"returns": 1}])
        self.assertEqual(self.heard(1), ["y"])
        self.assertLess(len(self.get(f"/v1/runs?agent={agent}")["runs"]), 12)
        self.succeed(self.node.command("queue", "resume", agent))
        self.assertEqual(self.heard(13), ["y"] + ["hi"] * 12)
        self.assertCountEqual(self.runs(f"agent={agent}", 12), runs)

    def test_a_refused_start_without_on_error_is_a_dead_letter_that_can_be_replayed(self) -> None:
        run = self.invoke("begin", agent=self.name, input="hello", listens=False)
        route = "/v1/deadletters?prefix=/meshnode/starter/"
        [letter] = wait_until("the start is a dead letter", lambda: self.get(route)["dead_letters"])
        self.assertIn(f"{self.path} could not start a run of {self.name}: there is no agent", letter["reason"])
        self.agent(self.model(["hi"]), self.name)
        self.succeed(self.node.command("deadletters", "replay", letter["id"]))
        self.assertEqual(self.runs(f"actor={self.path}", 1), [run])
        self.assertEqual(self.wait_run(run)["output"], "hi")

    def test_the_tool_has_the_contracts_schema_and_the_callers_actor(self) -> None:
        model = self.model(calling(Call("debit", {"amount": 30}), Call("debit", {"amount": 500})))
        tool = {"type": "actor", "path": "/accounts/{owner}", "methods": ["debit", "read"]}
        agent = self.agent(model, tools=[tool])
        key = self.key(agents=[agent])
        run = self.run_as(key, agent, context={"owner": "ann"})
        self.assertEqual(run["output"], "re: 70 Error: the balance is too low; pay in")
        debit, read = (each["function"] for each in model.requests[0].body["tools"])
        self.assertEqual((debit["description"], read["name"]), ("Takes money from the account.", "read"))
        self.assertEqual(debit["parameters"]["required"], ["amount"])
        self.assertIn("{owner} in /accounts/{owner} has no value", self.ask(agent)["output"])
        # The recording answers in an evaluation.
        self.assertEqual(self.failures(agent, self.cases(run["id"]), status=0), [[]])
        self.path = f"/accounts/{self.name_of(key)}"
        self.assertEqual(self.balance(), 70)

    def test_a_workers_chat_has_methods_as_tools_and_replays_them(self) -> None:
        model = self.model(calling(Call("debit", {"amount": 30})))
        agent = self.agent(model, tools=[{"type": "actor", "path": self.path, "methods": ["debit"]}])
        for balance, chat in (70, {"chat": agent}), (40, {"chat": agent, "user": self.name}):
            gate = f"{self.name}-{balance}"
            run = self.ask("act", [chat, {"needs": gate}], "failed")
            self.open(gate)
            self.assertEqual((self.retry(run["id"])["output"], self.balance()), (f"re: {balance}", balance))

    def test_a_placeholder_that_callers_choose_gets_a_warning_and_fills_one_segment(self) -> None:
        model = self.model(calling(Call("bank_debit", {"amount": 30})))
        tool = {"name": "bank", "type": "actor", "path": "/accounts/{user}", "methods": ["debit"]}
        spec = self.agent_spec(model, tools=[{**tool, "requires_approval": "amount > 10"}])
        self.assertIn("takes {user} in /accounts/{user}", json.dumps(self.apply_as(None, "Agent", self.name, spec)))
        run = self.ask(self.name, status="input_required", user="a/b é")
        self.path = "/accounts/a%2Fb%20%C3%A9"
        self.assertEqual(self.balance(), 100)
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.assertEqual((self.wait_run(run["id"])["output"], self.balance()), ("re: 70", 70))
        for change, problem in [({"methods": []}, "must list"), ({"parameters": {}}, "contract"), ({"path": "a"}, "/")]:
            refused = self.apply_as(None, "Agent", self.name, {**spec, "tools": [{**tool, **change}]}, 400)
            self.assertIn(problem, refused["error"]["message"])
