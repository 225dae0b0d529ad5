"""Uses the tokens of the page's backend as its browsers would."""

import os

from meshnode import Mesh, MeshError


async def check():
    url, chat = os.environ["OPENAI_BASE_URL"].removesuffix("/v1"), Conversation.at("ann")
    async with Mesh(url, token=await token_for("customer", "ann")) as ann:
        await ann.ask(chat.post("Hello"))
        assert await ann.ask(chat.history()) == ["customer: Hello"]
        try:
            await ann.ask(chat.draft())
        except MeshError as error:
            assert error.code == "staff_only"
        else:
            raise AssertionError("a customer has got a draft")
    async with Mesh(url, token=await token_for("staff", "sam")) as sam:
        assert "customer: Hello" in await sam.get_run(await sam.ask(chat.draft())).result()
