internal import MeshAPI

/// An engine's refusal of a conversation that exceeds its model's context.
package struct ContextOverflow: Sendable {
    /// The size of the context, if the engine states it.
    package let tokensMax: Int?
    /// The size of the request, if the engine states it in a field, as llama.cpp does.
    package let tokens: Int?

    /// Nil if the body of the error is about something else.
    package init?(in body: [UInt8]) {
        let error = ServerError(body: body, key: nil)
        guard error.isContextLength else { return nil }
        self.tokensMax = error.tokensMax
        self.tokens = (try? JSON.decode(JSONValue.self, from: body)).flatMap {
            ($0["error"] ?? $0)["n_prompt_tokens"]?.integer
        }
    }
}
