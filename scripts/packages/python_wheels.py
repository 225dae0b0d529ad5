"""Two wheels of the distribution `meshnode`: the SDK alone, and the SDK with the daemon."""

import re
import shutil
import sys
from pathlib import Path

import project_page
from bundle import FILES, ROOT, Bundle, copy_text, record_requirements, run, write

# Every manylinux system has these. Our copies would need a newer glibc than the rest does.
FROM_THE_SYSTEM = shutil.ignore_patterns("libstdc++.so.*", "libgcc_s.so.*")


def build_sdk_wheel(scratch: Path) -> Path:
    # From a copy, because setuptools writes into the source tree and reuses what it finds there.
    sources, wheels = scratch / "sdk", scratch / "sdk-wheel"
    leftovers = shutil.ignore_patterns("build", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT / "cluster/sdk/python", sources, ignore=leftovers)
    shutil.copyfile(ROOT / "LICENSE", sources / "LICENSE")
    (sources / "README.md").write_text(project_page.readme("cluster/sdk/python"))
    with (sources / "pyproject.toml").open("a") as project:
        project.write("\n[project.urls]\n")
        project.writelines(f'{name} = "{url}"\n' for name, url in project_page.links().items())
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", wheels, sources)
    (wheel,) = wheels.iterdir()
    return wheel


def build_daemon_wheel(bundle: Bundle, sdk: Path, scratch: Path) -> Path:
    unpacked, wheels = scratch / "unpacked", scratch / "daemon-wheel"
    run(sys.executable, "-m", "wheel", "unpack", "--dest", unpacked, sdk)
    (top,) = unpacked.iterdir()
    (info,) = top.glob("*.dist-info")

    package = top / "meshnode_daemon"
    shutil.copytree(bundle.directory, package, ignore=FROM_THE_SYSTEM)
    copy_text(FILES / "meshnode_daemon.py", package / "__init__.py")
    (package / bundle.licences.name).rename(info / "licenses" / bundle.licences.name)
    write(info / "entry_points.txt", "[console_scripts]\nmeshnode = meshnode_daemon:main\n")
    write(info / "top_level.txt", "meshnode\nmeshnode_daemon\n")
    tag = f"py3-none-manylinux_2_{record_requirements(package)}_{bundle.machine}"
    description = re.sub(r"(?m)^Tag: .*", f"Tag: {tag}", (info / "WHEEL").read_text())
    write(info / "WHEEL", description.replace("Root-Is-Purelib: true", "Root-Is-Purelib: false"))

    wheels.mkdir()
    run(sys.executable, "-m", "wheel", "pack", "--dest-dir", wheels, top)
    (wheel,) = wheels.iterdir()
    return wheel
