mesh.agent("writer")(lambda topic: f"on {topic}")
mesh.agent("editor")(lambda given: "better")
mesh.agent("critic")(lambda draft: {"score": 9 if draft == "better" else 1})
mesh.agent("bold")(lambda question: "yes")
mesh.agent("careful")(lambda question: "no")
mesh.agent("merger")(lambda given: "perhaps")


async def check():
    assert await mesh.call("polish", "tides") == "better"
    assert await mesh.call("panel", "Sure?") == "perhaps"
