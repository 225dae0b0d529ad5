"""Operating runs through HTTP and the command line: retries, labels, bulk changes, signals, priorities and stalls."""

import json
import pathlib
import sys

from access_support import AccessCase
from agent_support import NUMBERS
from sdk_support import sockets, spawn_python
from support import PATIENCE, ROOT, wait_until

# isort: split
from scripted import Status

AGENTS = ROOT / "Tests/processes/support/operating_agents.py"
ESCAPES = "\x1b]0;title\x07<b>"


class Operating(AccessCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker("mesh")
        cls.worker("narrow")

    @classmethod
    def worker(cls, name, **environment):
        command = "-m", "meshnode", "worker", f"{AGENTS}:{name}"
        worker = spawn_python(cls.mesh, *command, MESHNODE_NODE=sockets(cls.nodes), **environment)
        wait_until(f"the worker {name} is attached", lambda: "serving" in worker.text())
        return worker

    def setUp(self):
        self.tag = f"tag{next(NUMBERS)}"
        self.addCleanup(self.open)

    def open(self):
        (self.mesh.folder / f"{self.tag}.open").touch()

    def effects(self):
        file = self.mesh.folder / "effects"
        lines = [line.split() for line in file.read_text().splitlines()] if file.exists() else []
        return [line[1] for line in lines if line[0] == self.tag]

    def cli(self, *arguments):
        return self.succeed(self.node.command(*arguments))

    def listed(self, *arguments):
        return [run["id"] for run in json.loads(self.cli("runs", *arguments, "-o", "json").stdout)["runs"]]

    def retry(self, run, status=202, **body):
        return self.request("POST", f"/v1/runs/{run}/retry", body, status=status)

    def view(self, run):
        return self.get(f"/v1/runs/{run}")

    def wait_metric(self, sample):
        wait_until(f"the metrics have {sample}", lambda: sample.encode() in self.node.request("GET", "/metrics").body)

    def block(self, agent, **fields):
        run = self.start(agent, f"{self.tag} blocker", **fields)
        wait_until("the first run executes", self.effects)
        return run

    def test_a_failed_run_is_retried_once_from_the_step_that_failed(self):
        failed = self.ask("pay", self.tag, status="failed", labels={"order": "7"}, user="ann")["id"]
        self.open()
        result = self.cli("runs", "retry", failed[:8])
        self.assertRegex(result.stderr, r"kept 1 step.*\n.*again.*: charge#0\]")
        run = self.wait_run(result.stdout.strip())
        self.assertEqual(self.effects(), ["reserve", "charge", "ship"])
        self.assertEqual((run["forked_from"], run["labels"], run["user"]), (failed, {"order": "7"}, "ann"))
        self.assertEqual([step.get("copied", False) for step in run["steps"]], [True, False, False])
        self.assertRegex(self.cli("runs", "show", run["id"]).stdout, rf"(?s)fork of +{failed}.*reserve#0 \(copied\)")
        self.assertEqual(self.view(failed)["retried_as"], run["id"])
        self.assertIn(run["id"], json.dumps(self.retry(failed, status=409)))
        self.retry(run["id"], status=409)

    def test_the_retry_of_a_parent_keeps_the_steps_of_its_failed_child(self):
        failed = self.ask("checkout", self.tag, status="failed")["id"]
        self.open()
        run = self.wait_run(self.retry(failed)["id"])
        self.assertEqual(self.effects(), ["greet", "reserve", "charge", "ship"])
        self.assertIn(run["steps"][-1]["child"][:12], self.cli("runs", "show", run["id"]).stdout)

    def test_a_completed_run_is_forked_from_a_known_step(self):
        self.open()
        run = self.ask("pay", self.tag)["id"]
        self.refuse(self.node.command("runs", "retry", run, "--from", "pack"), 1, "pack", "reserve#0", "ship#0")
        self.wait_run(self.cli("runs", "retry", run, "--from", "charge").stdout.strip())
        self.wait_run(self.retry(run, **{"from": "ship#0"})["id"])
        self.assertEqual(self.effects(), ["reserve", "charge", "ship", "charge", "ship", "ship"])
        self.assertEqual(self.view(run)["status"], "completed")

    def test_runs_are_found_by_label_user_version_time_and_words(self):
        label = f"batch={self.tag}"
        options = "--label", label, "--label", "note=a=b & c", "--user", self.tag, "--priority", "-5", "--json"
        first = json.loads(self.cli("run", "free", f"{self.tag} Walnut", *options).stdout)
        second = self.ask("pay", self.tag, status="failed", labels={"batch": self.tag})
        self.assertEqual((first["labels"]["note"], first["priority"]), ("a=b & c", -5))
        self.runs(f"label={label}", 2)
        both = [second["id"], first["id"]]
        for arguments, found in {
            ("--label", "note=a=b & c"): both[1:],
            ("--label", "note=a"): [],
            ("--user", self.tag): both[1:],
            ("--status", "failed"): both[:1],
            ("--search", "walnut"): both[1:],
            ("--search", "down bank"): both[:1],
            ("--version", "other"): [],
            ("--version", first["version"], "--agent", "free"): both[1:],
            ("--since", "1h"): both,
            ("--until", "1h"): [],
            ("--since", second["created"]): both[:1],
            ("--stalled",): [],
        }.items():
            with self.subTest(arguments):
                self.assertEqual(self.listed("--label", label, *arguments), found)

    def test_children_inherit_labels_priority_and_user(self):
        self.open()
        fields = {"labels": {"batch": self.tag}, "priority": 3, "user": "ann"}
        child = self.view(self.ask("checkout", self.tag, **fields)["steps"][-1]["child"])
        self.assertEqual({name: child[name] for name in fields}, fields)

    def test_labels_cannot_control_the_terminal(self):
        run = self.ask("free", f"{self.tag} x", labels={"batch": self.tag, "note": ESCAPES})["id"]
        self.runs(f"label=batch={self.tag}", 1)
        for arguments in ("show", run), ("list", "--label", f"batch={self.tag}"):
            self.assertRegex(self.cli("runs", *arguments).stdout, r"note=[^\x1b\x07]+title[^\x07]*<b>")

    def test_a_prefix_of_eight_characters_names_a_run(self):
        run = self.ask("free", f"{self.tag} done")["id"]
        self.assertEqual(self.view(run[:8])["id"], run)
        self.assertEqual(self.cli("runs", "watch", run[:8]).stdout, "done\n")
        self.get(f"/v1/runs/{run[:7]}", status=404)
        self.cli("runs", "delete", run[:8])
        self.get(f"/v1/runs/{run}", status=404)

    def test_no_matching_run_starts_during_a_bulk_cancel(self):
        labels, batch = {"batch": self.tag}, ("--label", f"batch={self.tag}")
        self.block("limited", labels=labels)
        for number in range(30):
            self.start("limited", f"{self.tag} {number}", labels=labels)
        other = self.start("limited", f"{self.tag} other")
        self.runs(f"label=batch={self.tag}", 31)
        self.assertEqual(self.cli("runs", "cancel", *batch, "--dry-run").stdout, "31 runs would be canceled\n")
        self.assertEqual(self.listed(*batch, "--status", "canceled"), [])
        self.assertEqual(self.cli("runs", "cancel", *batch).stdout, "31 runs canceled\n")
        self.wait_run(other)
        self.assertEqual(self.effects(), ["blocker", "other"])
        self.assertIn("No open run matches", self.cli("runs", "cancel", *batch).stderr)
        self.assertEqual(self.request("POST", "/v1/runs/delete", {"labels": labels})["count"], 31)
        self.runs(f"label=batch={self.tag}", 0)

    def test_a_bulk_retry_reports_progress_and_takes_each_run_once(self):
        for _ in range(3):
            self.ask("checkout", self.tag, status="failed", labels={"batch": self.tag})
        self.runs(f"label=batch={self.tag}&status=failed", 6)
        self.open()
        self.assertEqual(self.request("POST", f"/v1/runs/retry?label=batch={self.tag}&dry_run=true")["count"], 3)
        *progress, done = self.stream(f"/v1/runs/retry?label=batch={self.tag}", {})
        self.assertEqual((progress[-1].name, progress[-1].fields["done"]), ("progress", 3))
        self.assertEqual((done.name, done.fields["count"], done.fields["failed"]), ("done", 3, 0))
        self.runs(f"label=batch={self.tag}&status=completed", 6)
        self.assertEqual(self.cli("runs", "retry", "--label", f"batch={self.tag}").stdout, "0 runs retried\n")
        self.assertEqual(sorted(self.effects()), sorted(["greet", "reserve", "charge", "ship"] * 3))

    def test_a_bulk_command_names_the_runs_that_it_could_not_change(self):
        headers = {"Meshnode-Provider-Name": "openai", "Meshnode-Provider-Key": "sk-not-stored"}
        body = {"input": self.tag, "labels": {"batch": self.tag}}
        keyed = self.post_run("pay", body, headers=headers)["id"]
        self.post_run("pay", body)
        self.runs(f"label=batch={self.tag}&status=failed", 2)
        result = self.node.command("runs", "retry", "--label", f"batch={self.tag}")
        self.refuse(result, 1, keyed, "provider key", "1 run could not be retried")
        self.assertEqual(result.stdout, "1 run retried\n")

    def test_a_key_changes_only_its_own_runs(self):
        key, run = self.key(), self.block("free", labels={"batch": self.tag})
        self.runs(f"label=batch={self.tag}", 1)
        self.assertEqual(self.fetch(key, "POST", f"/v1/runs/cancel?label=batch={self.tag}").json["count"], 0)
        self.fetch(key, "GET", f"/v1/runs/{run[:8]}", status=404)
        self.fetch(key, "POST", f"/v1/runs/{run}/signals/note", {"input": 1}, status=404)
        self.fetch(key, "POST", f"/v1/runs/{run}/retry", {}, status=404)
        self.assertEqual(self.view(run)["status"], "running")

    def order_of(self, agent, starts):
        """The order in which `agent` executes runs that all had to wait. A start is a key, a name and a priority."""
        self.block(agent)
        headers = {"Prefer": "respond-async"}
        for key, name, priority in starts:
            self.run_as(key, agent, f"{self.tag} {name}", 202, headers, priority=priority)
        self.open()
        wait_until("all runs have executed", lambda: len(self.effects()) > len(starts))
        return self.effects()[1:]

    def test_waiting_runs_go_by_priority(self):
        key = self.key()
        for agent in "slotted", "limited":
            with self.subTest(agent):
                self.setUp()
                starts = [(key, "low", -1), (key, "usual1", 0), (key, "high", 9), (key, "usual2", 0), (key, "above", 1)]
                self.assertEqual(self.order_of(agent, starts), ["high", "above", "usual1", "usual2", "low"])

    def test_the_batch_of_one_key_does_not_starve_another_key(self):
        batch, other = self.key(), self.key()
        for agent in "slotted", "limited":
            with self.subTest(agent):
                self.setUp()
                order = self.order_of(agent, [*((batch, number, 0) for number in range(12)), (other, "single", 0)])
                self.assertIn("single", order[:3], order)
                order.remove("single")
                self.assertEqual(order, [str(number) for number in range(12)])

    def test_a_message_to_a_busy_session_is_refused_queued_or_interrupts(self):
        first = self.block("free", session=self.tag)
        options = "--session", self.tag, "--on-busy"
        self.refuse(self.node.command("run", "free", f"{self.tag} refused", *options, "reject"), 1, "session")
        queued = self.start("free", f"{self.tag} queued", session=self.tag, on_busy="queue")
        self.assertEqual([self.view(run)["status"] for run in (first, queued)], ["running", "pending"])
        self.assertEqual(self.cli("run", "free", f"{self.tag} urgent", *options, "interrupt").stdout, "urgent\n")
        self.wait_run(first, "canceled")
        self.assertNotIn("refused", self.effects())
        self.ask("free", f"{self.tag} idle", session=self.tag, on_busy="reject")

    def test_signals_arrive_in_order_and_once(self):
        run = self.start("listen", 4)
        for arguments in ['{"n": 1}', "--idempotency-key", "k"], ['{"n": 1}', "--idempotency-key", "k"], ["text"], []:
            self.cli("runs", "signal", run[:8], "note", *arguments)
        self.refuse(self.node.command("runs", "signal", run, "note", "{broken"), 2, "not JSON")
        self.request("POST", f"/v1/runs/{run}/signals/note", {"input": "x" * 70_000}, status=413)
        self.request("POST", f"/v1/runs/{run}/signals/note", {"input": 2}, status=202)
        self.assertEqual(self.wait_run(run)["output"], [{"n": 1}, "text", None, 2])
        self.request("POST", f"/v1/runs/{run}/signals/note", {"input": 3}, status=409)

    def test_waiting_signals_have_a_limit(self):
        run = self.start("listen", 1)
        self.addCleanup(self.cancel, run)
        for _ in range(8):
            self.request("POST", f"/v1/runs/{run}/signals/other", {"input": "x" * 60_000}, status=202)
        self.request("POST", f"/v1/runs/{run}/signals/other", {"input": "x" * 60_000}, status=429)

    def test_a_bad_start_names_its_field_and_creates_no_run(self):
        for fields, word in [
            ({"labels": {f"n{number}": "" for number in range(17)}}, "16"),
            ({"labels": {"a b": "c"}}, "label"),
            ({"labels": {"a": "x" * 257}}, "256"),
            ({"labels": {"a": 1}}, "label"),
            ({"labels": ["a=b"]}, "label"),
            ({"priority": 1001}, "priority"),
            ({"priority": "high"}, "priority"),
            ({"on_busy": "wait", "session": "s"}, "interrupt"),
            ({"on_busy": "reject"}, "session"),
        ]:
            with self.subTest(fields):
                error = self.post_run("free", {"input": "a b", "user": self.tag, **fields}, status=400)["error"]
                self.assertIn(word, error["message"] + error["hint"])
        self.assertEqual(self.get(f"/v1/runs?user={self.tag}")["runs"], [])

    def test_a_bad_filter_is_refused_and_changes_nothing(self):
        run = self.block("free")
        for action in "cancel", "retry", "delete":
            for query in "", "dry_run=true", "agent=", "label=batch", "agent=free&since=soon", "agnet=free":
                with self.subTest(action=action, query=query):
                    self.request("POST", f"/v1/runs/{action}?{query}", status=400)
        for arguments, word in {
            ("cancel",): "filter",
            ("cancel", ""): "is empty",
            ("show", ""): "is empty",
            ("signal", run, "add", "-8"): "-- -8",
            ("cancel", "--agent", "free", "--user", ""): "--user is empty",
            ("cancel", run, "--dry-run"): "--dry-run",
            ("retry", "--agent", "free", "--from", "x"): "--from needs",
            ("list", "--status", "stalled"): "--stalled",
            ("list", "--label", "batch"): "NAME=VALUE",
        }.items():
            with self.subTest(arguments):
                self.refuse(self.node.command("runs", *arguments), 2, word)
        self.assertEqual(self.view(run)["status"], "running")

    def test_the_command_follows_a_run_that_continues_as_a_new_one(self):
        self.assertEqual(self.cli("run", "count_down", "2").stdout, "liftoff\n")
        last, _, first = self.runs("agent=count_down", 3)
        self.assertEqual(self.cli("runs", "watch", first).stdout, "liftoff\n")
        self.assertIn(self.view(last)["continued_from"], self.cli("runs", "show", last).stdout)

    def test_a_cancel_reports_an_undo_that_failed(self):
        run = self.start("book", self.tag)
        wait_until("the run waits for its signal", lambda: len(self.view(run)["steps"]) == 2)
        self.node.command("runs", "cancel", run)
        self.wait_run(run, "canceled")
        self.refuse(self.node.command("runs", "cancel", run), 1, "not every step was undone", "the bank is down")

    def test_a_frozen_worker_is_reported(self):
        run = self.start("freeze", self.tag)
        wait_until(
            "the worker is frozen", lambda: any(each.get("frozen") for each in self.get("/v1/workers")["workers"])
        )
        self.assertIn("is frozen and gets no new runs", self.cli("status").stdout)
        self.assertRegex(self.cli("workers").stdout, r"alpha +frozen ")
        self.wait_metric("meshnode_workers_frozen 1")
        self.open()
        self.wait_run(run)

    def test_a_retry_sees_the_session_as_it_was_and_a_fork_adds_nothing_to_it(self):
        model = self.model(["1"], ["2"], [Status(400)], ["4"], ["fork"], ["3"])
        agent = self.agent(model)
        self.ask(agent, "one", session="s")
        second = self.ask(agent, "two", session="s")
        failed = self.ask(agent, "three", session="s", status="failed")
        self.ask(agent, "four", session="s")
        fork = self.retry(second["id"], **{"from": second["steps"][0]["key"]})
        self.assertEqual(self.wait_run(fork["id"])["output"], "fork")
        self.wait_run(self.retry(failed["id"])["id"])
        seen = [request.contents("user") for request in model.requests[4:]]
        self.assertEqual(seen, [["one", "two"], ["one", "two", "three"]])
        messages = [message["content"] for message in self.get(f"/v1/agents/{agent}/sessions/s")["messages"]]
        self.assertEqual(messages, ["one", "1", "two", "2", "four", "4", "three", "3"])

    def test_a_check_of_the_code_reads_the_project_s_variables(self):
        folder = pathlib.Path(self.mesh.workdir)
        (folder / ".env").write_text("SHOP=north\nMESHNODE_NODE=http://127.0.0.1:1\n")
        self.addCleanup((folder / ".env").unlink)
        source = "import os, meshnode\nmesh = meshnode.AgentMesh()\nprint('shop', os.environ['SHOP'])\n"
        (folder / "shop.py").write_text(source + "@mesh.agent\nasync def shop(text: str) -> str: return text\n")
        environment = {"MESHNODE_DATA": str(self.node.data), "MESHNODE_PYTHON": sys.executable}
        result = self.succeed(self.mesh.command("worker", "shop.py", "--check", environment=environment))
        self.assertRegex(result.stdout, "shop north\nchecked 0 open runs")

    def test_a_stalled_run_is_reported_and_retried(self):
        old = self.worker("drifting")
        waiting = self.mesh.spawn("run", "delegate", self.tag, "--label", f"batch={self.tag}", node=self.node)
        wait_until("the run has taken its steps", lambda: self.effects() == ["zero", "first"])
        (parent,), (child,) = self.listed("--agent", "delegate"), self.listed("--agent", "drift")
        alone = self.start("drift", self.tag)
        for run in child, alone:
            wait_until("the run waits for its signal", lambda run=run: len(self.view(run)["steps"]) == 3)
        old.process.terminate()
        old.process.wait(PATIENCE)
        new = self.worker("drifting", STEP="second")
        for run in child, alone:
            self.cli("runs", "signal", run, "go")
        self.runs("stalled=true", 2)

        self.assertRegex(self.cli("runs", "--stalled").stdout, rf"{child} .* stalled ")
        remedy = f"meshnode runs retry {child}"
        self.assertRegex(self.cli("runs", "show", child).stdout, rf"(?s)running \(stalled\).*first#0.*{remedy}")
        self.assertIn(remedy, self.cli("runs", "show", parent).stdout)
        wait_until("the waiting command reports the stall", lambda: remedy in waiting.text())
        for flags in (), ("-o", "json"):
            self.assertIn("2 stalled runs of drift", self.cli("status", *flags).stdout)
        self.assertRegex(self.cli("workers").stdout, rf"drift +{self.view(child)['version']} +1 +2 +2 +yes")
        self.assertEqual(self.effects().count("second"), 0)
        self.wait_metric('meshnode_runs_stalled{agent="drift"} 2')

        self.assertEqual(self.wait_run(self.retry(alone)["id"])["output"], "second")
        self.assertEqual(self.view(alone)["status"], "canceled")
        self.assertEqual(self.cli("runs", "retry", "--agent", "drift").stdout, "0 runs retried\n")
        self.assertIn("a renamed step executes again", self.cli("runs", "retry", child).stderr)
        self.assertEqual(waiting.process.wait(PATIENCE), 0, waiting.text())
        self.assertEqual(sorted(self.effects()), ["first", "first", "second", "second", "zero", "zero"])
        self.assertNotIn("stalled", self.cli("status").stdout)

        # A retry waits for the attempt that tries the code of a new worker.
        self.tag += "b"
        tried = self.start("drift", self.tag)
        wait_until("the run waits for its signal", lambda: len(self.view(tried)["steps"]) == 3)
        new.process.terminate()
        new.process.wait(PATIENCE)
        third = self.worker("drifting", STEP="third")
        self.cli("runs", "signal", tried, "go")
        self.runs("stalled=true", 1)
        third.process.terminate()
        third.process.wait(PATIENCE)
        self.worker("drifting", STEP="third", HOLD="1")
        wait_until("the new worker tries the run", lambda: "held" in self.effects())
        retry = self.mesh.spawn("runs", "retry", tried, node=self.node)
        self.assertEqual(self.view(tried)["status"], "running")
        self.open()
        self.assertEqual(retry.process.wait(PATIENCE), 0, retry.text())
        self.assertEqual(self.wait_run(self.view(tried)["retried_as"])["output"], "third")
