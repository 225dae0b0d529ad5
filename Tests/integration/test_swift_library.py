"""The Swift example, as a package outside this one that depends on the committed repository by its git URL.

The first build compiles the library's dependencies. Its scratch directory is kept in MESHNODE_CACHE.
"""

import fcntl
import json
import os
import pathlib
import shutil
import subprocess

from support import MARK, PATIENCE, ROOT, MeshCase, Spawned, wait_until

EXAMPLE = ROOT / "cluster" / "examples" / "swift"
CACHE = pathlib.Path(os.environ.get("MESHNODE_CACHE") or pathlib.Path.home() / ".cache" / "meshnode") / "swift-example"
PROGRAM = CACHE / "scratch" / "debug" / "Report"


def run(*command, **options):
    result = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=3600, **options)
    if result.returncode != 0:
        raise AssertionError(f"{result.args} exited with {result.returncode}\n{result.stdout}\n{result.stderr}")
    return result.stdout


def setUpModule():
    """Depends on a version, since SwiftPM checks such a dependency more strictly than a branch."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        repository, package = CACHE / "meshnode.git", CACHE / "package"
        run("git", "init", "--quiet", "--bare", repository)
        commit = run("git", "-C", ROOT, "rev-parse", "HEAD").strip()
        # SwiftPM remembers the commit of each version, so each commit gets a version of its own.
        version = f"0.0.{int(commit[:7], 16)}"
        run("git", "-C", ROOT, "push", "--quiet", "--force", repository, f"HEAD:refs/tags/{version}")
        shutil.copytree(EXAMPLE, package, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".build"))
        manifest = (EXAMPLE / "Package.swift").read_text()
        local = '.package(name: "meshnode", path: "../../..")'
        assert local in manifest
        remote = f'.package(url: "{repository.as_uri()}", exact: "{version}")'
        (package / "Package.swift").write_text(manifest.replace(local, remote))
        flags = ["--scratch-path", CACHE / "scratch", "--disable-index-store", "-debug-info-format", "none"]
        run("nice", "-n", "10", "swift", "build", "--build-system", "native", *flags, cwd=package)


class SwiftExample(MeshCase):
    def spawn(self, *arguments, **environment):
        output = self.mesh.folder / f"report.{len(self.mesh.spawned)}"
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE_")}
        with output.open("wb") as file:
            process = subprocess.Popen(
                [PROGRAM, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                env={**inherited, MARK: str(self.mesh.folder), **environment},
            )
        self.mesh.spawned.append(Spawned(process, output))
        return self.mesh.spawned[-1]

    def worker(self, **environment):
        worker = self.spawn("worker", **environment)

        def is_serving():
            self.assertIsNone(worker.process.poll(), worker.text())
            return "serving" in worker.text()

        wait_until("the worker is attached", is_serving, 2 * PATIENCE)
        return worker

    def output(self, program):
        self.assertEqual(program.process.wait(4 * PATIENCE), 0, program.text())
        return program.text()

    def test_it_runs_in_process_without_the_daemons_libraries(self):
        self.assertLess(len((EXAMPLE / "Sources" / "Report" / "main.swift").read_text().splitlines()), 40)
        self.assertEqual(self.output(self.spawn()), "4 words\n")
        libraries = run("ldd", PROGRAM)
        self.assertIn("libswiftCore", libraries)
        for name in "rocksdb", "sodium", "lz4", "xxhash":
            self.assertNotIn(name, libraries)
        modules = {path.stem for path in (PROGRAM.parent / "Modules").glob("Mesh*.swiftmodule")}
        parts = "", "Actors", "Runs", "Documents", "API", "Core", "Client", "Support"
        self.assertEqual(modules, {f"Mesh{part}" for part in parts})

    def test_a_run_survives_a_killed_worker_on_three_nodes(self):
        nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        alpha, beta, gamma = ({"MESHNODE_DATA": str(node.data)} for node in nodes)

        def writer():
            """The latest run of the agent, with its steps by key."""
            runs = nodes[0].request("GET", "/v1/runs?agent=Writer").json.get("runs")
            found = nodes[0].request("GET", f"/v1/runs/{runs[0]['id']}").json if runs else {}
            return {**found, "steps": {step["key"]: step for step in found.get("steps", [])}}

        def is_reviewing():
            self.assertIsNone(client.process.poll(), client.text())
            return writer()["steps"].get("review#0", {"ended": True})["ended"] is None

        first, client = self.worker(**alpha), self.spawn("client", **gamma)
        wait_until("the review is in progress", is_reviewing, 2 * PATIENCE)
        first.process.kill()
        before = writer()
        self.worker(**beta)

        self.assertEqual(self.output(client), "4 words\n")
        after = writer()
        self.assertEqual((after["id"], after["output"]), (before["id"], "Notes on tides, reviewed"))
        self.assertRegex(after["version"], "^[0-9a-f]{12}$")
        self.assertEqual(after["steps"]["draft#0"], before["steps"]["draft#0"])
        self.assertEqual([after["steps"][key]["node"] for key in ("draft#0", "review#0")], ["alpha", "beta"])
        self.assertEqual(self.output(self.spawn("client", **alpha)), "8 words\n")

    def test_a_worker_leaves_a_node_that_is_cut_off(self):
        alpha, beta = self.mesh.create("alpha"), self.mesh.join("beta")
        self.mesh.wait_members(2)
        other = self.mesh.create("other")
        worker = self.worker(MESHNODE_NODE=",".join(f"unix:{node.data}/api.sock" for node in (alpha, other)))
        beta.kill()
        wait_until("the worker has moved", lambda: "through the node other" in worker.text(), 2 * PATIENCE)
        self.assertIn("is cut off from its mesh", worker.text())

    def test_https_with_api_keys_across_a_restart_of_the_node(self):
        certificate, key = self.mesh.folder / "node.crt", self.mesh.folder / "node.key"
        subject = ["-subj", "/CN=node", "-addext", f"subjectAltName=IP:{self.mesh.address}"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, *subject)
        tls = ["--tls-cert", str(certificate), "--tls-key", str(key)]
        node = self.mesh.create("alpha", "--http", f"{self.mesh.address}:0", *tls)
        address = node.addresses["http"].split("://")[-1]

        def environment(role):
            created = node.request("POST", "/v1/apikeys", json.dumps({"name": role, "role": role})).json
            return {
                "MESHNODE_NODE": f"https://{address}",
                "MESHNODE_API_KEY": created["key"],
                "MESHNODE_CA_FILE": str(certificate),
            }

        as_worker, as_admin = environment("worker"), environment("admin")
        for mistake, expected in ({"MESHNODE_CA_FILE": ""}, "TLS handshake"), ({"MESHNODE_API_KEY": "x"}, "not valid"):
            refused = self.spawn("client", **{**as_admin, **mistake})
            self.assertNotEqual(refused.process.wait(PATIENCE), 0)
            self.assertIn(expected, refused.text())

        self.worker(**as_worker)
        self.assertEqual(self.output(self.spawn("client", **as_admin)), "4 words\n")
        node.kill()
        node.flags = ["--http", address, *tls]
        node.start()
        self.assertEqual(self.output(self.spawn("client", **as_admin)), "8 words\n")
