"""Finding the node."""

import json
from pathlib import Path

import pytest

from meshnode import AgentMesh
from meshnode._network._address import Address, find_nodes


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("MESHNODE_NODE", raising=False)
    monkeypatch.delenv("MESHNODE_ADMIN_TOKEN", raising=False)
    monkeypatch.setenv("MESHNODE_DATA", str(tmp_path))


def test_a_url_beats_the_data_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    assert find_nodes() == [Address(socket=f"{tmp_path}/api.sock")]
    monkeypatch.setenv("MESHNODE_NODE", "a:1, http://[::1]/")
    monkeypatch.setenv("MESHNODE_ADMIN_TOKEN", "x,y")
    assert find_nodes() == [Address("http://a:1", token="x"), Address("http://[::1]:7950", token="y")]
    with pytest.raises(ValueError, match="2 tokens for 3 nodes"):
        find_nodes("a,b,c")


def test_a_key_without_a_node_finds_no_local_mesh(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("MESHNODE_NODE", raising=False)
    monkeypatch.delenv("MESHNODE_DATA", raising=False)
    monkeypatch.setenv("MESHNODE_API_KEY", "mnk_shop")
    with pytest.raises(ValueError, match="set MESHNODE_NODE"):
        find_nodes(None, None, None, None)


def test_the_token_of_a_directory_goes_only_to_its_node(tmp_path: Path) -> None:
    (tmp_path / "addresses.json").write_text(json.dumps({"http": "0.0.0.0:7950"}))
    (tmp_path / "admin.token").write_text("secret\n")
    assert [node.token for node in find_nodes("localhost,localhost:1,elsewhere")] == ["secret", None, None]


@pytest.mark.parametrize("url", ["nats://localhost:4222", "http://a/path", "http://user@a", "a:port", ","])
def test_a_malformed_url_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match="http://HOST:PORT"):
        AgentMesh(url)
