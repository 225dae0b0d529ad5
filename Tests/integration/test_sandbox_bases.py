"""Real package managers on an overlay, a base at its limits, and a node that can have no overlays."""

import io
import json
import shutil
import sys
import tarfile
import tempfile
import types
import unittest
import zipfile
from pathlib import Path

from base_support import WithBases, of_base
from deployment_support import require_sandbox, run
from sandbox_support import FILE_LIMITS, RUN_CODE, STOPPED, SandboxCase, python, shell
from workspace_support import of_session, tar

OVERLAY = {**RUN_CODE, "timeout": "5m", "config": {"overlay": True}}
IS_OVERLAY = "test $(stat -fc %T .) = overlayfs && "


def sources(version):
    """Enough files for an overlay. Each version has a directory that the other lacks."""
    return {f"only{version}/part{number}": "" for number in range(1000)}


def wheel(version):
    info = f"sample-{version}.dist-info"
    files = {f"sample/{name}": text for name, text in {**sources(version), "__init__.py": f"print({version})"}.items()}
    files[f"{info}/METADATA"] = f"Metadata-Version: 2.1\nName: sample\nVersion: {version}\n"
    files[f"{info}/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    files[f"{info}/RECORD"] = "".join(f"{name},,\n" for name in [*files, f"{info}/RECORD"])
    with zipfile.ZipFile(data := io.BytesIO(), "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return {f"sample-{version}-py3-none-any.whl": data.getvalue()}


def npm_package(version):
    description = json.dumps({"name": "sample", "version": f"{version}.0.0"})
    files = {**sources(version), "index.js": f"console.log({version})", "package.json": description}
    return {f"sample-{version}.tar": tar({f"package/{name}": text for name, text in files.items()})}


class Bases(WithBases, SandboxCase):
    def check_upgrade(self, files, prepare, install, use, package, **config):
        """`install` has a place for the version."""
        agent = self.coder({**OVERLAY, "config": {"overlay": True, **config}})
        self.put(agent, {**files, ".gitignore": ".venv\nnode_modules\n"}, session="warm")
        (said,) = self.results(agent, shell(f"{prepare} && {install.format(1)}"), session="warm")
        self.assertNotIn("[exit status", said)
        self.request("POST", of_base(agent), {"session": "warm"})
        look = shell(f"{IS_OVERLAY}{use} && ls -d {package}/only* | xargs -n1 basename")
        said = self.results(agent, shell(install.format(2)), look, session="new")
        self.assertEqual(said[1], "2\nonly2", said)
        self.assertNotRegex(said[0], "(?i)warning|exit status")
        kept = {part for path in self.files(of_session(agent, "new")) for part in path.split("/") if "only" in part}
        self.assertEqual(kept & {"only1", "only2"}, {"only2"})
        self.assertEqual(self.results(agent, look, session="other"), ["1\nonly1"])

    def check_python_upgrade(self, prepare, install, **config):
        use, package = ".venv/bin/python -c 'import sample'", ".venv/lib/*/site-packages/sample"
        install += " --quiet --no-index sample-{}-py3-none-any.whl"
        self.check_upgrade({**wheel(1), **wheel(2)}, prepare, install, use, package, **config)

    def test_pip_upgrades_a_package_of_the_base(self):
        self.check_python_upgrade("python3 -m venv .venv", ".venv/bin/pip install")

    def test_uv_upgrades_a_package_of_the_base(self):
        (tools := Path(self.enterContext(tempfile.TemporaryDirectory()))).chmod(0o755)
        run(sys.executable, "-m", "pip", "install", "--quiet", "--target", tools, "uv", umask=0o022)
        self.check_python_upgrade("uv venv --offline", "uv pip install --offline", read=[str(tools)])

    def test_npm_upgrades_a_package_of_the_base(self):
        require_sandbox(npm="npm")
        files = {**npm_package(1), **npm_package(2), "package.json": "{}"}
        install = "npm install --offline --no-audit --no-update-notifier ./sample-{}.tar"
        self.check_upgrade(files, "true", install, "node -e 'require(\"sample\")'", "node_modules/sample")

    def test_a_base_may_have_500000_entries(self):
        # With the two entries at the top, and 1,000 directories, two more fit.
        names = (f"node_modules/{number % 1000}/{number}" for number in range(498_996))
        members = b"".join(tarfile.TarInfo(name).tobuf(tarfile.USTAR_FORMAT) for name in names)
        agent, body = self.coder(OVERLAY), members + tar({".gitignore": "node_modules"})
        stored = self.node.request("PUT", f"{of_base(agent)}/workspace", body, timeout=600)
        self.assertEqual((stored.status, stored.json["files"]), (200, 498_997))
        calls = shell(IS_OVERLAY + "touch a b"), python("open('c', 'w')"), shell("rm -r node_modules/7; touch c; ls")
        started = self.start(agent, "ROUNDS" + json.dumps([[call] for call in calls]), session="s")
        self.node.wait_until("the run has ended", lambda: self.get(f"/v1/runs/{started}")["ended"], seconds=900, poll=1)
        fits, stopped, after = json.loads(self.wait_run(started)["output"])
        self.assertEqual(fits, "[written: a, b]")
        self.assertRegex(stopped, f"{STOPPED}.*{FILE_LIMITS}")
        self.assertEqual(after, "a\nb\nc\nnode_modules\n[written: c]")

    def test_a_node_without_overlays_copies_the_base(self):
        require_sandbox()
        # An overlay cannot keep its changes in another one, as in a container without a volume.
        top, data = self.directory(dict.fromkeys(["lower", "upper", "work"])), self.mesh.folder / "layered/workspaces"
        data.parent.mkdir(0o700)
        data.mkdir()
        mount = f"mount -t overlay -o lowerdir={top}/lower,upperdir={top}/upper,workdir={top}/work overlay {data}"
        prefix = [shutil.which("unshare"), "--mount", "sh", "-ec", mount + '; exec "$@"', "sh"]
        self.node = self.mesh.create("layered", host=types.SimpleNamespace(prefix=prefix, address=self.mesh.address))
        self.nodes = [self.node]
        self.addCleanup(self.node.kill)
        (finding,) = (found for found in self.get("/v1/doctor")["findings"] if found["check"] == "overlays")
        self.assertIn("each session copies its whole base", finding["what"])
        self.put_base(agent := self.coder(OVERLAY), {".gitignore": "lib", "lib/large": bytes(1 << 20)})
        said = self.results(agent, python("import os; os.rename('lib', 'new'); print(os.listdir('new'))"), session="s")
        self.assertEqual(said, ["['large']\n[written: new/large]"])


if __name__ == "__main__":
    unittest.main()
