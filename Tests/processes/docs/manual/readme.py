async def check():
    assert "".join([word async for word in mesh.stream("shout", "hello mesh")]) == "HELLO MESH "
    assert [await mesh.ask(Counter.at("apples").add()) for _ in range(2)] == [1, 2]
