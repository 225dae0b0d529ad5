async def check():
    assert "re: " in printed() and "TASK_STATE_COMPLETED" in printed(), printed()
    assert (await mesh.call("export", "a"))[1]["data"] == "YQ=="
