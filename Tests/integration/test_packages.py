"""Each package installs in a bare Debian 12 root, and runs an agent there.

MESHNODE_PACKAGES names a directory that scripts/package has filled. Without it, the packages are made from MESHNODE.
"""

import gzip
import json
import re
import shutil
import unittest
import zipfile
from pathlib import Path

from deployment_support import run
from package_support import PackageCase, bare_root, python_root
from real_model import python_with
from scripted import ModelHandler, ScriptedServer
from support import ROOT
from tutorial_support import reply as tutorial_reply

# Reports how the daemon starts its programs.
INSPECTOR = """
import json, os, sys
for line in sys.stdin:
    reply = {"prefix": sys.prefix, "loader": [name for name in os.environ if name.startswith("LD_")]}
    print(json.dumps({"id": json.loads(line)["id"], "reply": reply}), flush=True)
"""


class Packages(PackageCase):
    def test_checksums_and_licences_cover_everything(self):
        checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=self.packages).stdout
        names = {line.removesuffix(": OK") for line in checked.splitlines()}
        self.assertEqual(names, {file.name for file in self.packages.iterdir()} - {"SHA256SUMS"})
        licences = (self.packages / "LICENSES.txt").read_text()
        (tarball,) = self.packages.glob("*.tar.gz")
        libraries = run("tar", "-xOf", tarball, "--wildcards", "*/required-files").stdout.split()[:-1]
        from_swift = ("libswift", "libFoundation", "lib_Foundation", "libdispatch", "libBlocksRuntime")
        for name in ["The Swift runtime", "swift-nio:", "hummingbird:", *(Path(path).name for path in libraries)]:
            self.assertTrue(name.startswith(from_swift) or f"\n{name}" in licences, name)

    def test_auditwheel_confirms_the_platform_tag(self):
        (wheel,) = self.packages.glob("*manylinux*.whl")
        report = run(python_with("auditwheel", "auditwheel==6.8.2"), "-m", "auditwheel", "show", wheel).stdout
        self.assertRegex(" ".join(report.split()), rf'consistent with .* tag: "{wheel.stem.split("-")[-1]}"')

    def test_the_wheel_runs_python_agents_without_activation(self):
        self.enter(python_root())
        project = self.root / "root/project"
        shutil.copytree(ROOT / "cluster/examples/shout", project)
        spec = {"path": "/inspector", "handler": {"exec": {"command": ["python3", "-c", INSPECTOR]}}}
        actor = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "inspector"}, "spec": spec}
        (project / "inspector.json").write_text(json.dumps(actor))
        output = self.shell("""
            python3 -m venv '/opt/my env' && '/opt/my env/bin/pip' install --quiet /mnt/packages/*manylinux*.whl
            ln -s '/opt/my env/bin/meshnode' /usr/local/bin/
            meshnode dev project --nodes 1 --http 127.0.0.1:0 >/tmp/dev.log 2>&1 &
            eventually meshnode run shout "hello mesh"
            eventually meshnode call /inspector --data '{}'
            kill $!; wait $!
        """)
        answer, inspection = output.split("\n", 1)
        self.assertEqual(answer.split(), ["HELLO", "MESH"])
        self.assertEqual(json.loads(inspection), {"prefix": "/opt/my env", "loader": []})

        (project / "local.py").write_text(
            "import asyncio\nfrom shout import mesh\n"
            "async def main():\n    async with mesh.local():\n"
            "        print([chunk async for chunk in mesh.stream('shout', 'hi')])\n"
            "asyncio.run(main())\n"
        )
        self.assertIn("HI", self.shell("rm /usr/local/bin/meshnode; '/opt/my env/bin/python' project/local.py"))

        next(self.root.glob("opt/my env/**/librocksdb*")).unlink()
        self.assert_refuses("'/opt/my env/bin/meshnode' version", "librocksdb.*--force-reinstall")

    def test_the_sdk_installs_alone(self):
        self.enter(python_root())
        output = self.shell("""
            python3 -m venv sdk && sdk/bin/pip install --quiet /mnt/packages/*-any.whl
            test ! -e sdk/bin/meshnode
            sdk/bin/python -c 'import meshnode; meshnode.AgentMesh(); print(meshnode.__version__)'
        """)
        self.assertTrue((self.packages / f"meshnode-{output.strip()}-py3-none-any.whl").exists(), output)

    def follow_tutorial(self, install):
        self.enter(python_root())
        model = ScriptedServer(ModelHandler, [tutorial_reply])
        self.addCleanup(model.close)
        self.shell(f"""
            mkdir shop && cd shop
            python3 -m venv .venv && . .venv/bin/activate
            {install}
            unset MESHNODE_BIND MESHNODE_HTTP
            OPENAI_BASE_URL={model.url}/v1 python3 -B /mnt/repository/Tests/processes/support/tutorial_reader.py >&2
        """)
        self.assertEqual((self.root / "root/shop/refunds.txt").read_text(), "paid back order 7\npaid back order 8\n")

    def test_the_wheel_runs_the_tutorial(self):
        self.follow_tutorial("pip install --quiet /mnt/packages/meshnode-*manylinux*.whl")

    def test_the_sdk_from_git_runs_the_tutorial_with_the_tarball(self):
        self.follow_tutorial("""
            git config --global safe.directory '*'
            pip install --quiet 'git+file:///mnt/repository#subdirectory=cluster/sdk/python'
            test ! -e .venv/bin/meshnode
            tar -xzf /mnt/packages/*.tar.gz -C /opt && ln -s /opt/meshnode-*/bin/meshnode /usr/local/bin/
        """)

    def test_the_metadata_has_no_placeholder_and_bounds_every_dependency(self):
        (deb,), (chart,) = self.packages.glob("*.deb"), self.packages.glob("*chart*.tgz")
        texts = [run("dpkg-deb", "--field", deb).stdout, run("tar", "-xOf", chart).stdout]
        for file in self.packages.glob("*.whl"):
            with zipfile.ZipFile(file) as wheel:
                (name,) = [each for each in wheel.namelist() if each.endswith("/METADATA")]
                texts.append(wheel.read(name).decode())
            self.assertIn("License-Expression: Apache-2.0", texts[-1])
            self.assertIn("# meshnode for Python", texts[-1])
            self.assertNotIn("](../", texts[-1])
            requirements = re.findall(r"(?m)^Requires-Dist: (.*)", texts[-1])
            self.assertTrue(requirements)
            self.assertEqual([each for each in requirements if not ("<" in each and ">=" in each)], [])
        for text in texts:
            self.assertEqual(re.findall(r"example\.(?:com|org|net)|\.invalid|UNKNOWN|TODO|@[A-Z_]+@", text), [])

    def test_the_tarball_runs_an_agent_and_checks_its_system(self):
        self.enter(bare_root())
        self.save_agent("root/support.json")
        output = self.shell("""
            mkdir '/opt/any where' && tar -xzf /mnt/packages/*.tar.gz -C '/opt/any where' --strip-components 1
            ln -s '/opt/any where/bin/meshnode' /usr/local/bin/
            # A library of the same name elsewhere must not be preferred.
            mkdir decoys && touch decoys/librocksdb.so.7.8
            LD_LIBRARY_PATH=$PWD/decoys meshnode start --definitions . >/tmp/node.log 2>&1 &
            eventually meshnode run support hello
            kill $!; wait $!
        """)
        self.assertEqual(output, "re: hello\n")

        backtrace = self.shell("""
            meshnode start --data crashed >/tmp/crash.log 2>&1 &
            eventually meshnode status --data crashed --ready >/dev/null
            kill -ILL $!; wait $! || grep 'crashed signal=SIGILL' /tmp/crash.log
            meshnode start --data crashed >/tmp/next.log 2>&1 &
            eventually grep -q 'the previous process crashed.*SIGILL' /tmp/next.log
        """)
        (packed,), symbols = self.packages.glob("*.symbols.gz"), self.root / "tmp/symbols"
        symbols.write_bytes(gzip.decompress(packed.read_bytes()))
        names = run("addr2line", "-f", "-e", symbols, *re.findall(r"meshnode\+(0x\w+)", backtrace)).stdout
        self.assertIn("CrashHandler", names.splitlines()[0])

        for program, answer, hint in [
            ("uname", "Darwin arm64", "needs Linux.*install"),
            ("uname", "Linux riscv64", "not Linux riscv64.*scripts/package"),
            ("getconf", "glibc 2.31", "not glibc 2.31; install Debian 12"),
            ("getconf", "", "needs glibc.*install Debian 12"),
        ]:
            fake = self.root / "usr/local/bin" / program
            fake.write_text(f"#!/bin/sh\necho {answer}\n")
            fake.chmod(0o755)
            self.assert_refuses("meshnode version", hint)
            fake.unlink()
        self.assert_refuses("cp /usr/local/bin/meshnode .; ./meshnode version", "unpack the whole tarball")
        self.assert_refuses("rm /opt/*/lib/libsodium*; meshnode version", "libsodium.* is missing; unpack")

    def ask_service(self, command):
        """Starts the daemon with the user, environment and command of the installed unit, as systemd would."""
        return self.shell(f"""
            unit() {{ sed -n "s/^$1=//p" /lib/systemd/system/meshnode.service; }}
            set -a; eval "$(unit Environment)"; . "$(unit EnvironmentFile | tr -d -)"; set +a
            cd /
            setpriv --reuid "$(unit User)" --regid "$(unit User)" --init-groups $(unit ExecStart) >/tmp/node.log 2>&1 &
            eventually env -i /usr/bin/meshnode {command}
            kill $!; wait $!
        """)

    def test_the_deb_runs_an_agent_and_keeps_its_data(self):
        self.enter(bare_root())
        install = "apt-get install --yes --no-install-recommends --reinstall /mnt/packages/*.deb"
        self.assertIn("systemctl enable --now meshnode", self.shell(f"apt-get update; {install}"))
        verified = run("systemd-analyze", "verify", "--root", self.root, "--recursive-errors=no", "meshnode.service")
        self.assertEqual(verified.stderr, "")
        self.assertIn(r"meshnode runs show", self.shell("zcat /usr/share/man/man1/meshnode.1.gz"))
        self.assertIn("meshnode", self.shell(". /usr/share/bash-completion/completions/meshnode; complete -p meshnode"))
        self.assertIn("DeviceAllow", (self.root / "usr/share/meshnode/gpu.conf").read_text())
        self.assertIn("char-drm", (self.root / "usr/share/meshnode/gpu-amd-intel.conf").read_text())
        for source, installed in [
            ("systemd/sandbox.conf", "lib/systemd/system/meshnode.service.d/10-sandbox.conf"),
            ("apparmor/meshnode", "usr/share/meshnode/apparmor/meshnode"),
        ]:
            self.assertEqual(self.shell(f"cat /{installed}"), (ROOT / "cluster" / source).read_text())

        self.save_agent("etc/meshnode/definitions/support.json")
        self.assertEqual(self.ask_service("run support hello"), "re: hello\n")
        self.assertEqual(self.shell("stat -c '%U %a' /var/lib/meshnode"), "meshnode 700\n")

        self.shell(f"echo MESHNODE_ZONE=mine >>/etc/meshnode/meshnode.env; {install}")
        self.assertIn("mine", self.ask_service("status -o json"))
        self.shell(f"dpkg --purge meshnode; test ! -e /usr/bin/meshnode; {install}")
        (kept,) = json.loads(self.ask_service("runs list -o json"))["runs"]
        self.assertEqual((kept["agent"], kept["status"]), ("support", "completed"))


if __name__ == "__main__":
    unittest.main()
