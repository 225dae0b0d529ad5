from meshnode.testing import FakeNode


async def check():
    event = "message {'text': 'Where is my order?'}"
    assert printed().splitlines() == ["30", event, "ann has paid", "ann has paid"], printed()
    await mesh.call("bill", "eve")
    assert await mesh.ask(eve.credit(1)) == 16
    assert await mesh.call("teller", "Hello") == "re: Hello"

    await mesh.close()
    async with FakeNode(mesh) as node:
        node.actor("/profiles/ann").state = {"name": "Ann Lee"}
        assert await mesh.ask(Profile.at("ann").read()) == Person(name="Ann Lee", nickname="Ann")
