"""The list of sessions, and usage by hour and by day."""

import unittest

from access_support import AccessCase
from agent_support import NUMBERS
from scripted import TOKENS_IN, echo
from support import wait_until


class Lists(AccessCase):
    def names(self, query, key=None):
        path = f"/v1/sessions?{query}"
        return [each["session"] for each in (self.fetch(key, "GET", path).json if key else self.get(path))["sessions"]]

    def test_sessions_are_listed_by_their_last_message_and_in_pages(self):
        agent = self.agent(self.model(echo))
        for session in ("a", "Ünï/code 1", "c", "a"):
            self.ask(agent, session=session, user="ann" if session == "a" else None)
        self.ask(agent)
        self.assertEqual(self.names(f"agent={agent}"), ["a", "c", "Ünï/code 1"])
        self.assertEqual(self.names(f"agent={agent}&q=CODE"), ["Ünï/code 1"])
        first = self.get(f"/v1/sessions?agent={agent}&limit=2")
        last = self.get(f"/v1/sessions?agent={agent}&limit=2&after={first['next']}")
        self.assertEqual((len(first["sessions"]), len(last["sessions"]), last["next"]), (2, 1, None))
        self.conversation(agent, "a")
        (entry,) = self.get(f"/v1/sessions?agent={agent}&user=ann")["sessions"]
        self.assertEqual((entry["owner"], entry["exchanges"], entry["open"]), (None, 2, 0))
        self.assertEqual(entry["usage"]["tokens_in"], 2 * TOKENS_IN)
        for query in ("after=x", "limit=0", "name=a"):
            self.get(f"/v1/sessions?{query}", status=400)

    def test_a_session_outlasts_its_runs_and_leaves_when_it_is_deleted_erased_or_expired(self):
        agent = self.agent(self.model(echo))
        self.request("DELETE", f"/v1/runs/{self.ask(agent, session='kept')['id']}", status=204)
        self.ask(agent, session="deleted")
        self.ask(agent, session="erased", user="bob")
        self.request("DELETE", f"/v1/agents/{agent}/sessions/deleted?runs=false", status=204)
        self.erase("bob")
        self.assertEqual(self.names(f"agent={agent}"), ["kept"])
        brief = self.agent(self.model(echo), memory={"conversational": {"ttl": "1s"}})
        self.ask(brief, session="brief")
        wait_until("the session expires", lambda: not self.names(f"agent={brief}"))

    def test_a_caller_lists_only_the_sessions_that_it_may_read(self):
        agent = self.agent(self.model(echo))
        ann, bob, team = self.key(), self.key(), self.key("admin", namespace="a")
        self.run_as(ann, agent, session="x-ann")
        self.run_as(bob, agent, session="x-bob")
        self.ask(agent, session="x-admin")
        self.assertEqual(self.names("q=x-", ann), ["x-ann"])
        self.assertEqual(self.names("q=x-", self.key("observer")), ["x-admin", "x-bob", "x-ann"])
        self.assertEqual(self.names("q=x-", self.key("observer", agents=["other"])), [])
        self.assertEqual(self.names(f"owner={self.name_of(bob)}"), ["x-bob"])
        for key in (ann, team):
            self.fetch(key, "GET", f"/v1/sessions?owner={self.name_of(bob)}", status=403)

    def test_a_team_lists_only_the_sessions_of_its_own_callers(self):
        agent = f"shared{next(NUMBERS)}"
        self.apply_as(None, "Agent", agent, self.agent_spec(self.model(echo)), namespace="a")
        self.run_as(self.key(namespace="a"), agent, session="inside")
        self.run_as(self.key(), agent, session="outside")
        self.ask(agent, session="admin")
        self.assertEqual(self.names("", self.key("admin", namespace="a")), ["inside"])
        self.assertEqual(self.names("", self.key("admin", namespace="b")), [])

    def test_usage_is_split_by_hour_or_day(self):
        agent = self.agent(self.model(echo), primary={"price": {"input": 1000, "output": 0}})
        self.ask(agent)
        self.post_run(agent, {"input": "hi"}, headers={"Meshnode-Delivery": "ephemeral"})
        path = f"/v1/usage?agent={agent}&by=agent&since=2d"
        wait_until("both are counted", lambda: self.get(path)["total"]["steps"] == 2)
        whole = self.get(path)
        self.assertNotIn("time", whole["rows"][0])
        for interval, ending in (("hour", ":00:00"), ("day", "T00:00:00")):
            report = self.get(f"{path}&interval={interval}")
            self.assertEqual(report["total"], whole["total"])
            for row in report["rows"]:
                self.assertRegex(row["time"], rf"{ending}(\.000)?Z$")
                self.assertTrue(whole["since"] < row["time"] < whole["until"], row)
        self.assertEqual(self.fetch(self.key(), "GET", f"{path}&interval=day").json["rows"], [])
        self.assertIn("hour or day", self.get(f"{path}&interval=week", status=400)["error"]["message"])


if __name__ == "__main__":
    unittest.main()
