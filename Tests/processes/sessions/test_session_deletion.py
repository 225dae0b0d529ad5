"""What goes when a session is deleted with its runs: the sessions of its children, and `cache_store` entries."""

import json
import secrets
import unittest

from access_support import AccessCase
from sandbox_support import obey, rounds
from sdk_support import start_worker
from support import wait_until
from workspace_support import tar

WORKER = """
from pathlib import Path
from meshnode import Context, Mesh

mesh = Mesh()

async def forward(text: str, ctx: Context, hop: int) -> object:
    agent, session = ctx.context["route"][hop]
    return await ctx.call(agent, text, session=session, context=ctx.context)

@mesh.agent
async def router(text: str, ctx: Context) -> object:
    return await forward(text, ctx, 0)

@mesh.agent
async def relay(text: str, ctx: Context) -> object:
    return await forward(text, ctx, 1)

@mesh.agent
async def fragile(text: str, ctx: Context) -> str:
    assert Path(f"fixed-{ctx.session}").exists()
    return text

@mesh.agent
async def ledger(text: str, ctx: Context) -> str:
    Path("/state", text).write_text("1")
    return text
"""
CACHE = {"name": "cache_store", "type": "builtin"}


def cache(action, **more):
    return ["cache_store", {"action": action, "key": "code", **more}]


class Deletion(AccessCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (path := cls.mesh.folder / "routers.py").write_text(WORKER)
        start_worker(cls.mesh, cls.nodes, path)

    def setUp(self):
        self.session, self.inner = secrets.token_hex(4), secrets.token_hex(4)
        self.specialist = self.agent(self.model(obey), tools=[CACHE])

    def route(self, *hops, text=None, session=None, **fields):
        hops = hops or [(self.specialist, self.inner)]
        return self.ask("router", text or rounds(), session=session or self.session, context={"route": hops}, **fields)

    def delete(self, agent="router", session=None, status=204):
        self.request("DELETE", f"/v1/agents/{agent}/sessions/{session or self.session}?runs=true", status=status)

    def exists(self, agent, session):
        return self.node.request("GET", f"/v1/agents/{agent}/sessions/{session}").status == 200

    def cached(self, session, **fields):
        (result,) = json.loads(self.ask(self.specialist, rounds(cache("get")), session=session, **fields)["output"])
        return json.loads(result)["value"]

    def test_its_cache_entries_go_and_those_of_other_sessions_stay(self):
        for fields in {}, {"user": "ann"}:
            gone, kept = secrets.token_hex(4), secrets.token_hex(4)
            for session in gone, kept:
                self.ask(self.specialist, rounds(cache("set", value="marzipan")), session=session, **fields)
            self.delete(self.specialist, gone)
            self.assertEqual([self.cached(session, **fields) for session in (gone, kept)], [None, "marzipan"])

    def test_the_sessions_of_children_and_grandchildren_go_with_their_cache_entries(self):
        for _ in range(2):
            self.route(("relay", self.inner), (self.specialist, self.inner), text=rounds(cache("set", value="nougat")))
        self.assertTrue(self.exists("relay", self.inner) and self.exists(self.specialist, self.inner))
        self.delete()
        self.assertFalse(self.exists("relay", self.inner) or self.exists(self.specialist, self.inner))
        self.assertIsNone(self.cached(self.inner))
        self.delete(status=404)

    def test_they_go_although_the_runs_are_gone(self):
        self.request("DELETE", f"/v1/runs/{self.route()['id']}", status=204)
        self.request("DELETE", f"/v1/agents/router/sessions/{self.session}?runs=false", status=204)
        self.assertTrue(self.exists(self.specialist, self.inner))
        self.delete()
        self.assertFalse(self.exists(self.specialist, self.inner))

    def test_a_session_below_a_flow_and_its_side_branch_goes(self):
        for name, step in ("direct", "relay"), ("diverting", {"divert_to": "relay"}):
            self.apply_as(None, "Flow", name, {"flow": [step]})
            self.ask(name, rounds(), session=self.session, context={"route": [None, (self.specialist, self.inner)]})
            wait_until("the child has begun", lambda: self.exists(self.specialist, self.inner))
            wait_until("the child has answered", lambda: self.conversation(self.specialist, self.inner))
            self.delete(name)
            self.assertFalse(self.exists(self.specialist, self.inner))

    def test_a_child_that_was_retried_alone_goes(self):
        failed = self.route(("fragile", self.inner), status="failed")
        (self.mesh.folder / f"fixed-{self.inner}").touch()
        retry = self.request("POST", f"/v1/runs/{failed['steps'][0]['child']}/retry", {}, status=202)["id"]
        self.wait_run(retry)
        self.assertTrue(self.exists("fragile", self.inner))
        self.delete()
        self.assertFalse(self.exists("fragile", self.inner))
        self.get(f"/v1/runs/{retry}", status=404)

    def test_a_session_that_others_have_filled_stays(self):
        def directly():
            run = self.ask(self.specialist, rounds(), session=self.inner)
            self.request("DELETE", f"/v1/runs/{run['id']}", status=204)

        def by_a_put():
            path = f"/v1/agents/{self.specialist}/sessions/{self.inner}/workspace"
            self.assertEqual(self.node.request("PUT", path, tar({"a": "1"})).status, 200)

        def by_a_shared_file():
            path = f"/v1/agents/{self.specialist}/files/note?session={self.inner}&shared=true"
            self.assertLess(self.node.request("PUT", path, b"text").status, 300)

        def own():
            self.route(text=rounds(cache("set", value="praline")))

        for other in directly, by_a_put, by_a_shared_file, lambda: self.route(session="another"):
            for order in (own, other), (other, own):
                self.inner = secrets.token_hex(4)
                for fill in order:
                    fill()
                self.delete()
                self.assertTrue(self.exists(self.specialist, self.inner))
                self.assertEqual(self.cached(self.inner), "praline")

    def test_the_files_that_other_runs_of_a_worker_have_written_stay(self):
        def directly():
            self.ask("ledger", "book", session=self.inner)

        def own():
            self.route(("ledger", self.inner), text="entry")

        for order in (own, directly), (directly, own):
            self.inner = secrets.token_hex(4)
            for fill in order:
                fill()
            self.delete()
            files = self.get(f"/v1/agents/ledger/files?session={self.inner}")["files"]
            self.assertEqual([each["path"] for each in files], ["book", "entry"])

    def test_a_session_that_has_expired_and_was_begun_again_stays(self):
        model = self.model(obey)
        self.agent(model, self.specialist, retention={"sessions": "1s"})
        self.route()
        wait_until("the child's session has expired", lambda: not self.exists(self.specialist, self.inner))
        self.agent(model, self.specialist, retention={"sessions": "forever"})
        self.ask(self.specialist, rounds(), session=self.inner)
        self.delete()
        self.assertTrue(self.exists(self.specialist, self.inner))

    def test_a_caller_need_not_be_allowed_to_use_the_child_and_deletes_only_its_own(self):
        self.route()
        key, context = self.key(agents=["router"]), {"route": [(self.specialist, self.inner)]}
        self.run_as(key, "router", rounds(), session=self.session, context=context)
        self.assertTrue(self.exists(self.specialist, theirs := f"{self.inner}?owner={self.name_of(key)}"))
        self.fetch(key, "DELETE", f"/v1/agents/router/sessions/{self.session}?runs=true", status=204)
        self.assertEqual([self.exists(self.specialist, each) for each in (theirs, self.inner)], [False, True])


if __name__ == "__main__":
    unittest.main()
