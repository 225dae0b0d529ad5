async def check():
    run = await mesh.start("refund", 7)
    assert (await run.wait()).questions[0].prompt == "Refund 40 euros?"
    await run.resume(True)
    assert await run.result() == "paid 40"
    assert printed() == "looking up 7\n"
    assert (await run.get()).steps[-1]["key"] == "pay#0"
