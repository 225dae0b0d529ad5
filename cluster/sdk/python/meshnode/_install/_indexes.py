"""The indexes of a project without a lock."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from typing import Any

from meshnode._install._support import address, name_of, private, read_toml, warn
from meshnode._install._tools import pip_setting


class Indexes:
    """The indexes that a project names. pip, uv and Poetry each read only their own settings."""

    def __init__(self, tools: dict[str, Any], lines: list[str], variables: list[str]) -> None:
        self.given = {name: os.environ[name] for name in variables if os.environ.get(name)}
        options = [re.match(r"(-i|--index-url|--extra-index-url|-f|--find-links)[\s=]*(\S+)", line) for line in lines]
        self.listed = private(found[2] for found in options if found)
        self.listed_default = private(found[2] for found in options if found and found[1] in ("-i", "--index-url"))

        uv = read_toml(Path("uv.toml")) or tools.get("uv", {})
        entries, tables = [each for each in uv.get("index", []) if not each.get("explicit")], (uv.get("pip", {}), uv)
        defaults = [each.get("url") for each in entries if each.get("default")]
        self.uv_default = private(defaults + [table.get("index-url") for table in tables])
        further = [url for table in tables for key in ("extra-index-url", "find-links") for url in table.get(key, [])]
        self.uv_further = private([each.get("url") for each in entries if not each.get("default")] + further)

        poetry = tools.get("poetry", {})
        used = {entry.get("source") for _, entry in poetry_entries(poetry)}
        others = [
            each for each in poetry.get("source", []) if each.get("priority") != "explicit" or each["name"] in used
        ]
        others += tools.get("pdm", {}).get("source", []) + tools.get("rye", {}).get("sources", [])
        self.foreign = private(each.get("url") for each in others + read_toml(Path("Pipfile")).get("source", []))

    def _variables(self, *names: str) -> list[str]:
        return [url for name in names for url in self.given.get(name, "").split()]

    def addresses(self) -> list[str]:
        given = self._variables(*(name for name in self.given if name.endswith(("INDEX", "INDEX_URL", "FIND_LINKS"))))
        return [address(url) for url in given + self.listed + self.uv_default + self.uv_further + self.foreign]

    def only_for_uv(self) -> list[str]:
        """The indexes that uv asks before its default one. pip has no such order."""
        return self.uv_further + private(self._variables("UV_INDEX", "UV_EXTRA_INDEX_URL", "UV_FIND_LINKS"))

    def _warn_of_rivals(self, urls: list[str]) -> None:
        """The node's further indexes stay, since other packages may need them."""
        if (own := self.addresses()) and (rivals := sorted(set(map(address, urls)) - set(own))):
            warn(
                f"the node also asks its index {rivals[0]}, whose packages can replace those of the project's index; "
                "pin hashes, or deploy a uv.lock that is up to date"
            )

    def configure_uv(self) -> None:
        self._warn_of_rivals(
            [url for name in ("UV_INDEX", "UV_EXTRA_INDEX_URL") for url in os.getenv(name, "").split()]
        )
        for name, separator in ("EXTRA_INDEX_URL", " "), ("FIND_LINKS", ","):
            if f"PIP_{name}" in self.given and f"UV_{name}" not in self.given:
                os.environ[f"UV_{name}"] = separator.join(self._variables(f"PIP_{name}"))
        defaults = self._variables("UV_DEFAULT_INDEX", "UV_INDEX_URL") + self.listed_default + self.uv_default
        if wanted := defaults + self._variables("PIP_INDEX_URL"):
            self._set_default(wanted[0], "UV_DEFAULT_INDEX", "UV_INDEX_URL")
        known = self.listed + self.uv_default + self.uv_further + self._variables(*self.given)
        self._require(self.foreign, known, "name it with --index-url in a requirements.txt")

    def configure_pip(self) -> None:
        self._warn_of_rivals(pip_setting("extra-index-url"))
        defaults = self._variables("PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL") + self.uv_default
        if defaults:
            self._set_default(defaults[0], "PIP_INDEX_URL")
        known = self.listed + self._variables("PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS")
        known.append(os.environ.get("PIP_INDEX_URL", ""))
        self._require(self.only_for_uv(), known, "deploy a uv.lock that is up to date, or install uv on the node")
        self._require(self.foreign, known, "name it with --index-url in a requirements.txt")

    def _set_default(self, url: str, *names: str) -> None:
        """The node's variables would win over the project's files. They stay if they add credentials to the URL."""
        values = [os.environ.pop(name, "") for name in names] + [self.given.get("PIP_INDEX_URL", "")]
        same = [value for value in values if "@" in value and address(value) == address(url)]
        if same or url not in self.listed_default + self.uv_default or names[0].startswith("PIP"):
            os.environ[names[0]] = (same or [url])[0]
        print(f"the project's default index is {address(url)}", file=sys.stderr)

    @staticmethod
    def _require(urls: list[str], known: list[str], fix: str) -> None:
        if unread := sorted({address(url) for url in urls} - {address(url) for url in known}):
            sys.exit(
                f"the project names the index {unread[0]} in a setting that this node's installer does not read, "
                f"and another index may have other packages of the same names; {fix}"
            )


def poetry_entries(poetry: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    """The dependencies that have more than a version, by name."""
    lists = {name: each if isinstance(each, list) else [each] for name, each in poetry.get("dependencies", {}).items()}
    return [(name_of(name), entry) for name, entries in lists.items() for entry in entries if isinstance(entry, dict)]
