"""Sandboxes with a team's own image, from an archive and from a real registry, and servers within a call."""

import glob
import json
import shutil
import signal
import types
import unittest
from pathlib import Path

from deployment_support import require_sandbox, run
from hosted_registry import HostedRegistry
from sample_images import LOGIN, Image, Registry, shell_image, web_image
from sandbox_support import RUN_CODE, STOPPED, SandboxCase, processes_with, python, rounds, shell
from scripted import Call
from site_server import Site
from support import wait_until
from workspace_support import Working

VERSION = shell("cat /etc/version")
SHOP = {
    "shop.py": """
import flask, pg8000.native
app = flask.Flask("shop")
def query(text, **values):
    with pg8000.native.Connection("sandbox", database="postgres") as database:
        return database.run(text, **values)
@app.post("/orders/<item>")
def order(item):
    query("create table if not exists orders (id serial, item text)")
    return {"id": query("insert into orders (item) values (:item) returning id", item=item)[0][0]}
@app.get("/orders/<int:id>")
def show(id):
    return {"item": query("select item from orders where id = :id", id=id)[0][0]}
""",
    "test_shop.py": """
import unittest, shop
class Orders(unittest.TestCase):
    def test_an_order_is_kept(self):
        client = shop.app.test_client()
        print("order", id := client.post("/orders/tea").json["id"])
        self.assertEqual(client.get(f"/orders/{id}").json, {"item": "tea"})
""",
}
WITH_DATABASE = """set -e; test -d /tmp/db || initdb -N -A trust -D /tmp/db >/dev/null
    pg_ctl -s -w -D /tmp/db -o '-k /tmp' -l /tmp/log start; {}"""


def with_image(image, **config):
    return {**RUN_CODE, "timeout": "2m", "config": {"image": image, **config}}


class ImageCase(Working, SandboxCase):
    @classmethod
    def setUpClass(cls):
        programs = {"skopeo": "skopeo", "umoci": "umoci", "docker-registry": "docker-registry", "curl": "curl"}
        require_sandbox(**programs, htpasswd="apache2-utils", nginx="nginx-light", pg_ctlcluster="postgresql")
        super().setUpClass()
        cls.registry = Registry(cls.mesh.folder)
        cls.addClassCleanup(cls.registry.close)
        cls.plain = shell_image(cls.mesh.folder)

    def pushed(self, image, name, *options, login=LOGIN, **config):
        """The tool with that image."""
        self.succeed(self.node.command("secrets", "set", name, "--host", self.registry.host, input=login))
        image = self.registry.push(image, name + ":7", *options)
        return with_image(image, image_auth=f"${{secret:{name}}}", **config)

    def other_node(self, name, setup):
        """A mesh of its own, whose node has the mounts that `setup` makes."""
        prefix = ["unshare", "--mount", "sh", "-ec", setup + '; exec "$@"', "sh"]
        self.node = self.mesh.create(name, host=types.SimpleNamespace(prefix=prefix, address=self.mesh.address))
        self.nodes = [self.node]
        self.addCleanup(self.node.kill)

    def leftovers(self):
        data = self.node.data
        return {
            path.parent.parent.name for name in ("layout", "root") for path in data.glob(f"workspaces/*/state/{name}")
        }


class Images(ImageCase):
    def test_an_archive_replaces_the_nodes_programs(self):
        layer = f"""mkdir -p usr/bin opt/tool etc closed; touch usr/bin/.wh.id closed/file; chmod 0 closed; mkfifo pipe
            echo 'echo tool works' >opt/tool/tool; chmod 755 opt/tool/tool; ln -s /opt/tool tool
            ln -s {self.node.data} data; ln -s /etc/shadow etc/hosts; ln -s /etc/shadow etc/other; ln -s /usr state"""
        image = shell_image(self.mesh.folder).add(layer)
        image.configure(
            *(f"--config.env={each}" for each in ("PATH=/tool:/usr/bin", "HOME=/root", "OWN=a=b", "BOTH=1"))
        )
        tool = with_image(image.archive(), environment={"BOTH": "2"}, processes=8)
        code = """bash tool; echo $HOME $OWN $BOTH $UID $(ulimit -u) >/dev/stderr; cat /etc/hosts; ls /closed
            for path in /usr/bin/{id,git} /data/ /etc/other /pipe /sys; do test -e $path && echo has $path; done
            for path in / /etc /usr/bin /opt/tool /tmp /state; do test -w $path && echo $path; done; ls /proc/self/fd"""
        agent = self.coder(tool)
        first, second = (self.ask(agent, rounds(shell(code))) for _ in range(2))
        wanted = "tool works\n/tmp a=b 2 1000 9\n127.0.0.1 localhost sandbox\nfile\n/tmp\n/state\n0\n1\n2\n3"
        self.assertEqual(json.loads(first["output"]), [wanted])
        waits = [
            [step["name"] for step in self.get(f"/v1/runs/{each['id']}")["steps"] if step["kind"] == "queue"]
            for each in (first, second)
        ]
        lookup, pull = (
            f"this node is {verb} the image {tool['config']['image']}" for verb in ("looking up", "pulling")
        )
        self.assertEqual(waits, [[lookup, pull], [lookup]])
        self.assertRegex(self.result(python("1"), tool), "cannot start python3: No such file.*needs bash")

    def test_it_has_the_network_scratch_space_and_the_same_limits(self):
        allowed, other = (self.enterContext(Site({"*": "ok"})) for _ in range(2))
        tool = self.pushed(self.plain, "limits", network=[{"url": allowed.url}], scratch=[], memory="64MiB")
        grow = "a=x; while ((${#a} < 200000000)); do a=$a$a; done; read -t 25 <> <(:)"
        calls = f"curl -s {other.url} {allowed.url} >/tmp/got", "cat /tmp/got; echo; cat /proc/self/status", grow
        _, kept, stopped = self.results(self.coder(tool), *map(shell, calls))
        self.assertRegex(kept, r"(?s)^ok\n.*CapEff:\t0+\n.*NoNewPrivs:\t1\nSeccomp:\t2")
        self.assertEqual(other.seen, [])
        self.assertRegex(stopped, f"{STOPPED}.*64 MiB of memory")

    def test_a_program_needs_no_shell_in_the_image(self):
        sandbox = {"image": Image(self.mesh.folder).add(programs=("cat",)).archive()}
        tool = {"name": "echo", "type": "exec", "command": ["cat"], "sandbox": sandbox}
        self.assertEqual(self.result(["echo", {"a": 1}], tool), '{"a":1}')

    def test_layers_may_be_compressed_with_zstd(self):
        tool = self.pushed(
            shell_image(self.mesh.folder, "zstd").add("touch new"), "zstd", "--dest-compress-format=zstd"
        )
        self.assertEqual(self.result(VERSION, tool), "zstd")

    def test_the_password_is_in_no_process_and_a_wrong_one_is_named(self):
        agent = self.coder(self.pushed(self.plain, "private"))
        self.registry.process.send_signal(signal.SIGSTOP)
        try:
            started = self.start(agent, rounds(VERSION))
            for process in wait_until("skopeo runs", lambda: processes_with(f"docker://{self.registry.host}/private")):
                self.assertNotIn(b"horse", Path(f"/proc/{process}/environ").read_bytes())
            self.assertEqual(processes_with(LOGIN), [])
        finally:
            self.registry.process.send_signal(signal.SIGCONT)
        self.assertEqual(json.loads(self.wait_run(started)["output"]), ["1"])
        wrong = self.pushed(self.plain, "wrong", login="ann:not-the-password")
        for tool in wrong, with_image(wrong["config"]["image"]):
            self.assertIn("check the image's name and the tool's image_auth", self.result(VERSION, tool))
        missing = {**wrong["config"], "image": f"{self.registry.host}/private:8", "image_auth": "${secret:private}"}
        self.assertIn("the registry has no such image", self.result(VERSION, with_image(**missing)))

    def test_a_broken_pull_leaves_nothing_behind(self):
        before = self.leftovers()
        foreign = shell_image(self.mesh.folder).configure("--architecture", "s390x")
        self.assertIn(
            "wrong architecture: it is for linux/s390x", self.result(VERSION, self.pushed(foreign, "foreign"))
        )
        self.assertIn("no such file", self.result(VERSION, with_image("docker-archive:/nowhere/ci.tar")))
        tool = self.pushed(shell_image(self.mesh.folder, "whole"), "damaged")
        whole = (blob := self.registry.largest_blob("damaged")).read_bytes()
        blob.write_bytes(whole[:-1000] + bytes(1000))
        self.assertIn("this node cannot get the image", self.result(VERSION, tool))
        self.assertEqual(self.leftovers(), before)
        blob.write_bytes(whole)
        self.assertEqual(self.result(VERSION, tool), "whole")

    def test_a_full_disk_is_named(self):
        (data := self.mesh.folder / "small").mkdir(mode=0o700)
        run("mount", "-t", "tmpfs", "-o", "size=1g,mode=700", "tmpfs", data)
        self.addCleanup(run, "umount", "--lazy", data)
        self.other_node("small", "true")
        large = shell_image(self.mesh.folder).add("truncate -s 1100M zeros")
        tool = self.pushed(large, "large")
        self.assertIn("this node's disk has no room for the image", self.result(VERSION, tool))
        self.assertEqual(self.leftovers(), set())
        self.assertEqual(self.result(VERSION, with_image(self.plain.archive())), "1")
        self.assertIn("this node's disk has no room for the image", self.result(VERSION, tool))
        self.assertEqual(len(self.leftovers()), 1, "the second failure leaves the cache alone")

    def test_doctor_and_a_call_name_a_data_directory_that_is_noexec(self):
        (data := self.mesh.folder / "noexec").mkdir(mode=0o700)
        run("mount", "-t", "tmpfs", "-o", "size=1g,mode=700,noexec", "tmpfs", data)
        self.addCleanup(run, "umount", "--lazy", data)
        self.other_node("noexec", "true")
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "images")
        self.assertEqual((finding["severity"], finding["mend"]), ("warning", "mount it without noexec"))
        self.assertIn("data directory is mounted noexec", self.result(VERSION, with_image("docker-archive:/a")))

    def test_doctor_and_a_call_name_a_missing_program(self):
        self.other_node("lacking", f"mount --bind /dev/null {shutil.which('umoci')}")
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "images")
        self.assertEqual((finding["severity"], finding["mend"]), ("warning", "apt install umoci"))
        self.assertIn("there is no umoci in the daemon's PATH", self.result(VERSION, with_image("docker-archive:/a")))

    def test_a_web_applications_tests_pass_on_a_node_without_postgresql_and_flask(self):
        self.other_node("bare", "mount -t tmpfs tmpfs /usr/lib/postgresql")
        lacking = self.result(shell("ls /usr/lib/postgresql | wc -l; python3 -c 'import flask, pg8000'"))
        self.assertRegex(lacking, "(?s)^0\n.*No module named")
        agent = self.coder(self.pushed(web_image(self.mesh.folder), "web", shared_memory=True, scratch=[]))
        self.put(agent, SHOP)
        tests = shell(WITH_DATABASE.format("python3 -m unittest; pg_ctl -s -D /tmp/db stop"))
        for number, said in enumerate(self.results(agent, tests, tests, session="s"), 1):
            self.assertRegex(said, f"(?sm)^order {number}\n.*Ran 1 test.*OK$")

    def test_the_nodes_own_servers_run_with_shared_memory(self):
        agent = self.coder({**RUN_CODE, "timeout": "2m", "config": {"shared_memory": True, "scratch": []}})
        path = f"PATH={max(glob.glob('/usr/lib/postgresql/*/bin'))}:$PATH; "
        queries = "create table kept as select 42", "table kept"
        # The first server is killed with its call.
        calls = [shell(path + WITH_DATABASE.format(f"psql -h /tmp postgres -Atc '{query}'")) for query in queries]
        places = "".join(f"{name}_temp_path /tmp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        server = f"http {{ access_log off; {places} server {{ listen 8080; return 200 served; }} }}"
        nginx = f"echo 'pid /tmp/pid; events {{}} {server}' >/tmp/conf; /usr/sbin/nginx -e stderr -c /tmp/conf"
        _, kept, served = self.results(agent, *calls, shell(nginx + " && curl -s localhost:8080"))
        self.assertEqual((kept.splitlines()[-1], served), ("42", "served"))


class Hosted(ImageCase):
    def setUp(self):
        super().setUp()
        self.hosted = self.enterContext(HostedRegistry(self.registry))
        self.name = f"hosted{self.hosted.server_port}"
        self.succeed(self.node.command("secrets", "set", self.name, "--host", self.hosted.host, input=LOGIN))
        self.image = f"{self.hosted.host}/{self.name}:7"
        self.user = self.coder(with_image(self.image, image_auth=f"${{secret:{self.name}}}"))
        self.publish("1")

    def publish(self, version):
        self.registry.push(shell_image(self.mesh.folder, version).add(f"touch {self.name}"), f"{self.name}:7")

    def version(self):
        """What a new run finds in the image, and the run's warnings."""
        run = self.get(f"/v1/runs/{self.ask(self.user, rounds(VERSION))['id']}")
        return json.loads(run["output"])[0], "".join(each["message"] for each in run.get("warnings", []))

    def assert_cached(self, version, cause):
        found, warning = self.version()
        self.assertEqual(found, version)
        self.assertRegex(warning, f"^the run uses the node's cached image sha256:.*{cause}")

    def test_a_cached_image_costs_no_pull_and_follows_its_tag(self):
        self.hosted.pulls_left = 0
        self.assertIn("the registry's pull limit is used up; wait, give image_auth", self.version()[0])
        self.hosted.pulls_left = 2
        self.assertEqual([self.version() for _ in range(3)], [("1", "")] * 3)
        self.publish("2")
        self.assert_cached("1", "pull limit is used up")
        self.hosted.pulls_left = 2
        self.assertEqual([self.version() for _ in range(2)], [("2", "")] * 2)
        shutil.rmtree(self.registry.folder / f"docker/registry/v2/repositories/{self.name}/_manifests/tags/7")
        self.hosted.pulls_left = 2
        self.assertIn("the registry has no such image", self.version()[0])

    def test_skopeo_is_asked_after_a_refused_or_slow_head_request(self):
        self.assertEqual(self.version(), ("1", ""))
        self.publish("2")
        self.hosted.limits_head = True
        self.assertEqual(self.version(), ("2", ""))
        self.hosted.limits_head, self.hosted.stalls_head = False, True
        self.assertEqual(self.version(), ("2", ""))

    def test_a_cached_image_outlasts_its_login_but_serves_no_other(self):
        self.hosted.has_expired = True
        self.assertIn("the login has expired; set the secret of image_auth again", self.version()[0])
        self.hosted.has_expired = False
        self.assertEqual(self.version(), ("1", ""))
        self.hosted.has_expired = True
        self.assert_cached("1", "the login has expired")
        self.assertIn("check the image's name and the tool's image_auth", self.result(VERSION, with_image(self.image)))

    def test_a_cached_image_outlasts_its_registry(self):
        self.assertEqual(self.version(), ("1", ""))
        self.hosted.is_down = True
        self.assert_cached("1", "the registry is out of order")
        self.hosted.is_awake.clear()
        self.assert_cached("1", "has not answered within 20 seconds")
        self.assertEqual(processes_with(f"docker://{self.image}"), [])
        self.hosted.__exit__()
        self.assert_cached("1", "(check the registry's address|has not answered)")


class Members(ImageCase):
    node_names = ("alpha", "beta", "gamma")

    def test_a_run_keeps_its_image_on_another_node_after_the_tag_has_moved(self):
        agent, cue = self.coder(self.pushed(self.plain, "moving")), self.cue(gate := self.gate(), Call(*VERSION))
        started = self.start(agent, rounds(VERSION, cue))
        cue.wait()
        self.registry.push(shell_image(self.mesh.folder, "2"), "moving:7")
        (first,) = (node for node in self.nodes if any(node.data.glob("workspaces/*/state/root")))
        first.kill()
        self.node = next(node for node in self.nodes if node is not first)
        gate.set()
        self.assertEqual(json.loads(self.wait_run(started)["output"]), ["1", "1"])
        self.assertEqual(self.results(agent, VERSION), ["2"])


if __name__ == "__main__":
    unittest.main()
