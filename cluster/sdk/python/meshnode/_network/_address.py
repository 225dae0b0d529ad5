"""Finds the nodes to talk to, by the same rules as the command line."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import ssl
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from urllib.parse import urlsplit

from .._siphash import siphash

_DEV_NODES = ("alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta", "iota")


@dataclass(frozen=True)
class Address:
    url: str = "http://node"
    socket: str | None = None
    token: str | None = field(default=None, repr=False)
    ca_file: str | None = None
    namespace: str | None = None
    awaits_token: bool = field(default=False, compare=False)
    """Its token has come from a data directory, which names no node while that one restarts."""

    @property
    def headers(self) -> dict[str, str]:
        """What every request to it carries."""
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        return headers | ({"Meshnode-Namespace": self.namespace} if self.namespace else {})

    def __str__(self) -> str:
        return self.socket or self.url


def find_nodes(
    nodes: str | Sequence[str] | None = None,
    data: str | os.PathLike[str] | None = None,
    token: str | None = None,
    ca_file: str | os.PathLike[str] | None = None,
    namespace: str | None = None,
) -> list[Address]:
    """Arguments beat the environment, and URLs beat a data directory. A dev mesh is used only if nothing is named."""
    namespace = os.environ.get("MESHNODE_NAMESPACE") if namespace is None else namespace
    if namespace and not (namespace.isascii() and namespace.isprintable()):
        raise ValueError(f"{namespace!r} is not the name of a namespace")
    return [replace(node, namespace=namespace or None) for node in _named_nodes(nodes, data, token, ca_file)]


def _named_nodes(
    nodes: str | Sequence[str] | None,
    data: str | os.PathLike[str] | None,
    token: str | None,
    ca_file: str | os.PathLike[str] | None,
) -> list[Address]:
    if nodes is None and data is None:
        nodes = os.environ.get("MESHNODE_NODE")
    named_data = data or os.environ.get("MESHNODE_DATA")
    directory = Path(named_data or _default_directory())
    if not nodes:
        if not named_data and (token or os.environ.get("MESHNODE_API_KEY")):
            raise ValueError("a key is given, but no node; set MESHNODE_NODE, or remove the key to be a local admin")
        directories = [directory, *_dev_siblings(directory)] if named_data else _dev_nodes() or [directory]
        return [Address(socket=str(each / "api.sock")) for each in directories]
    names = [name.strip() for name in (nodes.split(",") if isinstance(nodes, str) else nodes) if name.strip()]
    if not names:
        raise ValueError(f"{nodes!r} names no node; write it as http://HOST:PORT")
    token = token or os.environ.get("MESHNODE_API_KEY") or os.environ.get("MESHNODE_ADMIN_TOKEN", "")
    tokens = [each.strip() for each in token.split(",")]
    if len(tokens) not in (1, len(names)):
        raise ValueError(f"there are {len(tokens)} tokens for {len(names)} nodes; give one for all, or one for each")
    trusted = os.fspath(ca_file or os.environ.get("MESHNODE_CA_FILE", "")) or None
    return [_address(name, tokens[place % len(tokens)], directory, trusted) for place, name in enumerate(names)]


def _address(name: str, token: str, directory: Path, ca_file: str | None) -> Address:
    if name.startswith("unix:"):
        return Address(socket=name.removeprefix("unix:"))
    host, port = _host_and_port(name)
    scheme = "https" if name.lower().startswith("https://") else "http"
    url = f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"
    if scheme == "http":
        ca_file = None
    elif ca_file:
        tls_context(ca_file)
    return Address(url, token=token or _own_token(directory, host, port), ca_file=ca_file)


def tls_context(ca_file: str) -> ssl.SSLContext:
    """Trusts only the certificates in the file."""
    try:
        return ssl.create_default_context(cafile=ca_file)
    except OSError as error:
        raise ValueError(f"the CA file {ca_file} cannot be read, or has no PEM certificate: {error}") from None


def _host_and_port(name: str) -> tuple[str, int]:
    try:
        parts = urlsplit(name if "://" in name else f"http://{name}")
        is_bare = parts.path in ("", "/") and not (parts.query or parts.fragment or "@" in parts.netloc)
        if parts.scheme in ("http", "https") and parts.hostname and is_bare:
            return parts.hostname, parts.port or (443 if parts.scheme == "https" else 7950)
    except ValueError:
        pass
    raise ValueError(f"'{name}' is not the URL of a node; write it as http://HOST:PORT, https://HOST:PORT or unix:PATH")


def _own_token(directory: Path, host: str, port: int) -> str | None:
    """The directory's token, but only for its own node: it must not go to whatever listens elsewhere."""
    try:
        bound_host, bound_port = _host_and_port(json.loads((directory / "addresses.json").read_text())["http"])
        is_local = host in ("127.0.0.1", "::1", "localhost") and bound_host in ("0.0.0.0", "::", "127.0.0.1")
        if port == bound_port and (host == bound_host or is_local):
            return (directory / "admin.token").read_text().strip()
    except (OSError, ValueError, KeyError, TypeError):
        pass
    return None


def _default_directory() -> str:
    is_root = sys.platform != "win32" and os.geteuid() == 0
    return "/var/lib/meshnode" if is_root else os.environ.get("HOME", "/tmp") + "/.local/share/meshnode"


def _dev_nodes() -> list[Path]:
    """The listening nodes of the current project's `meshnode dev`, or else of the one that was started last."""
    home = os.environ.get("HOME")
    if not home or os.path.exists(_default_directory() + "/api.sock"):
        return []
    running = Path(home, ".local/share/meshnode-dev/running")
    try:
        latest = sorted(running.iterdir(), key=lambda link: link.lstat().st_mtime, reverse=True)
    except OSError:
        return []
    enclosing = [running / _project_key(project) for project in (Path.cwd(), *Path.cwd().parents)]
    for link in enclosing + latest:
        nodes = [node for name in _DEV_NODES if _is_listening(node := link.resolve() / name)]
        if nodes:
            return nodes
    return []


def _dev_siblings(directory: Path) -> list[Path]:
    """The other nodes of the dev mesh that a data directory belongs to."""
    if directory.name not in _DEV_NODES or not (directory.parent / "lock").exists():
        return []
    return [node for name in _DEV_NODES if name != directory.name and (node := directory.parent / name).is_dir()]


def _is_listening(directory: Path) -> bool:
    if sys.platform != "win32":
        with socket.socket(socket.AF_UNIX) as probe, contextlib.suppress(OSError):
            probe.settimeout(1)
            probe.connect(str(directory / "api.sock"))
            return True
    return False


def _project_key(project: Path) -> str:
    name = "".join(letter for letter in project.name if letter.isascii() and letter.isalnum())
    return f"{name[:12]}-{siphash(os.fsencode(project)) >> 32:08x}"
