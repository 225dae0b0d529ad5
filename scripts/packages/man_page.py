"""meshnode(1), made from the program's own help so that the two cannot differ."""

import json
from collections.abc import Iterator
from typing import Any

from bundle import Bundle, run

FILES = {
    "/etc/meshnode/meshnode.env": "Settings of the service, as MESHNODE_* variables.",
    "/etc/meshnode/definitions/": "Definitions that the service applies, also when they change.",
    "/var/lib/meshnode/": "The node's data. Removing or purging the package keeps it.",
    "/usr/share/meshnode/gpu.conf": "A systemd drop-in for nodes with NVIDIA GPUs.",
    "/usr/share/meshnode/gpu-amd-intel.conf": "A systemd drop-in for nodes with AMD or Intel GPUs.",
    "/lib/systemd/system/meshnode.service.d/10-sandbox.conf": "Allows what the sandbox for tools needs.",
    "/usr/share/meshnode/apparmor/meshnode": "The AppArmor profile that the sandbox needs on Ubuntu 24.04.",
}


def escaped(text: str) -> str:
    """Text that roff prints as it is, with its line breaks."""
    lines = text.replace("\\", r"\e").replace("-", r"\-").splitlines()
    return "\n.br\n".join(r"\&" + line for line in lines)


def label(argument: dict[str, Any]) -> str:
    names = [("--" if name["kind"] == "long" else "-") + name["name"] for name in argument.get("names", [])]
    value = "" if argument["kind"] == "flag" else argument.get("valueName", "").upper()
    return f"{', '.join(names)} {value}".strip()


def entry(term: str, text: str) -> str:
    return f".TP\n\\fB{escaped(term)}\\fR\n{escaped(text)}"


def sections(command: dict[str, Any], path: str) -> Iterator[str]:
    for child in command.get("subcommands", []):
        if not child.get("shouldDisplay", True) or child["commandName"] == "help":
            continue
        name = f"{path} {child['commandName']}"
        yield f'.SS "{escaped(name)}"'
        yield "\n.PP\n".join(escaped(child[part]) for part in ("abstract", "discussion") if child.get(part))
        for argument in child.get("arguments", []):
            if argument["shouldDisplay"] and argument.get("valueName") not in ("help", "version"):
                yield entry(label(argument), argument.get("abstract", ""))
        yield from sections(child, name)


def man_page(bundle: Bundle) -> str:
    root = json.loads(run(bundle.program, "--experimental-dump-help"))["command"]
    lines = [
        f'.TH MESHNODE 1 "" "meshnode {bundle.version}"',
        ".SH NAME",
        "meshnode \\- run AI agents and other durable actors on a mesh of machines",
        ".SH SYNOPSIS",
        "\\fBmeshnode\\fR \\fICOMMAND\\fR [\\fIOPTIONS\\fR]",
        ".SH COMMANDS",
        *sections(root, "meshnode"),
        ".SH FILES",
        *(entry(path, text) for path, text in FILES.items()),
    ]
    return "\n".join(filter(None, lines)) + "\n"
