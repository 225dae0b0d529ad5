"""Checks cluster/cloud-init with the validator in Debian's package cloud-init. scripts/machines boots it."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import yaml

from support import PATIENCE, ROOT

# isort: split
import real_model

USER_DATA = ROOT / "cluster/cloud-init/user-data.yaml"
LIBRARIES = (
    "PyYAML==6.0.2",
    "jsonschema==4.23.0",
    "Jinja2==3.1.6",
    "requests==2.32.5",
    "configobj==5.0.9",
    "jsonpatch==1.33",
)


def unpack_cloud_init(directory: Path, scratch: Path) -> None:
    """The package is not installed, because it would then configure this machine at its next boot."""
    subprocess.run(["apt-get", "download", "-qq", "cloud-init"], cwd=scratch, check=True, timeout=PATIENCE)
    real_model.run("dpkg-deb", "--extract", next(scratch.glob("*.deb")), directory)


def validate(file: Path) -> subprocess.CompletedProcess[str]:
    """Does what `cloud-init schema --config-file FILE` does."""
    python = real_model.python_with("cloud-init-libraries", *LIBRARIES)
    modules = real_model.cached("cloud-init", unpack_cloud_init) / "usr/lib/python3/dist-packages"
    command = [str(python), "-m", "cloudinit.config.schema", "--config-file", str(file)]
    return subprocess.run(command, env={"PYTHONPATH": str(modules)}, capture_output=True, text=True, timeout=PATIENCE)


@unittest.skipUnless(shutil.which("apt-get"), "the validator comes from a Debian package")
class CloudInit(unittest.TestCase):
    def test_the_validator_accepts_the_file(self) -> None:
        result = validate(USER_DATA)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertIn("Valid", result.stdout)

    def test_the_validator_refuses_a_misspelled_field(self) -> None:
        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "user-data.yaml")
        file.write_text(USER_DATA.read_text().replace("permissions:", "permission:"))
        result = validate(file)
        self.assertEqual(result.returncode, 1)
        self.assertIn("'permission' was unexpected", result.stderr)

    def test_the_commands_are_valid_shell(self) -> None:
        script = "\n".join(yaml.safe_load(USER_DATA.read_text())["runcmd"])
        result = subprocess.run(["sh", "-n"], input=script, capture_output=True, text=True)
        self.assertEqual((result.returncode, result.stderr), (0, ""))


if __name__ == "__main__":
    unittest.main()
