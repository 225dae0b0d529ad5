"""One trace and one count of usage for a run whose node is killed."""

from agent_support import AgentCase, webhook_tool
from otlp_support import Collector
from scripted import TOKENS_IN, Call
from support import Mesh, wait_until


class TraceFailover(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.collector = Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = cls.collector.environment
        cls.node = cls.mesh.create("alpha", environment=environment)
        cls.nodes = [cls.node, *(cls.mesh.join(name, environment=environment) for name in ("beta", "gamma"))]
        cls.mesh.wait_members(3)
        cls.mesh.wait_replicas()

    def test_each_step_has_one_span_and_is_counted_once(self):
        model = self.model([Call("lookup", {"order": 7})], [self.gate()], ["shipped"])
        run = self.start(self.agent(model, tools=[webhook_tool(self.webhook(["found"]))]))
        interrupted = model.wait_requests(2)
        host = self.collector.trace(run, 2)[0].resource["service.instance.id"]
        next(node for node in self.nodes if node.name == host).kill()
        survivor = next(node for node in self.nodes if node.name != host)
        repeated = model.wait_requests(3)
        self.assertEqual(repeated.headers["traceparent"], interrupted.headers["traceparent"])

        spans = self.collector.trace(run, 4)
        steps = {span.attributes.get("meshnode.step.key"): span for span in spans}
        self.assertEqual((len(spans), set(steps)), (4, {None, "model#0", "model#0/0", "model#1"}))
        self.assertEqual({span.parent for span in spans}, {"", steps[None].id})
        self.assertIn(steps["model#1"].id, repeated.headers["traceparent"])
        self.assertNotEqual(steps["model#1"].resource["service.instance.id"], host)

        def total():
            response = survivor.request("GET", "/v1/usage?since=1h")
            return response.status == 200 and response.json["rows"] and response.json["total"]

        counted = wait_until("the usage is counted", total)
        self.assertEqual((counted["steps"], counted["tokens_in"]), (2, 2 * TOKENS_IN))
