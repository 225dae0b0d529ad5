"""What a client that gives up says about its run."""

from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer as Server

from meshnode import AgentMesh, MeshTimeout


@pytest.mark.parametrize(
    ("first", "accepted", "hint"), [("no", "no", "no run was started"), ("unknown", None, "may have started")]
)
@pytest.mark.parametrize("verb", ["call", "start"])
async def test_a_run_that_was_always_refused_does_not_go_on(
    verb: str, first: str, accepted: str | None, hint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers, clock = [first], SimpleNamespace(monotonic=lambda: 0)

    async def contract(_: web.Request) -> web.Response:
        return web.json_response({"name": "busy"})

    async def refuse(_: web.Request) -> web.Response:
        error = {"code": "overloaded", "message": "too many wait", "accepted": answers.pop() if answers else "no"}
        return web.json_response({"error": error}, status=429)

    def backoff(failures: int) -> float:
        """The deadline passes during the pause after the first try, and not during a request."""
        clock.monotonic = lambda: 600
        return 0

    monkeypatch.setattr("meshnode._network._http.backoff", backoff)
    monkeypatch.setattr("meshnode._network._deadline.time", clock)
    app = web.Application()
    app.add_routes([web.get("/v1/agents/busy", contract), web.post("/v1/agents/busy/run", refuse)])
    async with Server(app, host="127.0.0.1") as server, AgentMesh(str(server.make_url(""))) as mesh:
        with pytest.raises(MeshTimeout, match="too many wait") as caught:
            await getattr(mesh, verb)("busy", 1, timeout=600)
    assert caught.value.details.get("accepted") == accepted
    assert hint in str(caught.value)
    assert caught.value.details["idempotency_key"]
