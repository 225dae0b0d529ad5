from meshnode import Context, Run


def pay(order):
    return f"receipt {order}"


async def check():
    assert await mesh.call(bill, ["A", "B"]) == ["receipt A", "receipt B"]
