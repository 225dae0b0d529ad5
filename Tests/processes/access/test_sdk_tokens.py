"""Browser tokens, questions for the end user and the choice of a namespace, through the Python SDK."""

import os
import unittest
from datetime import UTC, datetime, timedelta
from unittest import mock

from access_support import AccessCase
from sdk_support import with_mesh

# isort: split
from meshnode import AgentMesh, BlockingContext, ConnectionDenied, SyncClient, flow


class Tokens(AccessCase):
    def client(self, token, **options):
        return self.enterContext(SyncClient(self.node.addresses["http"], token=token, **options))

    @with_mesh
    async def test_a_token_answers_only_the_question_of_the_end_user(self, mesh):
        @mesh.agent
        def tailor(_: str, ctx: BlockingContext) -> list[object]:
            return [ctx.ask_human("Which size?", end_user=True), ctx.ask("In stock?", bool).value]

        url = self.node.addresses["http"]
        async with mesh, AgentMesh(url, token=self.key()) as backend:
            made = await backend.create_token(tailor, "s1", user="ann", expires_in=timedelta(minutes=10))
            self.assertAlmostEqual((made.expires - datetime.now(UTC)).total_seconds(), 600, delta=60)
            self.assertNotIn(made.token, repr(made))
            page = AgentMesh(url, token=made.token)
            try:
                run = page.get_run((await backend.start(tailor, "Hi", session="s1", user="ann")).id)
                self.assertEqual([each.end_user for each in (await run.wait()).questions], [True])
                await run.resume("M")
                self.assertEqual([each.end_user for each in (await run.wait()).questions], [False])
                with self.assertRaisesRegex(ConnectionDenied, "not for the end user"):
                    await run.resume(True)
                await backend.get_run(run.id).resume(True)
                self.assertEqual(await run.result(), ["M", True])
            finally:
                await page.close()

    def test_a_flow_asks_the_end_user(self):
        steps = flow.approval("Go on?", end_user=True).flat_map(flow.ask("Why?", end_user=True))
        self.apply_as(self.key("admin"), "Flow", "asks", {"flow": steps.to_dict()})
        backend = self.client(self.key())
        page = self.client(backend.create_token("asks", "s1").token)
        run = page.get_run(backend.start("asks", "Hi", session="s1").id)
        for answer in True, "because":
            run.resume(answer, question=run.wait().questions[0])
        self.assertEqual(run.result()["input"], "because")

    def test_a_client_names_its_namespace(self):
        key = self.key(namespace="blue")
        with mock.patch.dict(os.environ, MESHNODE_NAMESPACE="green"):
            self.assertEqual(list(self.client(key, namespace="blue").sessions()), [])
            with self.assertRaisesRegex(ConnectionDenied, "'green'"):
                list(self.client(key).sessions())
            with self.assertRaisesRegex(ConnectionDenied, "'green'"):
                list(self.client(key).get_run("0" * 32).events())
        with self.assertRaisesRegex(ValueError, "not the name of a namespace"):
            self.client(key, namespace="a\nb")


if __name__ == "__main__":
    unittest.main()
