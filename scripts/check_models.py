"""Fails if the templates, the examples or the manual name a model that SuggestedModels.swift does not have."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LIST = "Sources/Models/MeshModels/Providers/SuggestedModels.swift"
PLACES = (
    *("README.md", "docs", "cluster", "scripts/demos", "Sources/meshnode", "Sources/MeshGateway/Dashboard"),
    *(":!docs/changelog.md", ":!cluster/sdk/*/tests/*"),
)
# Names of hosted models have a known form. Any other name counts where it is given to Ollama.
HOSTED = re.compile(r"\b(?:gpt-\d|claude-[a-z]+-\d|claude-\d|gemini-\d|text-embedding-)(?:[\w.-]*\w)?")
OLLAMA = re.compile(r'(?:ollama (?:pull|run) |"ollama:|provider: ollama,[^}\n]*?\bmodel: "?)([a-z][\w.:-]*\w)')
# These pages state a fact about a name, and do not suggest it.
FACTS = {"docs/reference/providers.md": {"gpt-4o-mini"}, "docs/guides/models.md": {"gpt-5.5", "gpt-6-sol"}}


def suggested() -> set[str]:
    """The defaults that remain only for older definitions are no suggestions."""
    constants = re.findall(r'static let (\w+) = "(.+)"', (ROOT / LIST).read_text())
    return {model for name, model in constants if not name.endswith("Default")}


def main() -> None:
    known, mistakes = suggested(), []
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *PLACES]
    files = subprocess.run(listing, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    for file in (name for name in files.splitlines() if (ROOT / name).is_file()):
        for number, line in enumerate((ROOT / file).read_text(errors="replace").splitlines(), 1):
            others = {*HOSTED.findall(line), *OLLAMA.findall(line)} - known - FACTS.get(file, set())
            mistakes += [f"{file}:{number}: error: the model {name} is not in {LIST}" for name in sorted(others)]
    if mistakes:
        sys.exit("\n".join(mistakes))


if __name__ == "__main__":
    main()
