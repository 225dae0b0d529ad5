internal import MeshDaemon

/// The files of `meshnode new project --typescript`.
struct TypeScriptTemplate {
    static let packageFile = "package.json"
    static let compilerFile = "tsconfig.json"
    /// The package is in no registry, so package.json must not ask for it by name.
    static let install =
        "npm install /path/to/meshnode-\(Meshnode.version).tgz    # made by scripts/package --npm in meshnode's source"

    /// The agent's name.
    let name: String

    var files: [(name: String, text: String)] {
        [
            ("agent.ts", self.agent), ("agent.test.ts", self.test), (Self.packageFile, Self.package),
            (Self.compilerFile, Self.compiler), (ProjectTemplate.environmentFile, ProjectTemplate.environment),
            (ProjectTemplate.ignoreFile, ".env\nnode_modules/"),
        ]
    }

    private var agent: String {
        """
        import { agent, serve, tool } from "meshnode/worker";

        // Or "anthropic:NAME", "ollama:NAME", or the name of a model that the mesh serves.
        const MODEL = "openai:gpt-6-luna";

        const orderStatus = tool({
          name: "order_status",
          description: "Looks up where an order is.",
          input: { type: "object", properties: { order: { type: "integer" } }, required: ["order"] },
          run: ({ order }) => `Order ${order} left the warehouse today.`,
        });

        export const answer = agent({
          name: "\(self.name)",
          description: "Answers customers' questions.",
          input: { type: "string" },
          unwind: true,
          async run(text, ctx) {
            const system = "You help the customers of a shop. Answer briefly.";
            return await ctx.chat(MODEL, text, { system, tools: [orderStatus], history: true });
          },
        });

        if (import.meta.main) await serve([answer]);
        """
    }

    private var test: String {
        """
        // Run this with `node --test`. It starts a temporary node, and needs no model.

        import assert from "node:assert/strict";
        import { test } from "node:test";
        import { startTestMesh } from "meshnode/testing";
        import { answer } from "./agent.ts";

        test("the model is told where the order is", async (t) => {
          const replies = [{ tool: "order_status", input: { order: 7 } }, "It is on its way."];
          const mesh = await startTestMesh({ agents: [answer], replies });
          t.after(() => mesh.stop());

          assert.equal(await mesh.call(answer, "Where is order 7?"), "It is on its way.");
          assert.match(JSON.stringify(mesh.chats.at(-1)), /Order 7 left the warehouse/);
        });
        """
    }

    private static let package = """
        {
          "private": true,
          "type": "module",
          "scripts": { "test": "node --test" }
        }
        """

    private static let compiler = """
        {
          "compilerOptions": {
            "strict": true,
            "target": "esnext",
            "module": "nodenext",
            "allowImportingTsExtensions": true,
            "erasableSyntaxOnly": true,
            "verbatimModuleSyntax": true,
            "noEmit": true
          }
        }
        """
}
