"""Values arrive as they were sent: large integers, `1.0` and the order of keys."""

import json
from typing import Any

from agent_support import AgentCase
from scripted import echo
from sdk_support import start_worker

VALUE = '{"z":1.0,"big":123456789012345678901234567890,"a":{"y":[-0.0,2.5],"b":18446744073709551615}}'
WORKER = """
from typing import Any
from meshnode import AgentMesh, Context
from pydantic import BaseModel

mesh = AgentMesh()

class Verdict(BaseModel):
    reasoning: str
    grade: int

@mesh.agent
async def same(value: Any) -> Any:
    return value

@mesh.agent
async def relay(value: Any, ctx: Context) -> Any:
    async def keep() -> Any:
        return value
    return await ctx.call("same", await ctx.step("keep", keep))

@mesh.agent
async def grade(verdict: Verdict) -> int:
    return verdict.grade
"""
AGENT = """
apiVersion: meshnode/v1
kind: Agent
metadata: {name: judge}
spec:
  model: {primary: {provider: openai_compat, endpoint: "URL/v1", model: scripted}}
  tools:
    - {name: grade, type: function}
    - {name: show, type: client, description: Shows., parameters: {why: {type: string}, at: {maximum: 1.0}}}
"""


def compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


class Values(AgentCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        (cls.mesh.folder / "exact.py").write_text(WORKER)
        start_worker(cls.mesh, cls.nodes, "exact.py")

    def test_a_value_passes_a_step_and_a_child(self) -> None:
        run = self.ask("relay", json.loads(VALUE))
        self.assertEqual([compact(run["input"]), compact(run["output"])], [VALUE, VALUE])
        self.assertIn(VALUE.encode(), self.node.request("GET", f"/v1/runs/{run['id']}/events").body)
        self.assertIn(VALUE, self.node.command("run", "same", "--input", VALUE, "--json").stdout)
        self.assertIn(
            "output:\n  z: 1.0\n  big: 1234", self.node.command("runs", "show", run["id"], "-o", "yaml").stdout
        )
        self.assertEqual(self.ask("grade", {"reasoning": "", "grade": 2.0})["output"], 2)

    def test_a_repeat_may_spell_its_input_differently(self) -> None:
        key = {"Idempotency-Key": "spelling"}
        first = self.post_run("same", {"input": {"b": 1.0, "a": 2}}, headers=key)
        self.assertEqual(self.post_run("same", {"input": {"a": 2, "b": 1}}, headers=key)["id"], first["id"])

    def test_a_model_reads_schemas_as_they_were_written(self) -> None:
        model = self.model(echo)
        self.succeed(self.node.command("apply", "-f", "-", input=AGENT.replace("URL", model.url)))
        self.node.wait_until("it is applied", lambda: self.node.request("GET", "/v1/agents/judge").status == 200)
        self.ask("judge")
        grade, show = (tool["function"]["parameters"]["properties"] for tool in model.requests[0].body["tools"])
        self.assertEqual(list(grade), ["reasoning", "grade"])
        self.assertEqual(compact(show), '{"why":{"type":"string"},"at":{"maximum":1.0}}')

    def test_an_oversized_input_is_refused_unparsed(self) -> None:
        # A parser would refuse the first number, with another error.
        body = '{"input":[1e999' + ",1" * (9 << 20) + "]}"
        response = self.node.request("POST", "/v1/agents/same/run", body, {"Content-Type": "application/json"})
        self.assertEqual((response.status, response.json["error"]["code"]), (413, "too_large"))
