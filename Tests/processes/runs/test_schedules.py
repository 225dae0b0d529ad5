"""Schedules that start runs: commands, routes and definitions; overlap, catch-up and time zones."""

import asyncio
import datetime
import itertools
import json
import os
import shutil
import signal
import socket
import struct
import time
import unittest
import zoneinfo

from schedule_support import ECHO, WAIT, document, due
from support import Mesh, NodeCase, actor_yaml

# isort: split
from meshnode import AgentMesh, MeshError, SyncClient

YEARLY = "0 0 1 1 *"


def zone_file(change, offset):
    """A TZif file of a zone that is UTC until the second `change`, and then `offset` seconds ahead."""
    header = b"TZif2" + bytes(15) + struct.pack(">6l", 0, 0, 0, 1, 2, 4)
    types = b"\1" + struct.pack(">lBBlBB", 0, 0, 0, offset, 0, 0) + b"ABC\0"
    return header + struct.pack(">l", 0) + types + header + struct.pack(">q", change) + types + b"\n\n"


class Schedules(NodeCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.zones = cls.mesh.folder / "zones"
        cls.zones.mkdir()
        for area in ("Africa", "America", "Asia", "Australia", "Etc", "Europe"):
            (cls.zones / area).symlink_to(f"/usr/share/zoneinfo/{area}")
        cls.node = cls.mesh.create("alpha", "--http", "127.0.0.1:0", environment={"TZDIR": str(cls.zones)})

    def request(self, method, path, body=None, status=200):
        response = self.node.request(method, path, None if body is None else json.dumps(body))
        self.assertEqual(response.status, status, response.body)
        return response.json if response.body else None

    def define(self, *documents):
        return self.node.command("apply", "-f", self.save("definitions.yaml", "\n---\n".join(documents)))

    def flow(self, name, flow=ECHO, **spec):
        self.succeed(self.define(document("Flow", name, flow=flow, **spec)))

    def put(self, name, status=200, **plan):
        self.addCleanup(self.node.request, "DELETE", f"/v1/schedules/{name}")
        return self.request("PUT", f"/v1/schedules/{name}", plan, status)

    def view(self, name):
        return self.request("GET", f"/v1/schedules/{name}")

    def wait_view(self, name, condition):
        return self.node.wait_until(f"{name} gets there", lambda: condition(view := self.view(name)) and view)

    def runs(self, name):
        return sorted(self.request("GET", f"/v1/runs?label=schedule={name}")["runs"], key=due)

    def wait_runs(self, name, count=1):
        return self.node.wait_until(f"{name} has {count} runs", lambda: len(runs := self.runs(name)) >= count and runs)

    def test_a_command_starts_a_run_with_its_fields(self):
        self.flow("report")
        data = {"input": {"n": "7"}, "labels": {"team": "a"}, "priority": 3, "user": "ann", "session": "s"}
        arguments = ["--to", "report", "--after", "1ms", "--data", json.dumps(data)]
        self.assertEqual(self.succeed(self.node.command("schedule", "set", "once", *arguments)).stderr, "")
        (run,) = self.wait_runs("once")
        path = f"/v1/runs/{run['id']}"
        run = self.node.wait_until(
            "it ends", lambda: (run := self.request("GET", path))["status"] == "completed" and run
        )
        self.assertEqual((run["output"], run["priority"], run["user"], run["session"]), ({"n": "7"}, 3, "ann", "s"))
        self.assertEqual(run["labels"]["team"], "a")
        self.node.wait_until("it is gone", lambda: self.node.request("GET", "/v1/schedules/once").status == 404)

    def test_an_actor_of_the_same_name_wins(self):
        self.succeed(self.define(document("Flow", "both", flow=ECHO), actor_yaml("both", path="/both")))
        self.cli("schedule", "set", "both", "--to", "both", "--cron", YEARLY, "--timezone", "Asia/Kolkata")
        self.assertEqual(self.view("both")["schedule"]["to"], "both")
        self.assertRegex(self.cli("schedule", "list"), r"both .*-01-01T00:00:00\+05:30")
        self.assertIn("both", [view["name"] for view in self.request("GET", "/v1/schedules")["schedules"]])
        self.request("DELETE", "/v1/schedules/both", status=204)
        self.request("DELETE", "/v1/schedules/both", status=404)

    def test_set_passes_over_a_node_that_is_down(self):
        self.flow("spare")
        self.addCleanup(self.node.request, "DELETE", "/v1/schedules/spare")
        with socket.socket() as down:
            down.bind(("127.0.0.1", 0))
            nodes = f"127.0.0.1:{down.getsockname()[1]},{self.node.addresses['http']}"
            for target, field in [("spare", "agent"), ("someone", "to")]:
                arguments = ["--to", target, "--cron", YEARLY, "--node", nodes]
                token = ["--token-file", self.node.data / "admin.token"]
                self.succeed(self.node.command("schedule", "set", "spare", *arguments, *token))
                self.assertEqual(self.view("spare")["schedule"][field], target)

    def test_bad_input_changes_nothing(self):
        self.flow("strict", input_schema={"type": "integer"})
        plan = {"agent": "strict", "input": 1, "cron": YEARLY}
        before = self.put("kept", **plan)
        for change, status, text in [
            ({"timezone": "Mars/Olympus"}, 400, "unknown time zone 'Mars/Olympus'"),
            ({"timezone": "Europe"}, 400, "unknown time zone"),
            ({"timezone": "Europe/../Europe/Berlin"}, 400, "unknown time zone"),
            ({"input": "one"}, 400, "breaks the contract of strict"),
            ({"agent": "strikt"}, 404, "did you mean 'strict'"),
            ({"overlap": "never"}, 400, "skip, queue, allow or replace"),
            ({"catch_up_ms": 0}, 400, "catch_up_ms"),
            ({"labels": {"schedule": "x"}}, 400, "sets itself"),
            ({"to": "/a"}, 400, "does not go with 'agent'"),
            ({"timzone": "UTC"}, 400, "unknown member 'timzone'"),
        ]:
            with self.subTest(change):
                error = self.put("kept", status, **{**plan, **change})["error"]
                self.assertIn(text, error["message"] + error["hint"])
                self.assertEqual(error["accepted"], "no")
        for arguments, status, text in [
            (["--to", "strict", "--data", '{"input": 1}', "--timezone", "europe/berlin"], 1, "unknown time zone"),
            (["--to", "strict", "--data", '{"n": 1}'], 2, '{"input"'),
            (["--to", "strict", "--ttl", "1s"], 2, "--ttl is for messages"),
            (["--to", "/a", "--overlap", "skip"], 2, "--overlap is for agents"),
        ]:
            self.refuse(self.node.command("schedule", "set", "kept", "--every", "1s", *arguments), status, text)
        self.assertEqual(self.view("kept"), before)

    def test_a_failed_start_shows_until_one_succeeds(self):
        self.flow("fickle")
        self.put("fickle", agent="fickle", input=1, every_ms=1000)
        self.request("DELETE", "/v1/definitions/fickle?kind=Flow", status=204)
        self.wait_view("fickle", lambda view: view["given_up"])
        self.assertIn("fickle: the last start failed: there is no agent 'fickle'", self.cli("schedule", "list"))
        self.flow("fickle")
        self.wait_view("fickle", lambda view: view["sent"] and "error" not in view)

    def test_pause_resume_and_run_now(self):
        self.flow("pausing")
        plans = {
            "p-agent": {"agent": "pausing", "every_ms": 1000},
            "p-actor": {"to": "/meshnode/echo/a", "every_ms": 1000},
            "p-once": {"agent": "pausing", "after_ms": 1},
        }
        for name, plan in plans.items():
            self.put(name, agent="pausing", cron=YEARLY)
            self.assertIn("paused", self.cli("schedule", "pause", name))
            self.put(name, **plan)
        self.put("p-clock", agent="pausing", after_ms=1200)
        self.wait_runs("p-clock")
        for name in plans:
            self.assertEqual([self.view(name)[key] for key in ("paused", "next_ms", "sent")], [True, None, 0])
        self.assertEqual(self.request("POST", "/v1/schedules/p-actor/run")["sent"], 1)
        started = self.request("POST", "/v1/schedules/p-agent/run")
        self.assertEqual(([run["id"] for run in self.runs("p-agent")], started["paused"]), ([started["run"]], True))
        for name in plans:
            self.assertNotIn("paused", self.cli("schedule", "resume", name))
        self.wait_runs("p-once")
        self.wait_runs("p-agent", 2)
        self.wait_view("p-actor", lambda view: view["sent"] > 1)
        self.request("POST", "/v1/schedules/missing/pause", status=404)

    def test_setting_it_again_keeps_its_rhythm_and_run_now_respects_overlap(self):
        self.flow("steady", WAIT)
        self.addCleanup(self.node.request, "DELETE", "/v1/schedules/steady")
        with SyncClient(data=self.node.data) as client:
            first = client.set_schedule("steady", "steady", "go", every=3600)
            run = client.run_schedule("steady").run
            self.refuse(self.node.command("schedule", "run", "steady"), 1, f"{run} is still open")
            client.pause_schedule("steady")
            self.assertTrue(self.put("steady", every_ms=3_600_000, input="go", agent="steady")["paused"])
            self.assertEqual(
                (client.resume_schedule("steady").next_ms, self.view("steady")["sent"]), (first.next_ms, 1)
            )
            self.assertGreater(client.set_schedule("steady", "steady", "other", every=3600).next_ms, first.next_ms)

    def test_a_declared_schedule_follows_its_agent(self):
        async def attach(runs=False, **fields):
            mesh = AgentMesh(data=self.node.data)

            @mesh.agent(**fields)
            async def nightly() -> None: ...

            async with mesh:
                if runs:
                    await mesh.get_run((await mesh.run_schedule("nightly")).run).result()

        asyncio.run(attach(runs=True, schedule=YEARLY, timezone="Asia/Kolkata"))
        self.assertRegex(self.view("nightly")["next_local"], r"-01-01T00:00:00\+05:30")
        paused = self.request("POST", "/v1/schedules/nightly/pause")
        asyncio.run(attach(schedule=YEARLY, timezone="Asia/Kolkata", description="Changed."))
        for fields, text in [({"schedule": "often"}, "invalid"), ({"schedule": YEARLY, "timezone": "Mars"}, "Mars")]:
            with self.assertRaisesRegex(MeshError, text):
                asyncio.run(attach(**fields))
        self.refuse(self.node.command("delete", "schedule", "nightly"), 1, "declared in its agent's code")
        self.assertEqual(self.view("nightly"), paused)
        asyncio.run(attach(schedule="0 0 2 1 *"))
        view = self.view("nightly")
        self.assertEqual((view["schedule"], view["paused"]), ({"agent": "nightly", "cron": "0 0 2 1 *"}, True))
        asyncio.run(attach(background=False))
        self.request("GET", "/v1/schedules/nightly", status=404)
        asyncio.run(attach(schedule=YEARLY))
        self.assertNotIn("paused", self.view("nightly"))
        self.cli("delete", "function", "nightly")
        self.request("GET", "/v1/schedules/nightly", status=404)

    def test_overlap_policies(self):
        self.flow("waits", WAIT)
        self.put("skip", agent="waits", input=1, every_ms=1000)
        for policy in ("queue", "allow", "replace"):
            self.put(policy, agent="waits", input=1, every_ms=1000, overlap=policy)
        self.assertEqual(self.wait_view("skip", lambda view: view["skipped"])["sent"], 1)
        self.assertEqual(self.wait_view("queue", lambda view: view["waiting"] and view["sent"])["sent"], 1)
        self.wait_runs("allow", 2)
        # After a stall both runs start at once.
        self.node.wait_until("the first run asks", lambda: self.runs("allow")[0]["status"] == "input_required")
        self.wait_runs("replace", 2)
        self.assertEqual(self.runs("replace")[0]["status"], "canceled")

        for policy in ("skip", "queue"):
            (run,) = self.runs(policy)
            self.request("POST", f"/v1/runs/{run['id']}/cancel")
        first, second = self.wait_runs("queue", 2)
        self.assertEqual(due(second) - due(first), 1000)
        first, second = self.wait_runs("skip", 2)
        self.assertGreater(due(second) - due(first), 1000)

    def test_a_retried_run_is_still_the_previous_run(self):
        self.flow("again", WAIT)
        self.put("again", agent="again", input=1, every_ms=1000)
        run = self.wait_view("again", lambda view: view["sent"])["last_run"]
        self.put("again", agent="again", input=1, cron=YEARLY)
        self.request("POST", f"/v1/runs/{run}/cancel")
        retry = self.request("POST", f"/v1/runs/{run}/retry", {}, 202)["id"]
        self.put("again", agent="again", input=1, after_ms=0)
        view = self.wait_view("again", lambda view: view["skipped"])
        self.assertEqual((view["last_run"], view["sent"], view["next_ms"]), (retry, 0, None))

    def test_catching_up_after_an_outage(self):
        self.flow("late")
        counter = {"body": {"add": 1}, "every_ms": 1000}
        first = self.put("all", agent="late", input=1, every_ms=1000, overlap="queue")["next_ms"]
        self.put("window", agent="late", input=1, every_ms=1000, overlap="allow", catch_up_ms=1000)
        self.put("each", to="/meshnode/counter/each", catch_up_ms=60_000, **counter)
        self.put("one", to="/meshnode/counter/one", timezone="UTC", **counter)
        os.kill(self.node.process.pid, signal.SIGSTOP)
        try:
            time.sleep(3.2)
        finally:
            os.kill(self.node.process.pid, signal.SIGCONT)
        self.assertEqual([due(run) - first for run in self.wait_runs("all", 3)[:3]], [0, 1000, 2000])
        self.wait_view("window", lambda view: view["missed"] >= 2)
        self.wait_view("one", lambda view: view["missed"] >= 2 and view["sent"])
        self.node.wait_until("all arrive", lambda: self.call("/meshnode/counter/each", {"read": True})["value"] >= 3)
        self.assertEqual(self.view("each")["missed"], 0)

    def test_next_times_agree_with_zoneinfo(self):
        # Rules of both hemispheres, half an hour of daylight saving, a negative one, and changes at odd hours.
        names = "Europe/Berlin Europe/Dublin America/Nuuk America/Santiago Australia/Lord_Howe Africa/Cairo Asia/Tokyo"
        # A file lists changes until 2037 at most. After that, only its rule gives the offset.
        times = [datetime.datetime(2041, 1, 1, 12) + datetime.timedelta(days=days) for days in (0, 88, 89, 180, 299)]
        for name, moment in itertools.product(names.split(), times):
            local = moment.replace(tzinfo=zoneinfo.ZoneInfo(name))
            view = self.put("far", to="/a", at_ms=int(local.timestamp()) * 1000, timezone=name)
            self.assertEqual(view["next_local"], local.isoformat(), name)

    def test_the_next_changes_of_a_real_zone(self):
        zone, hour = zoneinfo.ZoneInfo("America/New_York"), 3600
        now = int(time.time()) // hour * hour
        hours = [datetime.datetime.fromtimestamp(now + n * hour, zone) for n in range(2, 360 * 24)]
        changes = [(a, b) for a, b in itertools.pairwise(hours) if a.utcoffset() != b.utcoffset()]
        self.assertTrue(changes)
        for before, after in changes:
            is_gap = after.utcoffset() > before.utcoffset()
            cron = f"30 {2 if is_gap else 1} {after.day} {after.month} *"
            expected = after if is_gap else before.replace(minute=30)
            view = self.put("change", to="/a", cron=cron, timezone=zone.key)
            self.assertEqual((view["next_local"], view["next_ms"]), (expected.isoformat(), expected.timestamp() * 1000))

    def test_a_time_that_is_left_out_or_repeated_starts_one_run(self):
        self.flow("clock")
        (self.zones / "Test").mkdir()
        # A schedule that is set after its time waits for the next day, so a slow node gets more notice.
        for notice in (3, 10, 60):
            change = int(time.time()) + notice
            cases = {
                f"Forward{notice}": (3600, change + 1800, change),
                f"Back{notice}": (-3600, change - 1, change - 1),
            }
            for name, (offset, local, _) in cases.items():
                (self.zones / "Test" / name).write_bytes(zone_file(change, offset))
                cron = time.strftime("%S %M %H * * *", time.gmtime(local))
                self.put(name, agent="clock", input=1, cron=cron, timezone=f"Test/{name}")
            if time.time() < change - 1:
                break
        # The schedules keep a copy.
        shutil.rmtree(self.zones / "Test")
        for name, (offset, local, expected) in cases.items():
            self.assertEqual([due(run) for run in self.wait_runs(name)], [expected * 1000])
            self.assertEqual(self.view(name)["next_ms"], (local + 86_400 - offset) * 1000)

    def test_a_definition(self):
        def schedule(**changes):
            return document("Schedule", "defined", **{"agent": "typed", "input": 1, "every": "1s", **changes})

        flow = document("Flow", "typed", flow=ECHO, input_schema={"type": "integer"})
        self.refuse(self.define(flow, schedule(input="one")), 1, "schedule defined", "breaks the contract")
        self.refuse(self.define(flow, schedule(timezone="Europe/Bonn")), 1, "line 3", "unknown time zone")
        self.refuse(self.define(flow, schedule(cron=YEARLY)), 1, "either cron or every")
        self.refuse(self.define(flow, schedule(labels={"a b": "c"})), 1, "not a valid name for a label")
        self.request("GET", "/v1/agents/typed", status=404)
        result = self.succeed(self.define(schedule(every="1h")))
        self.assertIn("the agent 'typed' does not exist", result.stdout + result.stderr)

        self.succeed(self.define(flow, schedule(timezone="Europe/Berlin", catch_up="1m", overlap="queue")))
        self.assertEqual(self.view("defined")["schedule"]["catch_up_ms"], 60_000)
        self.wait_view("defined", lambda view: view["sent"])
        self.succeed(self.define("# A comment.\n" + schedule(timezone="Europe/Berlin", catch_up=60, overlap="queue")))
        self.assertTrue(self.view("defined")["sent"])
        self.assertIn("defined", self.cli("get", "schedules"))
        self.refuse(self.node.command("schedule", "cancel", "defined"), 1, "meshnode delete schedule defined")
        self.put("defined", 409, to="/a", cron=YEARLY)

        self.cli("delete", "schedule", "defined")
        self.request("GET", "/v1/schedules/defined", status=404)
        self.succeed(self.define(document("Schedule", "defined", to="/a", body=[1], ttl="2s", cron=YEARLY)))
        self.assertEqual(
            self.view("defined")["schedule"], {"to": "/a", "body": [1], "expires_ms": 2000, "cron": YEARLY}
        )
        self.cli("delete", "schedule", "defined")


if __name__ == "__main__":
    unittest.main()
