"""The indexes of a project without a lock."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

from meshnode._install._lists import index_options
from meshnode._install._support import address, name_of, private, read_toml, warn
from meshnode._install._tools import pip_file_setting, pip_setting


class UvIndexes:
    """The indexes in one table of uv's settings. An `explicit` index serves only the packages that name it."""

    def __init__(self, uv: dict[str, Any]) -> None:
        entries, tables = [each for each in uv.get("index", []) if not each.get("explicit")], (uv.get("pip", {}), uv)
        defaults = [each.get("url") for each in entries if each.get("default")]
        self.default = private(defaults + [table.get("index-url") for table in tables])
        further = [url for table in tables for key in ("extra-index-url", "find-links") for url in table.get(key, [])]
        self.further = private([each.get("url") for each in entries if not each.get("default")] + further)
        self.links = [url for table in tables for url in table.get("find-links", [])]
        self.links += [each.get("url") for each in entries if each.get("format") == "flat"]
        # uv finds an index's credentials by its name.
        self.names = {each.get("url"): each["name"] + "=" for each in entries if "name" in each}
        self.all = self.default + self.further


class Indexes:
    """The indexes that a project names. pip, uv and Poetry each read only their own settings."""

    def __init__(self, tools: dict[str, Any], lines: list[str], variables: list[str]) -> None:
        self.given = {name: os.environ[name] for name in variables if os.environ.get(name)}
        # The node's variable would win over that file, and uv does not read it.
        if url := pip_file_setting("index-url", [self.given.get("PIP_CONFIG_FILE", "")]):
            self.given.setdefault("PIP_INDEX_URL", url)
        options = index_options(lines)
        self.listed = private(url for _, url in options)
        self.listed_links = [url for name, url in options if name == "-f"]
        # For pip, each --index-url replaces all earlier indexes, also those of the node.
        current = options[max((number for number, each in enumerate(options) if each[0] == "-i"), default=0) :]
        self.listed_default = [url for name, url in current if name == "-i"]
        self.listed_extra = [url for name, url in options if name == "--extra-index-url"]
        self.current_extra = [url for name, url in current if name == "--extra-index-url"]
        # uv ignores the options among constraints, and a variable can make it ignore the project's settings.
        has_hidden = options != index_options([line for line in lines if not line.startswith("-c ")])
        self.uv_reads_all = not (has_hidden or os.environ.get("UV_NO_CONFIG") or os.environ.get("UV_CONFIG_FILE"))
        # Then no index can replace a package.
        self.is_pinned = any("--hash" in line or "--no-index" in line.split() for line in lines)

        own_file, in_project = Path("uv.toml"), UvIndexes(tools.get("uv", {}))
        self.uv = UvIndexes(read_toml(own_file)) if own_file.exists() else in_project

        poetry = tools.get("poetry", {})
        used = {entry.get("source") for _, entry in poetry_entries(poetry)}
        others = [
            each for each in poetry.get("source", []) if each.get("priority") != "explicit" or each["name"] in used
        ]
        others += tools.get("pdm", {}).get("source", []) + tools.get("rye", {}).get("sources", [])
        of_pdm = read_toml(Path("pdm.toml")).get("pypi", {})
        others += [of_pdm, *(each for each in of_pdm.values() if isinstance(each, dict))]
        self.foreign = private(each.get("url") for each in others + read_toml(Path("Pipfile")).get("source", []))
        # Beside a uv.toml, uv ignores the indexes of pyproject.toml.
        self.foreign += [] if self.uv.all else in_project.all
        # Poetry itself asks the other indexes first.
        fallbacks = [each for each in others if each.get("priority") in ("supplemental", "secondary")]
        self.fallbacks = private(each.get("url") for each in fallbacks if each["name"] not in used)

    def _variables(self, *names: str) -> list[str]:
        return [url for name in names for url in self.given.get(name, "").split()]

    def addresses(self) -> list[str]:
        given = self._variables(*(name for name in self.given if name.endswith(("INDEX", "INDEX_URL", "FIND_LINKS"))))
        return [address(url) for url in given + self.listed + self.uv.all + self.foreign]

    def _default(self) -> list[str]:
        """The index that replaces the node's default index, if the project names one."""
        given = self._variables("UV_DEFAULT_INDEX", "UV_INDEX_URL")
        return (given + private(self.listed_default) + self.uv.default + self._variables("PIP_INDEX_URL"))[:1]

    def _default_of_pip(self) -> list[str]:
        given = self._variables("PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL")
        return (self.listed_default + given + self.uv.default + pip_setting("index-url"))[:1]

    def _extra_of_pip(self) -> list[str]:
        return self.current_extra + ([] if self.listed_default else pip_setting("extra-index-url"))

    def _preferred_by_pip(self) -> list[str]:
        """The indexes whose packages pip does not replace. It takes the highest version of any index."""
        urls = self._default_of_pip() + self.listed_links + self._variables("PIP_FIND_LINKS")
        if self.is_pinned:
            return urls + self._extra_of_pip()
        if private(self._default()) and self._rivals(self._extra_of_pip()):
            return []
        return urls + [url for url in self._extra_of_pip() if address(url) in map(address, self.fallbacks)]

    def only_for_uv(self) -> list[str]:
        """The indexes that must be asked before others. pip has no such order."""
        extra = [url for url in self.foreign if address(url) in map(address, self.listed_extra + self._extra_of_pip())]
        further = self.uv.further + private(self._variables("UV_INDEX", "UV_EXTRA_INDEX_URL", "UV_FIND_LINKS"))
        return further + self._without(private(self._default()) + extra, self._preferred_by_pip())

    def _rivals(self, urls: list[str]) -> list[str]:
        """The addresses of those that the project does not name, if it names any."""
        own = self.addresses() + [address(url) for url in self.listed_extra]
        return sorted(set(map(address, urls)) - set(own)) if self.addresses() else []

    def _warn_of_rivals(self, urls: list[str]) -> None:
        """The node's further indexes stay, since other packages may need them."""
        if rivals := self._rivals(urls):
            warn(
                f"the node also has its index {rivals[0]}, which may serve a package that the project's indexes lack; "
                "pin hashes, or deploy a uv.lock that is up to date"
            )

    def configure_uv(self) -> None:
        home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
        files = Path(home, "uv/uv.toml"), Path("/etc/uv/uv.toml"), Path(os.environ.get("UV_CONFIG_FILE", ""))
        of_node = [url for file in files if os.path.isfile(file) for url in UvIndexes(read_toml(file)).further]
        of_node += [url for name in ("UV_INDEX", "UV_EXTRA_INDEX_URL") for url in os.getenv(name, "").split()]
        self._warn_of_rivals(of_node)
        for name, separator in ("EXTRA_INDEX_URL", " "), ("FIND_LINKS", ","):
            if f"PIP_{name}" in self.given and f"UV_{name}" not in self.given:
                os.environ[f"UV_{name}"] = separator.join(self._variables(f"PIP_{name}"))
        extra = self._variables("UV_EXTRA_INDEX_URL") or self._variables("PIP_EXTRA_INDEX_URL")
        further = self._variables("UV_INDEX") + extra + self.listed_extra + self.uv.further
        for url in self._default():
            self._set_default(url, "UV_DEFAULT_INDEX", "UV_INDEX_URL")
        if self._rivals(of_node) or not self.uv_reads_all:
            self._ask_first(further + [os.environ.get("UV_DEFAULT_INDEX", url) for url in self._default()])
        links = self.listed_links + self._variables("UV_FIND_LINKS", "PIP_FIND_LINKS")
        self._require_all(further + self._default() + links)

    def configure_pip(self) -> None:
        self._warn_of_rivals(pip_setting("extra-index-url"))
        for url in (self._variables("PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL") + self.uv.default)[:1]:
            self._set_default(url, "PIP_INDEX_URL")
        used = self._preferred_by_pip()
        self._require(self.only_for_uv(), used, "deploy a uv.lock that is up to date, or install uv on the node")
        self._require_all(used)

    def _require_all(self, used: list[str]) -> None:
        # Only uv's own variables may override its default index.
        is_overridden = self.is_pinned or self._variables("UV_DEFAULT_INDEX", "UV_INDEX_URL")
        self._require(
            ([] if is_overridden else self.uv.default[:1]) + self.foreign,
            used,
            "name it with the only --index-url in a requirements.txt",
        )

    def _ask_first(self, urls: list[str]) -> None:
        """uv takes a package from the first index that has it, and would begin with those of the node."""
        named = [self.uv.names.get(url, "") + os.path.expandvars(url) for url in urls if url not in self.uv.links]
        if named:
            os.environ["UV_INDEX"] = " ".join(dict.fromkeys(named + os.environ.get("UV_INDEX", "").split()))
        if "UV_INDEX_STRATEGY" not in self.given:
            os.environ.pop("UV_INDEX_STRATEGY", None)

    def _set_default(self, url: str, *names: str) -> None:
        """The node's variables would win over the project's files. They stay if they add credentials to the URL."""
        values = [os.environ.pop(name, "") for name in names] + [self.given.get("PIP_INDEX_URL", "")]
        same = [value for value in values if "@" in value and address(value) == address(url)]
        is_read = self.uv_reads_all and url in (self.listed_default or self.uv.default)
        if same or not is_read or names[0].startswith("PIP"):
            os.environ[names[0]] = (same or [os.path.expandvars(url)])[0]
        print(f"the project's default index is {address(url)}", file=sys.stderr)

    @staticmethod
    def _without(urls: list[str], others: list[str]) -> list[str]:
        return [url for url in urls if address(url) not in map(address, others)]

    def _require(self, urls: list[str], used: list[str], fix: str) -> None:
        if unread := sorted(map(address, self._without(urls, used))):
            sys.exit(
                f"the project names the index {unread[0]} in a setting that this node's installer does not read or "
                f"does not prefer, and another index may have other packages of the same names; {fix}"
            )


def poetry_entries(poetry: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    """The dependencies that have more than a version, by name."""
    lists = {name: each if isinstance(each, list) else [each] for name, each in poetry.get("dependencies", {}).items()}
    return [(name_of(name), entry) for name, entries in lists.items() for entry in entries if isinstance(entry, dict)]
