async def check():
    for agent in ("with_steps", "with_children"):
        assert await mesh.call(agent, "tides") == "an article from notes on tides"
