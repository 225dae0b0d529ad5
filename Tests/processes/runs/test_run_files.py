"""What passes between a run and its children and workers: files, sources, and the mark of a cut answer."""

import base64
import json
import unittest
from typing import Any

from agent_support import NUMBERS
from document_support import PNG, PNG_URL
from memory_support import MemoryCase
from provider_replies import completion, stream
from sdk_support import start_worker

# isort: split
import agent_client

WORKER = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()

@mesh.agent
async def inspect(text: str, ctx: Context) -> list[str]:
    return [f"{file.name} {file.media_type} {file.size} {(await file.read())[-4:].hex()}" for file in ctx.files]
"""
PHOTO = {"name": "photo.png", "data": PNG_URL}


class RunFiles(MemoryCase):
    def flow(self, body: Any) -> str:
        name = f"flow_{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": body}}
        agent_client.apply(self.nodes, name, json.dumps(document))
        return name

    def test_a_flow_passes_its_files_to_the_agents_that_get_its_input(self) -> None:
        first, second = self.model(["A cat."]), self.model(["Eine Katze."])
        inner = self.flow({"all": [{"agent": self.agent(first)}] * 2})
        run = self.ask(self.flow({"steps": [{"agent": inner}, {"agent": self.agent(second)}]}), "What?", files=[PHOTO])
        has_photo = [PNG_URL in json.dumps(request.body) for request in first.requests + second.requests]
        self.assertEqual(has_photo, [True, True, False])
        child = run["steps"][0]["child"]
        self.assertEqual(self.node.request("GET", f"/v1/runs/{child}/files/0").body, PNG)
        self.request("DELETE", f"/v1/runs/{child}", status=204)
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/0").body, PNG)

    def test_a_worker_lists_and_reads_the_files(self) -> None:
        (self.mesh.folder / "inspecting.py").write_text(WORKER)
        start_worker(self.mesh, self.nodes, "inspecting.py")
        large = {"name": "a.bin", "data": base64.b64encode(bytes(2 << 20) + b"end!").decode()}
        photo = f"photo.png image/png {len(PNG)} {PNG[-4:].hex()}"
        expected = [photo, f"a.bin application/octet-stream {(2 << 20) + 4} {b'end!'.hex()}"]
        self.assertEqual(self.ask(self.flow({"agent": "inspect"}), files=[PHOTO, large])["output"], expected)
        brief = self.post_run("inspect", {"input": "", "files": [PHOTO]}, headers={"Meshnode-Delivery": "ephemeral"})
        self.assertEqual((brief["output"], self.ask("inspect")["output"]), ([photo], []))

    def test_a_flow_has_the_sources_of_its_children_and_the_mark_of_the_last(self) -> None:
        pipeline = self.pipeline()
        self.ingest(pipeline, "frogs.md", "green frogs")
        model = self.model(stream(completion({"content": "It is"}, finish="length")))
        cut = {"agent": self.agent(model, partial_answers=True)}
        knowing = {"agent": self.agent(self.model(["Green."]), knowledge={"pipeline": pipeline})}
        for steps, truncated in ([knowing, cut], True), ([cut, knowing], None):
            run = self.ask(self.flow({"agent": self.flow({"steps": steps})}))
            for view in run, self.get(f"/v1/runs/{run['steps'][0]['child']}"):
                sources = [each["source"] for each in view.get("sources", [])]
                self.assertEqual((view.get("truncated"), sources), (truncated, ["frogs.md"]))


if __name__ == "__main__":
    unittest.main()
