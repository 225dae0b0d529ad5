import agents

agents.set_tracing_disabled(True)
agents.set_default_openai_api("chat_completions")


async def check():
    run = await mesh.start("publish", "tides")
    assert (await run.wait()).questions[0].prompt == "Edit: tides"
    await run.resume("Tides")
    assert await run.result() == "Tides"
    assert "".join([chunk async for chunk in mesh.stream("helpdesk", "Why?")]) == "re: Why?"
