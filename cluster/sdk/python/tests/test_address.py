"""Finding the node."""

import json
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from meshnode import AgentMesh, ConnectionDenied
from meshnode._network._address import Address, find_nodes
from meshnode._network._http import Transport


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


async def test_a_client_finds_the_token_of_a_restarted_node_again(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("meshnode._network._http._LOOKUP_SECONDS", 0)
    addresses, tokens = tmp_path / "addresses.json", []

    async def answer(request: web.Request) -> web.Response:
        tokens.append(request.headers.get("Authorization"))
        if len(tokens) == 1:
            addresses.unlink()
            return web.Response(status=503)
        addresses.write_text(bound)
        denial = {"error": {"code": "connection_denied", "message": "no token"}}
        return web.json_response({}) if tokens[-1] else web.json_response(denial, status=401)

    (app := web.Application()).router.add_get("/v1/status", answer)
    async with TestServer(app) as server:
        addresses.write_text(bound := json.dumps({"http": f"127.0.0.1:{server.port}"}))
        (tmp_path / "admin.token").write_text("secret")
        owner = Transport(lambda: find_nodes(f"127.0.0.1:{server.port}"))
        stranger = Transport(lambda: find_nodes(f"127.0.0.1:{server.port}", tmp_path / "other"))
        assert await owner.get("/v1/status") == {}
        assert tokens == ["Bearer secret", None, "Bearer secret"]
        with pytest.raises(ConnectionDenied):
            await stranger.get("/v1/status")
        await owner.close()
        await stranger.close()


@pytest.mark.parametrize("url", ["nats://localhost:4222", "http://a/path", "http://user@a", "a:port", ","])
def test_a_malformed_url_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match="http://HOST:PORT"):
        AgentMesh(url)
