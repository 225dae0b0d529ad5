import os

import agents

agents.set_tracing_disabled(True)
os.environ["OPENAI_DEFAULT_MODEL"] = "support"


async def check():
    run = await mesh.start("publish", "tides")
    assert (await run.wait()).questions[0].prompt == "Edit: tides"
    await run.resume("Tides")
    assert await run.result() == "Tides"
    assert "".join([chunk async for chunk in mesh.stream("helpdesk", "Why?")]) == "re: Why?"
