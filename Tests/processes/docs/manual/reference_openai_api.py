async def check():
    assert "re: Where is order 1042?" in printed(), printed()
