"""The outside tools of the tests of packages and deployments. Each is installed on first use, and cached."""

import os
import shutil
import subprocess
import unittest

import real_model

COMMAND_SECONDS = 1800


def run(*command, check=True, timeout=COMMAND_SECONDS, **options):
    command = [str(part) for part in command]
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout, **options)
    if check and result.returncode != 0:
        raise AssertionError(f"{' '.join(command)} exited with {result.returncode}:\n{result.stdout}\n{result.stderr}")
    return result


def require_sandbox(**packages):
    """Installs bubblewrap, and the Debian package for each other program that is missing."""
    if os.geteuid() != 0:
        raise unittest.SkipTest("NOT TESTED HERE: another root directory and other users need root")
    missing = [package for program, package in {"bwrap": "bubblewrap", **packages}.items() if not shutil.which(program)]
    if missing:
        run("apt-get", "update")
        run("apt-get", "install", "--yes", "--no-install-recommends", *missing)


def conda_program(package, version, program):
    """The program from conda-forge, or else from the PATH, where it may be an old one, like Debian's Compose."""
    found = real_model.from_conda(package, version, program, build="*") or shutil.which(program)
    if found is None:
        raise unittest.SkipTest(f"NOT TESTED HERE: install {program} or micromamba")
    return found
