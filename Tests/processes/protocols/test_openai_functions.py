"""Python agents that use `ctx.chat`, behind the OpenAI API and AG-UI."""

import unittest

from chat_support import ChatCase, Thread, sent, user
from sdk_support import start_worker

# isort: split
from scripted import Call, echo

AGENTS = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def refund(order: int, ctx: Context) -> str:
    return f"refunded {order}" if await ctx.ask_human(f"Refund {order}?", bool, end_user=True) else "declined"

@mesh.agent
async def desk(text: str, ctx: Context) -> str:
    return await ctx.chat("brain", text, system="Help.", tools=[refund], history=True)

@mesh.agent
async def recall(text: str, ctx: Context) -> str:
    return " ".join(each["content"] for each in await ctx.history(1))
"""


class Functions(ChatCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.mesh.folder / "desk.py").write_text(AGENTS)
        start_worker(cls.mesh, cls.nodes, "desk.py")

    def brain(self, *replies):
        model = self.model(*replies)
        self.agent(model, name="brain")
        return model

    def test_the_history_is_the_clients_conversation(self):
        model = self.brain(echo)
        first = self.client.responses.create(model="desk", input="I am Ann")
        self.client.responses.create(model="desk", input="Who?", previous_response_id=first.id, instructions="Rhyme.")
        texts = ["Help.\n\nRhyme.", "I am Ann", "re: I am Ann", "Who?"]
        self.assertEqual([text for _, text in sent(model.requests[1])], texts)
        messages = [
            {"role": role, "content": text} for role, text in zip(["user", "assistant"] * 2, "abcd", strict=True)
        ]
        completion = self.client.chat.completions.create(model="recall", messages=[*messages, user("e")])
        self.assertEqual(completion.choices[0].message.content, "c d")
        thread = Thread(self.node, "recall")
        for message in [*messages, user("e")]:
            thread.add(**message)
        self.assertEqual(thread.run()["result"], "c d")

    def test_agui_shows_each_call_once_with_its_approval_and_its_result(self):
        self.brain([Call("refund", {"order": 7})], [Call("refund", {"order": 8})], ["Done."])
        thread = Thread(self.node, "desk").add(role="user", content="hi")
        end = thread.run()
        for payload in (True, False):
            (interrupt,) = end["outcome"]["interrupts"]
            self.assertEqual(interrupt["toolCallId"], thread.messages[-1]["toolCalls"][0]["id"])
            end = thread.run(resume=[{"interruptId": interrupt["id"], "status": "resolved", "payload": payload}])
        shown = ["hi", 'refund({"order": 7})', "refunded 7", 'refund({"order": 8})', "declined", "Done."]
        self.assertEqual(thread.shown, shown)


if __name__ == "__main__":
    unittest.main()
