async def check():
    assert "".join([word async for word in mesh.stream("shout", "hello mesh")]) == "HELLO MESH "
