"""An MCP server's temporary failures: a request is sent again only if it cannot have had an effect."""

import time
import unittest
from typing import Any

from memory_support import MemoryCase
from scripted import Status
from service_mocks import Request, Service, mcp

LOOKED = '["look", {}]'


class Retries(MemoryCase):
    def flaky(self, failures: dict[str, list[Status | None]], **fields: Any) -> str:
        """An agent whose server answers the first requests of each method with these failures. None is no failure."""

        def answer(request: Request) -> Status:
            self.times.append((method := request.body.get("method"), time.monotonic()))
            failure = failures[method].pop(0) if failures.get(method) else None
            return failure or mcp(request, session="one")

        self.times: list[tuple[str, float]] = []
        server = self.enterContext(Service(answer))
        return self.agent_with({"name": "crm", "type": "mcp_http", "url": f"{server.url}/mcp", **fields})

    def times_of(self, method: str) -> list[float]:
        return [at for name, at in self.times if name == method]

    def test_a_listing_and_its_handshake_are_tried_again(self) -> None:
        for failures in [
            {"tools/list": [Status(503), Status(502)]},
            {"tools/list": [Status(202)]},
            {"initialize": [Status(429)], "notifications/initialized": [Status(500)]},
        ]:
            self.assertEqual(self.use(self.flaky(failures), "look"), LOOKED)
            self.assertFalse(any(failures.values()))

    def test_the_servers_pause_is_kept_within_the_timeout(self) -> None:
        self.assertEqual(self.use(self.flaky({"tools/list": [Status(429, "", {"Retry-After": 1})]}), "look"), LOOKED)
        first, second = self.times_of("tools/list")
        self.assertGreaterEqual(second - first, 1)
        agent = self.flaky({"tools/list": [Status(429, "", {"Retry-After": 3600})]})
        self.assertIn("HTTP 429", self.ask(agent, status="failed")["error"]["message"])
        self.assertEqual(len(self.times_of("tools/list")), 1)

    def test_a_lasting_failure_ends_with_its_cause(self) -> None:
        for status, attempts in [(503, 5), (401, 1), (501, 1)]:
            error = self.ask(self.flaky({"tools/list": [Status(status, "no")] * 9}), status="failed")["error"]
            self.assertIn(f"'crm' answered HTTP {status}: no", error["message"])
            self.assertNotIn("mcp_", str(error.get("details")))
            self.assertEqual(len(self.times_of("tools/list")), attempts)

    def test_a_call_that_has_arrived_is_not_repeated(self) -> None:
        for status in (429, 500, 502, 503, 504):
            self.assertIn(f"HTTP {status}", self.use(self.flaky({"tools/call": [Status(status)]}), "look"))
            self.assertEqual(len(self.times_of("tools/call")), 1)

    def test_a_call_waits_for_a_new_session(self) -> None:
        # With 404, the server says that it has forgotten the session, and has not executed the call.
        failures = {"initialize": [None, Status(503)], "tools/call": [Status(404)]}
        self.assertEqual(self.use(self.flaky(failures), "look"), LOOKED)
        self.assertEqual((len(self.times_of("initialize")), len(self.times_of("tools/call"))), (3, 2))

    def test_a_token_is_asked_for_again(self) -> None:
        # Each token expires at once, so every message needs one. The fourth message is the call.
        grants = [Status(429, "", {"Retry-After": 1}), None, None, None, Status(503)]
        metadata = [Status(503)] * 3
        asked: list[float] = []

        def authorize(request: Request) -> Any:
            if request.path != "/token":
                return metadata.pop() if metadata else {"issuer": issuer.url, "token_endpoint": f"{issuer.url}/token"}
            asked.append(time.monotonic())
            return (grants.pop(0) if grants else None) or {"access_token": "issued-token", "expires_in": 0}

        issuer = self.enterContext(Service(authorize))
        oauth = {"client_id": "mesh", "client_secret_env": "MODEL_KEY", "issuer": issuer.url}
        self.assertEqual(self.use(self.flaky({}, oauth=oauth), "look"), LOOKED)
        self.assertEqual((grants, metadata, len(self.times_of("tools/call"))), ([], [], 1))
        self.assertGreaterEqual(asked[1] - asked[0], 1)

    def test_a_refused_client_is_not_tried_again(self) -> None:
        issuer = self.enterContext(Service(lambda _: Status(403, {"error": "access_denied"})))
        oauth = {"client_id": "mesh", "client_secret_env": "MODEL_KEY", "token_url": issuer.url}
        self.assertIn("access_denied", self.ask(self.flaky({}, oauth=oauth), status="failed")["error"]["message"])
        self.assertEqual(len(issuer.requests), 1)


if __name__ == "__main__":
    unittest.main()
