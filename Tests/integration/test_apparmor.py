"""The AppArmor profile, as far as it goes without a kernel that has AppArmor. Nothing is loaded into the kernel."""

import shutil
import tempfile
import unittest
from pathlib import Path

from deployment_support import run
from support import ROOT

PROFILE = ROOT / "cluster/apparmor/meshnode"
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")


@unittest.skipUnless(shutil.which("apt-get") and KEYRING.exists(), "NOT TESTED HERE: the parser comes from Debian")
class Profile(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        """Unpacks Debian 13's parser with its C library, since Debian 12's does not know user namespaces."""
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        (cls.folder / "lists/partial").mkdir(parents=True)
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").stdout
        if not mirrors:
            raise unittest.SkipTest("NOT TESTED HERE: apt knows no mirror of Debian; run apt-get update")
        (cls.folder / "sources.list").write_text(f"deb [signed-by={KEYRING}] {mirrors.split()[0]} trixie main\n")
        places = {"Etc::SourceList": cls.folder / "sources.list", "Etc::SourceParts": "-", "Cache": cls.folder}
        places |= {"State::Lists": cls.folder / "lists", "State::Status": "/dev/null"}
        apt = ["apt-get", *(f"-oDir::{name}={path}" for name, path in places.items())]
        run(*apt, "update")
        run(*apt, "download", "apparmor", "libc6", cwd=cls.folder)
        for package in cls.folder.glob("*.deb"):
            run("dpkg-deb", "--extract", package, cls.folder)

    def compile(self, text: str) -> bool:
        (loader,) = self.folder.glob("usr/lib/*-linux-gnu/ld-linux-*")
        parser = [loader, "--library-path", loader.parent, self.folder / "usr/sbin/apparmor_parser"]
        policy = self.folder / "etc/apparmor.d"
        options = ["--skip-kernel-load", "--skip-cache", "--config-file=/dev/null", "--Werror", "--base", policy]
        return run(*parser, *options, "--kernel-features", policy / "abi/4.0", input=text, check=False).returncode == 0

    def test_it_compiles(self) -> None:
        self.assertTrue(self.compile(PROFILE.read_text()))
        self.assertFalse(self.compile(PROFILE.read_text().replace("userns,", "usernamespace,")))


if __name__ == "__main__":
    unittest.main()
