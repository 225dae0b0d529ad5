"""No network write of a sandbox is hidden or repeated, however its command, its run or its conversation ends."""

import json
import unittest
from pathlib import Path

from agent_support import agent_tool
from fault_support import apply_flows
from sandbox_support import rounds, shell
from scripted import Call
from sdk_support import start_worker
from support import PATIENCE, wait_until
from workspace_support import BROKEN, WorkspaceCase, of_run
from write_support import WORKER, Command, Target, in_words, writes_of

AGENTS = Path(__file__).with_name("write_agents.py").read_text()


class WriteCase(WorkspaceCase):
    def setUp(self):
        super().setUp()
        self.target = self.enterContext(Target())
        self.name = self.writer = self.coder(self.target.tool())

    def begin(self, *calls, **fields):
        return self.start(self.name, rounds(*calls), **fields)

    def half_done(self, begin=None, **fields):
        """Starts a command whose first write is answered, and whose second one is not.

        Returns the run, the command, and its writes as they must appear once it is interrupted.
        """
        command = Command(self.target, "POST", "POST", "POST")
        hold = command.hold(1)
        run = (begin or self.begin)(command.call, **fields)
        hold.wait()
        self.assertEqual(writes_of(self.node, run), [command.entry(0), command.entry(1, "pending")])
        return run, command, [command.entry(0), command.entry(1, "unknown")]

    def timed_out(self, begin, status):
        """`begin` gets a call and a time limit. The limit grows if a slow machine has not reached the second write."""
        for seconds in 2, 10, PATIENCE // 2:
            command = Command(self.target, "POST", "POST")
            hold = command.hold(1)
            self.wait_run(run := begin(command.call, seconds), status)
            if hold.reached.is_set():
                break
        return run, [command.entry(0), command.entry(1, "unknown")]

    def stop(self, run):
        self.cancel(run)
        self.wait_run(run, "canceled")

    def assert_told(self, writes, *texts):
        """The model's last request has these writes."""
        messages = json.dumps(self.obedient.requests[-1].body["messages"])
        for text in [*map(in_words, writes), *texts]:
            self.assertIn(text, messages)

    def assert_listed(self, run, writes):
        self.assertEqual(writes_of(self.node, run), writes)
        shown = " ".join(self.succeed(self.node.command("runs", "show", run)).stdout.split())
        for write in writes:
            self.assertRegex(shown, rf"write \S+ {in_words(write)}")

    def assert_known(self, run, writes, *texts):
        """The run completes, and both its model and its readers know the writes."""
        self.wait_run(run)
        self.assert_told(writes, *texts)
        self.assert_listed(run, writes)

    def next_run(self):
        self.wait_run(self.begin(session="s"))

    def rewind(self):
        path = f"/v1/agents/{self.name}/sessions/s"
        first = next(message for message in self.get(path)["messages"] if message["role"] == "user")
        self.request("POST", f"{path}/rewind", {"before": first["id"]})


class Endings:
    """For a WriteCase, whichever tool loop makes the calls."""

    def test_a_run_lists_its_writes_reads_and_refusals(self):
        refused = f"{self.target.url}/admin"
        command = Command(self.target, "GET", "POST", "PUT", "GET", "DELETE", then=f"curl -s -d x {refused}")
        run = self.begin(command.call)
        self.assert_known(run, [command.entry(index) for index in (1, 2, 4)], command.last_line)
        # The write that got 503 was not tried again.
        self.assertEqual([request.path for request in self.target.requests], command.paths)
        (network,) = (step["network"] for step in self.get(f"/v1/runs/{run}")["steps"] if "network" in step)
        self.assertEqual((list(network["reads"].values()), len(network["refusals"])), ([2], 1))
        shown = self.node.command("runs", "show", run).stdout
        self.assertRegex(shown, rf"refused .*{refused}")
        self.assertRegex(shown, r"read +2 requests to 127\.0\.0\.1")

    def test_after_a_crash_only_a_command_that_has_not_written_executes_again(self):
        reader, writer = Command(self.target, "GET", "POST"), Command(self.target, "POST", "GET")
        holds = reader.hold(0), writer.hold(1)
        reading, written = self.begin(reader.call), self.begin(writer.call)
        run, command, writes = self.half_done()
        for hold in holds:
            hold.wait()
        self.restart()
        self.assertIn(reader.last_line, self.wait_run(reading)["output"])
        self.assert_listed(reading, [reader.entry(1)])
        for each, expected in (run, writes), (written, [writer.entry(0)]):
            for text in *map(in_words, expected), "was not executed again", "files went back":
                self.assertIn(text, self.wait_run(each)["output"])
            self.assert_listed(each, expected)
        self.assertEqual((reader.arrived, writer.arrived, command.arrived), ([0, 0, 1], [0, 1], [0, 1]))

    def test_the_next_run_knows_the_writes_of_a_canceled_command_also_after_a_rewind(self):
        run, command, writes = self.half_done(session="s")
        self.stop(run)
        self.assert_listed(run, writes)
        self.next_run()
        self.assert_told(writes)
        self.rewind()
        self.next_run()
        self.assert_told(writes)
        self.assertEqual(command.arrived, [0, 1])

    def test_a_message_that_interrupts_a_command_comes_with_its_writes(self):
        _, _, writes = self.half_done(session="s")
        self.wait_run(self.begin(session="s", on_busy="interrupt"))
        self.assert_told(writes)

    def test_a_rewind_keeps_a_note_of_each_write_but_not_of_reads(self):
        reader, writer = Command(self.target, "GET"), Command(self.target, *["POST"] * 6, then="seq 3000")
        self.wait_run(self.begin(reader.call, writer.call, session="s"))
        self.rewind()
        self.next_run()
        self.assert_told(map(writer.entry, range(6)))
        self.assertNotIn(reader.name, json.dumps(self.obedient.requests[-1].body))

    def test_a_command_that_times_out_reports_its_writes(self):
        def begin(call, seconds):
            return self.begin([call[0], {**call[1], "timeout": seconds}])

        self.assert_known(*self.timed_out(begin, "completed"))

    def test_a_write_that_outlasts_its_command_is_reported(self):
        command = Command(self.target, "POST", "GET")
        write, read = command.hold(0), command.hold(1)
        run = self.begin(shell(f"curl -s -d x {command.urls[0]} >/dev/null 2>&1 & curl -s {command.urls[1]}"))
        write.wait()
        read.released.set()
        self.assert_known(run, [command.entry(0, "unknown")])

    def test_a_command_beyond_its_memory_reports_its_writes_and_no_retry_repeats_it(self):
        command = Command(self.target, "POST", then="python3 -c \"import time; a = b'x' * 2**27; time.sleep(60)\"")
        cue = self.cue(BROKEN)
        self.wait_run(run := self.begin(command.call, cue), "failed")
        self.assert_told([command.entry(0)], "stopped the program")
        cue.parts = ["Done."]
        self.assert_known(self.retry(run), [command.entry(0)])
        self.assertEqual(command.arrived, [0])

    def test_no_retry_repeats_a_canceled_command_that_has_written(self):
        cue = self.cue(BROKEN)
        run, command, writes = self.half_done(lambda call: self.begin(call, cue))
        self.stop(run)
        self.wait_run(retry := self.retry(run), "failed")
        self.assert_told(writes)
        cue.parts = ["Done."]
        self.assert_known(self.retry(retry, accept_changes=True), writes)
        self.assertEqual(command.arrived, [0, 1])

    def test_a_model_that_knows_of_a_write_may_repeat_its_command_in_a_retry(self):
        run, command, writes = self.half_done(lambda call: self.begin(call, call))
        self.stop(run)
        self.assert_known(self.retry(run), [*writes, *map(command.entry, range(3))])

    def test_a_retry_repeats_a_canceled_command_that_has_only_read(self):
        command = Command(self.target, "GET", "POST")
        hold, run = command.hold(0), self.begin(command.call)
        hold.wait()
        self.stop(run)
        self.assert_known(self.retry(run), [command.entry(1)], command.last_line)
        self.assertEqual(command.arrived, [0, 0, 1])

    def test_a_fork_repeats_only_what_it_asks_for_and_names_the_writes_that_stay(self):
        first, second = Command(self.target, "POST"), Command(self.target, "POST")
        run = self.begin(first.call, second.call)
        _, key = (step["key"] for step in self.wait_run(run)["steps"] if "writes" in step)
        preview = self.succeed(self.node.command("runs", "retry", run, "--from", key, "--dry-run"))
        self.assertIn(f"network writes of {key}, which stay in effect", preview.stdout + preview.stderr)
        forked = self.succeed(self.node.command("runs", "retry", run, "--from", key))
        self.assertIn(f"stays in effect: {in_words(second.entry(0))}", forked.stderr)
        self.assert_known(fork := forked.stdout.split()[0], [first.entry(0), second.entry(0)])
        self.assertIn("network writes that stay in effect", json.dumps(self.wait_run(fork)["warnings"]))
        self.assert_told([], f"an earlier run has sent writes that were not undone: {in_words(second.entry(0))}")
        self.assertEqual((first.arrived, second.arrived), ([0], [0, 0]))


class Agent(Endings, WriteCase):
    def test_the_files_of_an_interrupted_command_go_back(self):
        earlier = Command(self.target, "POST")
        command = Command(self.target, "POST")
        hold, run = command.hold(0), self.begin(earlier.call, command.call, shell("ls >listed"))
        hold.wait()
        self.stop(run)
        self.wait_run(retry := self.retry(run))
        self.assertEqual(sorted(self.files(of_run(retry))), [earlier.name, "listed"])

    def test_a_write_leaves_the_output_of_a_program_unchanged(self):
        command = Command(self.target, "POST")
        program = ["sh", "-c", f"curl -sS -d x {command.urls[0]}; echo [7]"]
        tool = {"name": "send", "type": "exec", "command": program, "sandbox": self.target.tool()["config"]}
        self.name = self.coder({**tool, "timeout": PATIENCE})
        (result,) = json.loads(self.wait_run(run := self.begin(["send", {}], session="s"))["output"])
        self.assertEqual(json.loads(result), [7])
        self.assert_listed(run, [command.entry(0)])
        self.rewind()
        self.next_run()
        self.assert_told([command.entry(0)])

    def test_a_run_that_times_out_keeps_its_writes(self):
        def begin(call, seconds):
            self.coder(self.target.tool(), name=self.name, orchestration={"timeout_seconds": seconds})
            return self.begin(call, session="s")

        run, writes = self.timed_out(begin, "failed")
        self.assert_listed(run, writes)
        self.coder(self.target.tool(), name=self.name)
        self.next_run()
        self.assert_told(writes)


class Worker(Endings, WriteCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, WORKER)

    def setUp(self):
        super().setUp()
        self.name = "borrow"
        self.addCleanup(self.node.request, "DELETE", "/v1/agents/borrow/sessions/s?runs=false")

    def begin(self, *calls, **fields):
        return super().begin(*calls, context={"lender": self.writer}, **fields)


class Children(WriteCase):
    def setUp(self):
        super().setUp()
        self.name = self.coder(agent_tool(self.writer))

    def delegate(self, *calls, **fields):
        return self.begin(["delegate", {"query": rounds(*calls)}], **fields)

    def test_a_parent_learns_the_writes_of_a_child_that_has_failed(self):
        command = Command(self.target, "POST", "PUT")
        self.assert_known(self.delegate(command.call, self.cue(BROKEN)), [command.entry(0), command.entry(1)])

    def test_the_next_run_knows_the_writes_of_a_canceled_child(self):
        run, _, writes = self.half_done(self.delegate, session="s")
        self.stop(run)
        self.next_run()
        self.assert_told(writes)

    def test_a_retry_of_the_parent_does_not_repeat_the_command_of_its_child(self):
        run, command, writes = self.half_done(self.delegate)
        self.stop(run)
        self.assert_known(self.retry(run), writes)
        self.assertEqual(command.arrived, [0, 1])

    def test_a_fork_and_a_rewind_name_the_call_of_a_child_that_has_written(self):
        command = Command(self.target, "POST")
        self.wait_run(run := self.delegate(command.call, self.cue("I have sent it."), session="s"))
        self.assertEqual(self.get(f"/v1/runs/{run}/retry?from=model%230")["staying_writes"], ["model#0/0/model#0/0"])
        self.rewind()
        self.next_run()
        self.assert_told([], "delegate", "I have sent it.")

    def test_each_fresh_try_of_a_flow_lists_its_writes(self):
        command = Command(self.target, "POST")
        retry = {"retry": {"flow": self.writer}, "max_attempts": 2, "initial_delay_seconds": 0, "fresh": True}
        apply_flows(self.nodes, again=retry)
        run = self.ask("again", rounds(command.call, self.cue(BROKEN)), "failed")
        self.assert_listed(run["id"], [command.entry(0)] * 2)
        self.assertEqual(command.arrived, [0, 0])


class AskedAgain(WriteCase):
    def attach(self, source):
        (file := self.directory() / "agents.py").write_text(source)
        process = start_worker(self.mesh, self.nodes, file).process
        self.addCleanup(process.kill)
        return process

    def check_retry_after(self, old, new):
        """The model learns the earlier writes, and cannot repeat their command at another place."""
        worker, command = self.attach(AGENTS), Command(self.target, "POST")
        first, second = self.cue(Call(*command.call)), self.cue("Done.")
        run = self.ask("changing", rounds(first, second), "input_required", context={"lender": self.writer})["id"]
        worker.kill()
        self.attach(AGENTS.replace("str, 1", "str, 2").replace(old, new))
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        wait_until("the run stalls", lambda: self.get(f"/v1/runs/{run}").get("stalled"))

        first.parts, second.parts = [Call(*shell("ls"))], [Call(*command.call)]
        self.addCleanup(self.stop, retry := self.retry(run))
        wait_until("the retry has chatted", lambda: self.get(f"/v1/runs/{retry}")["status"] == "input_required")
        self.assertEqual(command.arrived, [0])
        listed, repeated = self.obedient.requests[-1].contents("tool")
        self.assertIn(in_words(command.entry(0)), listed)
        self.assertIn(in_words(command.entry(0)), repeated)

    def test_a_retry_whose_chat_has_moved(self):
        self.check_retry_after('"work"', '"labor"')

    def test_a_retry_whose_chat_has_another_prompt(self):
        self.check_retry_after("Begin.", "Start.")

    def test_the_next_try_of_a_step_does_not_write_again(self):
        self.attach(AGENTS)
        for durable in True, False:
            command = Command(self.target, "POST")
            run = self.ask(
                "insisting", rounds(command.call), "failed", context={"lender": self.writer, "durable": durable}
            )
            self.assertEqual(command.arrived, [0])
            self.assert_listed(run["id"], [command.entry(0)])


if __name__ == "__main__":
    unittest.main()
