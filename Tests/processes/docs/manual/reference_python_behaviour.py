from meshnode import Context


def pay(order):
    return f"receipt {order}"


async def check():
    assert await mesh.call(bill, ["A", "B"]) == ["receipt A", "receipt B"]
