"""The npm archive of the TypeScript SDK. It holds JavaScript, because Node strips no types below node_modules.

usage: npm_archive.py DIRECTORY
"""

import json
import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

import project_page
from bundle import ROOT, PackageError, run

SDK = ROOT / "cluster/sdk/typescript"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "meshnode")
TOOLS = Path(os.environ.get("MESHNODE_TYPESCRIPT") or CACHE / "typescript")
TSC = (TOOLS / "bin/node", TOOLS / "lib/node_modules/typescript/bin/tsc")
ESBUILD = TOOLS / "bin/esbuild"
# The worker's declarations need these, whatever the target of the user's project is.
LIBRARIES = '/// <reference lib="es2024.promise" />\n/// <reference lib="esnext.disposable" />\n'
MISSING = "the npm archive needs Node, TypeScript and esbuild; install micromamba, and run scripts/setup --typescript"


def has_compiler() -> bool:
    return all(file.exists() for file in (*TSC, ESBUILD))


def build_npm_archive(scratch: Path) -> Path:
    package, settings = scratch / "npm/package", scratch / "npm/tsconfig.json"
    package.mkdir(parents=True)
    options = {"noEmit": False, "declaration": True, "stripInternal": True}
    options_and_places = {**options, "rootDir": str(SDK / "src"), "outDir": str(package / "dist")}
    sources = [str(SDK / "src"), str(SDK / "types")]
    project = {"extends": str(SDK / "tsconfig.json"), "compilerOptions": options_and_places, "include": sources}
    settings.write_text(json.dumps(project))
    run(*TSC, "--project", settings)
    # The client as one module, for a page without a build step.
    flags = ("--bundle", "--format=esm", "--minify", "--keep-names", "--log-level=warning")
    run(ESBUILD, SDK / "src/index.ts", f"--outfile={package / 'dist/meshnode.js'}", *flags)

    manifest = json.loads((SDK / "package.json").read_text())
    for name, source in manifest["exports"].items():
        stem = source.replace("./src/", "./dist/").removesuffix(".ts")
        manifest["exports"][name] = {"types": f"{stem}.d.ts", "default": f"{stem}.js"}
    # A project that compiles to CommonJS may resolve types without reading `exports`.
    types = {name.removeprefix("./"): [files["types"]] for name, files in manifest["exports"].items()}
    manifest |= {"types": types.pop(".")[0], "typesVersions": {"*": types}}
    if links := project_page.links():
        # npm refuses a trusted publisher unless this names its repository.
        source = {"type": "git", "url": f"git+{links['Source']}.git", "directory": "cluster/sdk/typescript"}
        manifest |= {"repository": source, "homepage": links["Documentation"], "bugs": links["Issues"]}
    worker = package / types["worker"][0]
    worker.write_text(LIBRARIES + worker.read_text())
    (package / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
    (package / "README.md").write_text(project_page.readme("cluster/sdk/typescript"))
    shutil.copyfile(ROOT / "LICENSE", package / "LICENSE")

    target = scratch / f"meshnode-{manifest['version']}.tgz"
    with tarfile.open(target, "w:gz") as archive:
        for file in sorted(each for each in package.rglob("*") if each.is_file()):
            entry = tarfile.TarInfo(str(file.relative_to(package.parent)))
            entry.size = file.stat().st_size
            with file.open("rb") as content:
                archive.addfile(entry, content)
    return target


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit("usage: npm_archive.py DIRECTORY")
    try:
        if not has_compiler():
            raise PackageError(MISSING)
        Path(sys.argv[1]).mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="meshnode-npm-") as scratch:
            print(shutil.copy(build_npm_archive(Path(scratch)), sys.argv[1]))
    except (PackageError, OSError) as error:
        sys.exit(f"package: {error}")


if __name__ == "__main__":
    main()
