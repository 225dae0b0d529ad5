"""Backups through pipes, their metric, and a restore that is paused and then repeats work with the same keys."""

import gzip
import json
import math
import subprocess
import sys
import time
import unittest

from agent_support import AgentCase, webhook_tool
from restore_support import binary, gauge
from sdk_support import start_worker
from support import Mesh, NodeCase, wait_format, wait_until

# isort: split
from scripted import Call

AGENTS = """
import os
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def charge(ctx, who, **options):
    async def write():
        with open("charges", "a") as file:
            print(ctx.run_id if who == "scheduled" else who, ctx.idempotency_key, file=file)
    await ctx.step("charge", write, **options)

@mesh.agent
async def pay(who: str, ctx: Context) -> str:
    await charge(ctx, who, once=True)
    return who + "+"

@mesh.agent
async def order(who: str, ctx: Context) -> str:
    if who.startswith("flaky") and not os.path.exists("fixed"):
        raise ValueError("not yet")
    await charge(ctx, who)
    await ctx.traverse([f"{who}/{n}" for n in range(12 if who == "wide" else 1)], "pay")
    if not who.endswith(">>"):
        await ctx.continue_as_new(who + ">")
    return who
"""
# Notes each message, and answers once the file `open` exists.
ACTOR = """
import json, os, sys, time
for line in sys.stdin:
    open(sys.argv[1] + "/turns", "a").write("turn\\n")
    while not os.path.exists(sys.argv[1] + "/open"):
        time.sleep(0.05)
    print(json.dumps({"id": json.loads(line)["id"]}), flush=True)
"""


class Pipes(NodeCase):
    def setUp(self):
        self.mesh.wait_replicas()
        wait_format(self.node)

    def backup(self, *flags, **options):
        return binary(self.mesh, "backup", "--data", self.node.data, "-", *flags, **options)

    def age(self):
        return gauge(self.node, "meshnode_backup_age_seconds")

    def test_only_a_backup_that_has_arrived_resets_the_age(self):
        older = self.succeed(self.backup("--no-record")).stdout
        self.succeed(self.backup("--verify", input=older))
        with open("/dev/full", "wb") as full:
            self.refuse(self.backup(stdout=full), 1, "standard output")
        # All of this backup fits into the pipe, so no write fails.
        reader = subprocess.Popen(
            ["head", "-c", str(len(older) // 2)], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
        )
        with reader:
            self.refuse(self.backup(stdout=reader.stdin), 1, "standard output")
        self.refuse(self.backup("--verify", "--record", input=older[:-1]), 1, "truncated")
        self.refuse(self.backup("-o", "json"), 2, "carries the backup")
        self.assertEqual(self.node.request("POST", "/v1/backup/record?mesh=other&taken_at_ms=1").status, 400)
        self.assertEqual(self.age(), math.inf)

        self.succeed(self.backup("--verify", "--record", input=older))
        self.assertLess(self.age(), math.inf)
        time.sleep(0.1)
        began = time.time()
        self.succeed(self.backup())
        self.succeed(self.backup("--verify", "--record", input=older))
        self.node.stop()
        self.node.start()
        self.assertLessEqual(self.age(), time.time() - began + 0.05)
        self.assertEqual(self.node.request("GET", "/v1/definitions?kind=all").json["definitions"], [])

    def test_verify_finds_damage_anywhere(self):
        whole = self.succeed(self.backup("--no-record")).stdout
        file = self.save("whole", whole)
        self.assertIn("intact", self.succeed(self.mesh.command("backup", "--verify", file)).stdout)
        self.assertEqual(file.read_bytes(), whole)
        places = [*range(0, len(whole), len(whole) // 7), len(whole) - 1]
        flipped = [whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :] for at in places]
        for damaged in *flipped, *(whole[:at] for at in places), whole + b"\0":
            self.refuse(binary(self.mesh, "backup", "--verify", "-", input=damaged), 1, "standard input")
        for program, packed in ("gzip", gzip.compress(whole)), ("zstd", b"\x28\xb5\x2f\xfd"):
            file = self.save("packed", packed)
            for command in ("backup", "--verify", file), ("restore", file, "--data", self.mesh.folder / "unused"):
                self.refuse(self.mesh.command(*command), 1, f"'{program} -dc FILE | meshnode restore -")


class Restore(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha", "--push-host", "127.0.0.1")
        cls.nodes = [cls.node]

    def charges(self):
        file = self.mesh.folder / "charges"
        return dict(line.split() for line in file.read_text().splitlines()) if file.exists() else {}

    def batch(self, *rows):
        lines = "\n".join(map(json.dumps, [{}, *({"input": row} for row in rows)]))
        return self.node.request("POST", "/v1/agents/order/batch", lines, {"Content-Type": "application/jsonl"}).json[
            "id"
        ]

    def finish(self, runs):
        for run in runs:
            route = f"/v1/runs/{run}?follow=true"
            try:
                wait_until(f"{run} completes", lambda route=route: self.get(route)["status"] == "completed")
            except Exception as error:
                others = [each for each in self.get("/v1/runs?limit=500")["runs"] if each["status"] != "completed"]
                error.add_note("\n".join(map(json.dumps, [self.get(route), *others])))
                raise
        wait_until("the side branch pays", lambda: "flow+" in self.charges())

    def test_a_paused_restore_waits_and_then_repeats_every_step_with_its_key(self):
        folder, hook = self.mesh.folder, self.webhook(["paid"])
        (folder / "shop.py").write_text(AGENTS)
        worker = start_worker(self.mesh, [self.node], "shop.py")
        reused = set()
        for _ in range(2):
            run = self.post_run("pay", {"input": "reused"}, headers={"Idempotency-Key": "k"})["id"]
            reused.add((run, self.charges()["reused"]))
            self.assertIn(self.node.request("DELETE", f"/v1/runs/{run}").status, (200, 204))
        self.assertEqual([len(set(column)) for column in zip(*reused, strict=True)], [1, 2])
        self.ask("pay", "earlier")
        failed = [self.ask("order", "flaky", status="failed")["id"], self.batch("flaky-row")]
        self.wait_run(failed[1], "failed")

        # Without a worker, all of this is still to do when the backup is taken.
        worker.process.kill()
        wait_until("the worker is gone", lambda: self.get("/v1/agents/pay")["workers"] == 0)
        (folder / "fixed").touch()
        model = self.model(lambda request: ["done"] if request.contents("tool") else [Call("lookup", {"order": 1})])
        steps = [
            {"agent": "pay", "timeout": 3600},
            {"divert_to": {"agent": "pay"}},
            {"agent": self.agent(model, tools=[webhook_tool(hook)])},
        ]
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "chain"}, "spec": {"flow": steps}}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(flow)))
        runs = [self.start("order", "wide"), self.start("chain", "flow"), self.batch("row1", "row2")]
        runs += [self.node.request("POST", f"/v1/runs/{run}/retry", "{}").json["id"] for run in failed]
        pushed = self.start("pay", "pushed", webhook=self.webhook(["ok"]).url)
        unwanted = self.start("pay", "unwanted")
        self.apply(self.node, "slow", "/slow/{key}", [sys.executable, "-c", ACTOR, str(folder)], timeout="1h")
        self.succeed(self.node.command("send", "/slow/1", "--data", "1"))
        wait_until("the actor is in its turn", (folder / "turns").exists)
        self.succeed(self.node.command("apikey", "create", "leaked", "--role", "invoker"))
        plan = {"agent": "pay", "input": "scheduled", "every_ms": 1000, "overlap": "allow", "catch_up_ms": 3_600_000}
        self.request("PUT", "/v1/schedules/rent", plan)
        # Unlike that of an agent's schedule, this timer exists at every moment.
        self.request(
            "PUT", "/v1/schedules/tick", {"to": "/meshnode/counter/ticks", "body": {"add": 1}, "every_ms": 1000}
        )
        (folder / "charges").unlink()
        self.succeed(self.node.command("backup", folder / "backup"))

        held = {run["id"] for run in self.get("/v1/runs?agent=pay")["runs"]}
        worker = start_worker(self.mesh, [self.node], "shop.py")
        self.finish(runs)
        wait_until(
            "the schedule fires twice more", lambda: sum(len(who) == 32 for who in set(self.charges()) - held) > 1
        )
        worker.process.kill()
        worker.process.wait()
        self.node.kill()
        first = self.charges()
        self.assertLessEqual({"wide/11", "wide>>/0", "row2>", "flaky>>", "flaky-row>/0", "flow+"}, set(first))
        self.assertEqual(len(set(first.values())), len(first))
        for name in "charges", "turns":
            (folder / name).unlink()
        (folder / "open").touch()

        self.node = self.mesh.node("beta")
        backup = (folder / "backup").read_bytes()
        restored = binary(self.mesh, "restore", "-", "--data", self.node.data, "-o", "json", input=backup)
        caveats = {each["kind"]: each["names"] for each in json.loads(self.succeed(restored).stdout)["caveats"]}
        expected = {"push_credentials": [pushed], "once_steps": ["pay: charge"], "revoked_keys": ["leaked"]}
        self.assertEqual({kind: caveats[kind] for kind in expected}, expected)
        self.assertIn("due_timers", caveats)
        self.node.start()
        fired = self.get("/v1/schedules/rent")["next_ms"]
        listed = json.loads(
            self.succeed(self.node.command("runs", "list", "--open", "--limit", "500", "-o", "json")).stdout
        )
        everything = self.get("/v1/runs?limit=500")["runs"]
        self.assertEqual({run["id"] for run in listed["runs"]}, {run["id"] for run in everything if not run["ended"]})
        self.assertTrue(0 < len(listed["runs"]) < len(everything))
        self.assertNotEqual({run["status"] for run in listed["runs"]}, {"running"})
        self.succeed(self.node.command("runs", "cancel", unwanted))
        self.node.kill()
        start_worker(self.mesh, [self.node.start()], "shop.py")
        self.assertIn("pause", self.get(f"/v1/runs/{pushed}")["waiting_for"])
        self.assertIs(self.node.status()["mesh"]["paused"], True)
        for command in "status", "doctor":
            self.assertIn("meshnode resume", self.node.command(command).stdout)
        self.refuse(self.node.command("send", "/slow/2", "--data", "1"), 1, "paused")
        self.assertEqual(gauge(self.node, "meshnode_paused"), 1)
        self.assertLess(gauge(self.node, "meshnode_backup_age_seconds"), math.inf)
        self.assertEqual(self.get("/v1/schedules/rent")["next_ms"], fired)
        self.assertEqual((self.charges(), (folder / "turns").exists()), ({}, False))

        self.assertIn("resumed", self.succeed(self.node.command("resume")).stdout)
        self.assertIn("not paused", self.succeed(self.node.command("resume")).stdout)
        first.pop("unwanted", None)
        self.finish(runs)
        wait_until("all is repeated", lambda: set(first) <= set(self.charges()) and (folder / "turns").exists())
        self.assertEqual({who: key for who, key in self.charges().items() if who in first}, first)
        self.assertNotIn("unwanted", self.charges())
        hook.wait_requests(2)
        self.assertEqual(len({request.headers["Idempotency-Key"] for request in hook.requests}), 1)
        self.assertNotIn("paused", self.node.status()["mesh"])


if __name__ == "__main__":
    unittest.main()
