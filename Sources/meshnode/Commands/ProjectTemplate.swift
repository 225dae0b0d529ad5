/// The files of `meshnode new project`.
struct ProjectTemplate {
    static let environmentFile = ".env"
    static let ignoreFile = ".gitignore"

    /// The agent's name.
    let name: String

    var files: [(name: String, text: String)] {
        [("agent.py", self.agent), ("test_agent.py", self.test), (Self.environmentFile, Self.environment)]
    }

    private var agent: String {
        """
        from meshnode import Context, Mesh

        # Or "anthropic:NAME", "ollama:NAME", or the name of a model that the mesh serves.
        MODEL = "openai:gpt-5-mini"

        mesh = Mesh()


        def order_status(order: int) -> str:
            \"""Looks up where an order is.\"""
            return f"Order {order} left the warehouse today."


        @mesh.agent("\(self.name)")
        async def answer(text: str, ctx: Context) -> str:
            \"""Answers customers' questions.\"""
            system = "You help the customers of a shop. Answer briefly."
            return await ctx.chat(MODEL, text, system=system, tools=[order_status], history=True)


        if __name__ == "__main__":
            mesh.run()
        """
    }

    private var test: String {
        """
        \"""Run this with pytest. It needs neither a mesh nor a model.\"""

        import asyncio

        from meshnode.testing import FakeNode, ToolCall

        from agent import mesh


        def test_the_model_is_told_where_the_order_is() -> None:
            async def ask() -> None:
                async with FakeNode(mesh, replies=[ToolCall("order_status", order=7), "It is on its way."]) as node:
                    assert await mesh.call("\(self.name)", "Where is order 7?") == "It is on its way."
                    assert "Order 7 left the warehouse" in str(node.chats[-1])

            asyncio.run(ask())
        """
    }

    static var environment: String {
        """
        # `meshnode dev` gives these variables to its nodes and workers, and restarts them when you save this file.
        OPENAI_API_KEY=
        # OPENAI_BASE_URL=http://127.0.0.1:8000/v1
        # ANTHROPIC_API_KEY=
        # OLLAMA_BASE_URL=http://127.0.0.1:11434
        """
    }
}
