"""What a tool does when its server refuses its credential, or asks it to wait."""

import time
import unittest

from agent_support import AgentCase
from scripted import Call, Status
from service_mocks import Service, mcp

KEY = "${secret:service}"


class Refusals(AgentCase):
    def service(self, answer):
        service = self.enterContext(Service(answer))
        self.request("PUT", "/v1/secrets/service", {"value": "tk-4Rt81Lq0xW2zz", "hosts": [service.url]})
        return service

    def call(self, tool, name="lookup"):
        """The run of a model that calls the tool once, and what the tool has told it."""
        model = self.model([Call(name, {"query": "a"})], ["done"])
        run = self.ask(self.agent(model, tools=[{"name": "lookup", **tool}]))
        return run, model.requests[-1].contents("tool")[0]

    def warnings(self, tool, **options):
        return [each["message"] for each in self.call(tool, **options)[0].get("warnings") or []]

    def test_a_refused_credential_is_a_warning_of_the_run(self):
        for status in 401, 403:
            url = self.service(lambda _, status=status: Status(status)).url
            for tool in [
                {"type": "webhook", "api_key": KEY},
                {"type": "webhook", "headers": {"X-Token": KEY}},
                {"type": "a2a", "api_key": KEY},
            ]:
                (warning,) = self.warnings({**tool, "url": url})
                self.assertIn(f"has refused the secret 'service' with HTTP {status}", warning)
            self.assertEqual(self.warnings({"type": "webhook", "url": url}), [])

    def test_also_when_an_mcp_server_refuses_it_after_the_listing(self):
        def answer(request):
            is_call = request.method == "POST" and request.body.get("method") == "tools/call"
            return Status(401) if is_call else mcp(request, {"find": {"type": "object"}})

        (warning,) = self.warnings({"type": "mcp_http", "url": self.service(answer).url, "api_key": KEY}, name="find")
        self.assertIn("the MCP server 'lookup' has refused the secret 'service' with HTTP 401", warning)

    def test_a_webhook_waits_as_its_server_asks(self):
        used_up = {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": str(int(time.time()))}
        answers = [Status(429, "", {"Retry-After": "1"}), Status(403, "", used_up), Status(200, "opened")]
        times = []
        service = self.service(lambda _: (times.append(time.monotonic()), answers.pop(0))[1])
        run, said = self.call({"type": "webhook", "url": service.url, "api_key": KEY, "once": True})
        self.assertIn("opened", said)
        self.assertFalse(run.get("warnings"))
        self.assertGreaterEqual(times[1] - times[0], 1)
        self.assertEqual(len({each.headers["Idempotency-Key"] for each in service.requests}), 1)

    def test_but_not_after_a_503_that_may_hide_an_effect(self):
        used_up = {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": "0"}
        for headers, once in (used_up, False), ({"Retry-After": "0"}, True):
            service = self.service(lambda _, headers=headers: Status(503, "", headers))
            _, said = self.call({"type": "webhook", "url": service.url, "once": once})
            self.assertIn("answered HTTP 503", said)
            self.assertEqual(len(service.requests), 1)

    def test_but_not_beyond_its_timeout_or_without_end(self):
        for status, pause, tries in (429, "600", 1), (503, "0", 5), (500, "0", 1):
            service = self.service(lambda _, status=status, pause=pause: Status(status, "", {"Retry-After": pause}))
            _, said = self.call({"type": "webhook", "url": service.url})
            self.assertIn(f"answered HTTP {status}", said)
            self.assertEqual((len(service.requests), "asks to wait" in said), (tries, status != 500))


if __name__ == "__main__":
    unittest.main()
