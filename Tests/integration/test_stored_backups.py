"""The commands of the systemd service and of the CronJob store backups in SeaweedFS, and a mesh comes back from one."""

import collections
import configparser
import datetime
import json
import math
import os
import pathlib
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
import time
import unittest

from chart_support import render
from deployment_support import conda_program, run
from fixture_workers import LAST_RELEASE, released_sdk
from machines_support import Load, MachineCase, call
from restore_support import gauge
from sdk_support import sockets, spawn_python, start_worker
from seaweed import BUCKET, Seaweed
from support import PATIENCE, ROOT, wait_until

# isort: split
from agent_client import start_run

UNITS = ROOT / "cluster/systemd"
AGE = "meshnode_backup_age_seconds"
AGENTS = """
import asyncio, os
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def charge(ctx, who):
    async def write():
        with open("charges", "a") as file:
            print(who, ctx.idempotency_key, file=file)
        while who == "held" and not os.path.exists("open"):
            await asyncio.sleep(0.05)
    await ctx.step("charge", write)

@mesh.agent
async def pay(who: str, ctx: Context) -> str:
    await charge(ctx, who)
    return who

@mesh.agent
async def order(who: str, ctx: Context) -> str:
    await charge(ctx, who)
    await ctx.sleep(2)
    paid = [await ctx.call("pay", f"{who}/{n}") for n in range(2)]
    await charge(ctx, who + "/last")
    return " ".join(paid)
"""


class Cutter(threading.Thread):
    """Passes one connection on to a node, and breaks it in the middle of the response."""

    def __init__(self, address, limit):
        super().__init__(daemon=True)
        self.address, self.limit, self.listener = address, limit, socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.start()

    def run(self):
        with self.listener, self.listener.accept()[0] as client, socket.create_connection(self.address) as node:
            node.sendall(client.recv(65536))
            while self.limit > 0 and (chunk := node.recv(min(self.limit, 65536))):
                client.sendall(chunk)
                self.limit -= len(chunk)


class RestoreCase(MachineCase):
    def charges(self):
        """The keys that each payment was made with."""
        keys = collections.defaultdict(list)
        file = self.mesh.folder / "charges"
        for who, key in map(str.split, file.read_text().splitlines() if file.exists() else []):
            keys[who].append(key)
        return keys

    def view(self, node, run):
        return node.request("GET", f"/v1/runs/{run}").json

    def wait_completed(self, node, run):
        node.wait_until(f"{run} completes", lambda: self.view(node, run).get("status") == "completed", poll=0.2)
        return self.view(node, run)


class StoredBackups(RestoreCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        rclone = shutil.which("rclone") or conda_program("rclone", "1.73.3", "rclone")
        cls.bin = cls.folder / "bin"
        cls.bin.mkdir()
        programs = {"rclone": rclone, "meshnode": os.environ["MESHNODE"], "meshnode-backup": UNITS / "meshnode-backup"}
        for name, path in programs.items():
            (cls.bin / name).symlink_to(os.path.abspath(path))
        cls.s3 = Seaweed(cls.folder / "s3", rclone)
        cls.addClassCleanup(cls.s3.close)
        cls.s3.wait_ready()

    def setUp(self):
        super().setUp()
        self.prefix = self._testMethodName[:24]
        self.secret = self.s3.variables | {"BACKUP_PASSWORD": "correct horse $ battery"}
        self.settings = self.secret | {"BACKUP_BUCKET": f"{BUCKET}/{self.prefix}"}
        self.http = ["--http", f"{self.mesh.address}:0"]

    def execute(self, command, variables):
        environment = {"PATH": f"{self.bin}:/usr/bin:/bin", **variables}
        result = subprocess.run(command, env=environment, capture_output=True, timeout=10 * PATIENCE)
        result.stderr = result.stderr.decode()
        return result

    def service(self, node, **variables):
        """What systemd would execute, with backup.env naming the node's port."""
        unit = configparser.ConfigParser(interpolation=None)
        unit.read(UNITS / "meshnode-backup.service")
        name, source = unit["Service"]["LoadCredential"].split(":")
        credentials = self.enterContext(tempfile.TemporaryDirectory())
        shutil.copy(source.replace("/var/lib/meshnode", str(node.data)), f"{credentials}/{name}")
        line = unit["Service"]["ExecStart"].replace("%d", credentials).replace("/usr/local/bin", str(self.bin))
        return self.execute(shlex.split(line), self.settings | {"MESHNODE_NODE": node.addresses["http"]} | variables)

    def script(self, *arguments, **variables):
        return self.execute(["meshnode-backup", *arguments], self.settings | variables)

    def test_a_mesh_under_load_is_lost_and_its_open_runs_complete(self):
        (self.mesh.folder / "shop.py").write_text(AGENTS)
        old = [self.mesh.create("alpha", *self.http), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.wait_replicated(old[0])
        worker = start_worker(self.mesh, old, "shop.py")
        started = {"held": start_run(old[0], "order", {"input": "held"})}

        def start(number):
            started[f"order-{number}"] = start_run(old[number % 3], "order", {"input": f"order-{number}"})
            time.sleep(0.2)

        load = Load(start)
        wait_until("orders complete", lambda: "order-3/last" in self.charges() or load.error)
        before = dict(started)
        self.succeed(self.service(old[0]))
        load.stop()
        for node in old:
            wait_until("every node knows of the backup", lambda n=node: gauge(n, AGE) < math.inf)
        (self.mesh.folder / "open").touch()
        for run_id in started.values():
            self.wait_completed(old[0], run_id)
        worker.process.kill()
        for node in old:
            node.kill()
            shutil.rmtree(node.data)
        first = self.charges()

        delta = self.mesh.node("delta")
        pipeline = f"set -o pipefail; meshnode-backup fetch | meshnode restore - --paused --data {delta.data}"
        self.assertIn(b"marked 'once'", self.succeed(self.execute(["bash", "-c", pipeline], self.settings)).stdout)
        self.mesh.keep_token(delta.start())
        new = [delta, *(self.mesh.join(name, seed=delta) for name in ("epsilon", "zeta"))]
        start_worker(self.mesh, new, "shop.py")
        self.wait_replicated(delta)
        # Those that joined now lead every partition.
        delta.stop()

        def known():
            views = {who: self.view(new[1], run_id) for who, run_id in started.items()}
            codes = {view["error"]["code"] for view in views.values() if "status" not in view}
            return codes <= {"not_found"} and {who: view for who, view in views.items() if "status" in view}

        views = wait_until("the runs can be read", known)
        self.assertLessEqual(set(before), set(views))
        self.assertGreater(sum(view["status"] != "completed" for view in views.values()), 1)
        delta.start()
        self.wait_replicated(delta)
        self.assertEqual([node.status()["mesh"].get("paused") for node in new], [True] * 3)
        self.assertEqual(self.charges(), first)

        self.succeed(new[2].command("resume"))
        for who in views:
            self.assertEqual(self.wait_completed(new[1], started[who])["output"], f"{who}/0 {who}/1")
        charges = self.charges()
        self.assertGreater(len(charges["held/1"]), len(first["held/1"]))
        self.assertEqual({who: keys for who, keys in charges.items() if len(set(keys)) > 1}, {})
        self.assertEqual(len({keys[0] for keys in charges.values()}), len(charges))

    def test_a_backup_that_fails_is_neither_stored_nor_recorded(self):
        node = self.mesh.create("alpha", *self.http)
        # More than rclone buffers before it begins an upload.
        for number in range(8):
            self.assertLess(node.request("PUT", f"/v1/kv/big-{number}", os.urandom(100_000).hex()).status, 300)
        host, port = node.addresses["http"].removeprefix("http://").split(":")
        once = {"RCLONE_RETRIES": "1", "RCLONE_LOW_LEVEL_RETRIES": "1"}
        for variables in [
            {"MESHNODE_NODE": Cutter((host, int(port)), 600_000).url},
            {"MESHNODE_NODE": Cutter((host, int(port)), 20_000).url},
            {"RCLONE_S3_SECRET_ACCESS_KEY": "wrong", **once},
            {"BACKUP_PASSWORD": ""},
            {"BACKUP_KEEP_DAYS": "a week"},
            {"BACKUP_KEEP_ALL_DAYS": "-1"},
        ]:
            self.assertNotEqual(self.service(node, **variables).returncode, 0, variables)
            self.assertEqual((self.s3.objects(self.prefix), gauge(node, AGE)), ([], math.inf), variables)
        self.refuse(self.script("fetch"), 1, "has no backup")
        self.succeed(self.service(node))
        self.assertLess(gauge(node, AGE), math.inf)

    def test_the_cron_job_stores_an_encrypted_backup(self):
        node = self.mesh.create("alpha", *self.http)
        call(node, "/meshnode/register/plan", {"write": "the merger"}, "plan")
        values = {"enabled": True, "image": "meshnode:backup", "bucket": f"{BUCKET}/{self.prefix}"}
        (job,) = (manifest for manifest in render({"backup": values}) if manifest["kind"] == "CronJob")
        (container,) = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
        secrets = {"meshnode": {"admin-token": (node.data / "admin.token").read_text()}, "meshnode-backup": self.secret}
        variables = dict(secrets[container["envFrom"][0]["secretRef"]["name"]])
        for each in container["env"]:
            source = each.get("valueFrom", {}).get("secretKeyRef")
            variables[each["name"]] = secrets[source["name"]][source["key"]] if source else each["value"]
        self.assertEqual(variables["MESHNODE_NODE"], "http://shop-meshnode.agents.svc:7950")
        variables["MESHNODE_NODE"] = node.addresses["http"]
        for _ in range(2):
            self.succeed(self.execute(container["command"], variables))

        names = self.succeed(self.script("list")).stdout.decode().split()
        self.assertEqual(self.s3.objects(self.prefix), [f"{name}.bin" for name in names])
        older, newer = (self.succeed(self.script("fetch", name)).stdout for name in names)
        self.assertNotEqual(older, newer)
        self.assertEqual(self.succeed(self.script("fetch")).stdout, newer)
        self.assertIn(b"the merger", newer)
        self.s3.run("copyto", f":s3:{BUCKET}/{self.prefix}/{names[1]}.bin", self.mesh.folder / "raw")
        for clear in b"the merger", b"meshback":
            self.assertNotIn(clear, (self.mesh.folder / "raw").read_bytes())
        self.assertNotEqual(self.script("fetch", BACKUP_PASSWORD="wrong").returncode, 0)
        self.refuse(self.script("fetch", "other"), 1, "no backup other")

    def test_only_old_backups_are_deleted(self):
        """S3 cannot backdate an object, so a wrapper of rclone shortens days to milliseconds."""
        node = self.mesh.create("alpha", *self.http)
        self.s3.run("rcat", f":s3:{BUCKET}/{self.prefix}/notes.bin", input="not a backup")
        self.succeed(self.service(node))
        hurried = self.mesh.folder / "rclone"
        hurried.write_text(f'#!/bin/bash\nexec {self.bin}/rclone "${{@/#30d/1ms}}"\n')
        hurried.chmod(0o755)
        path = f"{self.mesh.folder}:{self.bin}:/usr/bin:/bin"
        self.succeed(self.service(node, PATH=path, BACKUP_KEEP_DAYS="0"))
        self.assertEqual(len(self.s3.objects(self.prefix)), 3)
        newest = self.succeed(self.service(node, PATH=path)).stdout.decode().split()[-1]
        self.assertEqual(self.s3.objects(self.prefix), [f"{newest}.bin", "notes.bin"])

    def test_old_backups_are_thinned_out_only_on_request(self):
        node = self.mesh.create("alpha", *self.http)
        today = datetime.datetime.now(datetime.UTC).date()

        def names(*ages):
            days = (today - datetime.timedelta(age) for age in ages)
            return [f"meshnode-{day:%Y%m%d}T{hour}1700.000Z.backup" for day in days for hour in ("08", "20")]

        def store(**variables):
            self.succeed(self.service(node, **variables))
            return self.succeed(self.script("list")).stdout.decode().split()

        # The weekly ones are of a Monday, its Sunday and the next Monday.
        monday = today.weekday() + 28
        weekly, daily, recent = names(monday, monday - 6, monday - 7), names(6, 5), names(1)
        old = [*weekly, *daily, *recent]
        seeds = self.mesh.folder / "seeds"
        seeds.mkdir()
        for name in [*old, "meshnode-manual.backup"]:
            (seeds / f"{name}.bin").write_bytes(bytes(100))
        self.s3.run("copy", seeds, f":s3:{BUCKET}/{self.prefix}")
        self.assertEqual(store()[:-2], old)
        self.assertEqual(store(BACKUP_KEEP_ALL_DAYS="3")[:-3], [*weekly[::2], *daily[::2], *recent])
        kept = store(BACKUP_KEEP_ALL_DAYS="3", BACKUP_KEEP_DAILY_DAYS="10")
        self.assertEqual(kept[:-4], [weekly[0], weekly[4], *daily[::2], *recent])
        self.assertEqual(kept[-1], "meshnode-manual.backup")

    def test_systemd_accepts_the_units(self):
        for name in "meshnode-backup.service", "meshnode-backup.timer":
            (self.mesh.folder / name).write_text((UNITS / name).read_text().replace("/usr/local/bin", str(self.bin)))
        result = run("systemd-analyze", "verify", "--man=no", *self.mesh.folder.glob("meshnode-backup.*"))
        self.assertEqual(result.stderr, "")


class Pauses(RestoreCase):
    def restore(self, name, file, *flags):
        node = self.mesh.node(name)
        self.succeed(self.mesh.command("restore", file, "--data", node.data, *flags))
        return node.start("--run-retention", "30s")

    def test_runs_neither_expire_nor_end_while_paused_and_an_unpaused_restore_ends_the_pause(self):
        (self.mesh.folder / "shop.py").write_text(AGENTS)
        alpha, file = self.mesh.create("alpha", "--run-retention", "30s"), self.mesh.folder / "backup"
        worker = start_worker(self.mesh, [alpha], "shop.py")
        held = start_run(alpha, "order", {"input": "held"})
        wait_until("the run is in its step", self.charges)
        ended = self.wait_completed(alpha, start_run(alpha, "pay", {"input": "early"}))["id"]
        self.succeed(alpha.command("backup", file))
        wait_until("the run expires", lambda: "status" not in self.view(alpha, ended), seconds=30 + PATIENCE, poll=0.5)
        worker.process.kill()
        alpha.kill()
        (self.mesh.folder / "open").touch()

        beta = self.restore("beta", file)
        managed = {"command": ["sh", "-c", f"touch {self.mesh.folder}/started; sleep 600"]}
        definition = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": "w"}, "spec": managed}
        self.succeed(beta.command("apply", "-f", "-", input=json.dumps(definition)))
        wait_until("the worker is held back", lambda: b"paused" in beta.request("GET", "/v1/serving").body, poll=0.2)
        self.assertIn("ends after 'meshnode resume'", self.succeed(beta.command("runs", "cancel", held)).stdout)
        self.succeed(beta.command("backup", file))
        self.assertEqual(self.view(beta, ended)["status"], "completed")
        self.assertFalse((self.mesh.folder / "started").exists())
        beta.kill()

        gamma = self.restore("gamma", file, "--no-paused")
        self.assertNotIn("paused", gamma.status()["mesh"])
        start_worker(self.mesh, [gamma], "shop.py")
        wait_until("the run expires", lambda: gamma.request("GET", f"/v1/runs/{ended}").status == 404)
        wait_until("the cancel takes effect", lambda: self.view(gamma, held)["status"] == "canceled")
        wait_until("the worker starts", (self.mesh.folder / "started").exists)
        self.assertEqual({who: len(keys) for who, keys in self.charges().items()}, {"held": 1, "early": 1})

    def test_open_runs_in_a_backup_of_6aea89e_keep_their_keys(self):
        (self.mesh.folder / "shop.py").write_text(AGENTS)
        new, self.mesh.binary = self.mesh.binary, os.path.abspath(os.environ["MESHNODE_6AEA89E"])
        alpha, file = self.mesh.create("alpha"), self.mesh.folder / "backup"
        sdk = released_sdk(self.mesh, LAST_RELEASE)
        worker = spawn_python(self.mesh, "-m", "meshnode", "worker", "shop.py", MESHNODE_NODE=sockets([alpha]), **sdk)
        wait_until("the worker is attached", lambda: "serving" in worker.text())
        run_id = start_run(alpha, "order", {"input": "held"})
        wait_until("the run is in its step", self.charges)
        self.succeed(alpha.command("backup", file))
        self.mesh.binary = new
        (self.mesh.folder / "open").touch()
        self.wait_completed(alpha, run_id)
        worker.process.kill()
        alpha.kill()

        self.assertIn("1 open run", self.succeed(self.mesh.command("backup", "--verify", file)).stdout)
        beta = self.restore("beta", file)
        start_worker(self.mesh, [beta], "shop.py")
        self.assertIs(beta.status()["mesh"]["paused"], True)
        self.succeed(beta.command("resume"))
        self.wait_completed(beta, run_id)
        for who in "held", "held/last":
            before, after = self.charges()[who]
            self.assertEqual(before, after)


if __name__ == "__main__":
    unittest.main()
