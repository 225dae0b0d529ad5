"""docs/reference/cli.md, made from the program's own help."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

HEAD = """\
# Command line

<!-- Generated from the program's help by scripts/references. -->

The `meshnode` program is both the daemon and its client. `meshnode help COMMAND` prints the same facts.
[Conventions](cli-conventions.md) covers exit codes, values, the choice of a node, `dev` and the daemon's settings.

Every command takes the [node flags](#node-flags) and the [output flag](#output-flag), unless its section says
otherwise."""
NODE_FLAGS = ("--node", "--data-dir", "--token-file", "--ca-file")
USUAL_FLAGS = ("Node flags", "Output flag")
DATA_ALIAS = "The same as --data-dir."
DATA_NOTE = "`--data` is the same as `--data-dir`, except where it is the body of a message."
# The help of a positional argument that says no more than the line of usage does.
OBVIOUS = re.compile(
    r"(Its name|The (name|id) of (the|an?) \w+|The \w+'s (name|paths?)|The actors' paths|The key|bash, zsh or fish)\."
)


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout


def prose(text: str) -> str:
    """Help text as Markdown: quoted commands and flags become code, and nothing else is markup."""
    code = r"(?<!\w)['`]([^'`\n]+)['`](?!\w)|(?<![\w-])(--?[a-z][a-z-]*(?: json)?|MESHNODE_\w+)"
    parts = re.split(code, text)
    return "".join(
        f"`{part}`" if index % 3 else re.sub(r"([*<>\[\]~`$\\])", r"\\\1", part)
        for index, part in enumerate(parts)
        if part
    )


def label(argument: Json) -> str:
    names = [("--" if name["kind"] == "long" else "-") + name["name"] for name in argument.get("names", [])]
    value = "" if argument["kind"] == "flag" else argument.get("valueName", "")
    value = "|".join(argument.get("allValues") or [value if "|" in value else value.upper()])
    return f"{', '.join(names)} {value}".strip()


def meaning(argument: Json) -> str:
    default = f"Default `{argument['defaultValue']}`." if argument.get("defaultValue") else ""
    return " ".join(filter(None, [prose(argument.get("abstract", "")), prose(argument.get("discussion", "")), default]))


def table(rows: list[tuple[str, str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|").replace("\n", " ") for cell in row) + " |" for row in rows]
    return "\n".join(["| argument | meaning |", "|---|---|", *lines])


def argument_table(arguments: list[Json]) -> str:
    """A flag and its negation have the same help, so they share a row. A single row needs no table."""
    labels = [label(each) for each in arguments]
    rows = []
    for name, each in zip(labels, arguments, strict=True):
        if (negation := name.replace("--", "--no-", 1)) != name and negation in labels:
            rows.append((f"`{name}`, `{negation}`", meaning(each)))
        elif not (name.startswith("--no-") and name.replace("--no-", "--", 1) in labels):
            rows.append((f"`{name}`", meaning(each)))
    return ": ".join(rows[0]) if len(rows) == 1 else table(rows)


def link(text: str, heading: str) -> str:
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


def children(command: Json) -> list[Json]:
    return [each for each in command.get("subcommands", []) if each["shouldDisplay"] and each["commandName"] != "help"]


def arguments_of(command: Json) -> list[Json]:
    builtin = ("Show the version.", "Show help information.")
    shown = [each for each in command.get("arguments", []) if each["shouldDisplay"]]
    return [each for each in shown if each.get("abstract") not in builtin]


def usage(command: Json, path: str) -> str:
    words = [path]
    for each in arguments_of(command):
        word = label(each).split(", ")[-1]
        word += "..." if each["isRepeating"] and "..." not in word else ""
        if not each["isOptional"]:
            words.append(word)
        elif each["kind"] == "positional":
            words.append(f"[{word}]")
    return " ".join(words)


def enumeration(words: list[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def arguments_text(
    command: Json, shared: dict[str, list[Json]], earlier: dict[str, list[Json]], path: str
) -> list[str]:
    """Describes the arguments that are new, and links to the others. It adds its table to `earlier`."""
    own = [each for each in arguments_of(command) if each.get("abstract") != DATA_ALIAS]
    taken = [name for name, flags in shared.items() if all(flag in own for flag in flags)]
    own = [each for each in own if not any(each in shared[name] for name in taken)]
    own = [each for each in own if each["kind"] != "positional" or not OBVIOUS.fullmatch(each.get("abstract", ""))]
    links = [f"the {link(name.lower(), name)}" for name in taken if name not in USUAL_FLAGS]
    repeats = {other: [each for each in own if each in listed] for other, listed in earlier.items()}
    other = max(repeats, key=lambda name: len(repeats[name]), default="")
    # A single row is quicker to read than to look up.
    if len(repeats.get(other, [])) > 1:
        names = [f"`{label(each)}`" for each in repeats[other]]
        title = other.removeprefix("meshnode ")
        links.append(f"{enumeration(names)} as in {link(f'`{title}`', other)}")
        own = [each for each in own if each not in repeats[other]]
    earlier[path] = own
    sentences = [f"It {'also takes' if own else 'takes'} {', and '.join(links)}."] if links else []
    if lacking := [name.lower() for name in USUAL_FLAGS if name not in taken]:
        sentences.append(f"It has no {' and no '.join(lacking)}.")
    return [argument_table(own) if own else "", " ".join(sentences)]


def sections(command: Json, path: str, shared: dict[str, list[Json]], earlier: dict[str, list[Json]]) -> Iterator[str]:
    yield f"{'#' * min(4, 2 + path.count(' '))} {path}"
    facts = [] if children(command) or usage(command, path) == path else [f"`{usage(command, path)}`:"]
    facts.append(prose(command.get("abstract", "")))
    if default := command.get("defaultSubcommand"):
        facts.append(f"The default is `{default}`.")
    facts += [f"Also called `{alias}`." for alias in command.get("aliases", [])]
    yield " ".join(facts)
    for paragraph in filter(None, command.get("discussion", "").split("\n\n")):
        # Line breaks within a paragraph are those of an example.
        yield f"```text\n{paragraph}\n```" if "\n" in paragraph else prose(paragraph)
    if not children(command):
        yield from arguments_text(command, shared, earlier, path)
    for child in children(command):
        yield from sections(child, f"{path} {child['commandName']}", shared, earlier)


def shared_flags(commands: dict[str, Json]) -> dict[str, list[Json]]:
    """Sets of flags that are described once. A command that has all flags of a set links to it."""
    status = arguments_of(commands["status"])
    (listing,) = [each for each in children(commands["runs"]) if each["commandName"] == "list"]
    return {
        "Node flags": [each for each in status if label(each).split()[0] in NODE_FLAGS],
        "Output flag": [each for each in status if "--format" in label(each)],
        "Filter flags": [each for each in arguments_of(listing) if each.get("sectionTitle") == "Filter"],
        "Daemon flags": arguments_of(commands["start"]),
    }


def page(program: Path) -> str:
    root = json.loads(output(program, "--experimental-dump-help"))["command"]
    commands = {each["commandName"]: each for each in children(root)}
    # Only the printed help has the groups.
    listed = re.findall(r"(?m)^(\w+) SUBCOMMANDS:\n((?: .*\n)+)", output(program, "--help"))
    groups = {title.capitalize(): re.findall(r"(?m)^  ([\w-]+)", lines) for title, lines in listed}
    if ungrouped := commands.keys() - {name for names in groups.values() for name in names}:
        raise SystemExit(f"references: put {', '.join(sorted(ungrouped))} into a group of Meshnode.swift")
    shared = shared_flags(commands)
    index = [
        f"- **{title}:** " + ", ".join(link(f"`{name}`", f"meshnode {name}") for name in names)
        for title, names in groups.items()
    ]
    parts = [HEAD, "\n".join(index)]
    earlier: dict[str, list[Json]] = {}
    for title, names in groups.items():
        parts.append(f"## {title} commands")
        for name in names:
            parts += sections(commands[name], f"meshnode {name}", shared, earlier)
    parts.append("## Shared flags")
    for title, flags in shared.items():
        parts += [f"### {title}", argument_table(flags), DATA_NOTE if title == "Node flags" else ""]
    return "\n\n".join(filter(None, parts)) + "\n"
