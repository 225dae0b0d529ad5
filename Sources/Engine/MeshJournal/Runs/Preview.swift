package import MeshAPI
internal import MeshRuns

/// What a brief list shows of a value.
package enum Preview {
    private static let length = 200

    /// A short value as it is, and the start of a longer one as a text.
    package static func of(_ value: JSONValue) -> JSONValue {
        let text = value.text
        return text.unicodeScalars.dropFirst(Self.length).isEmpty
            ? value : .string(text.clipped(to: Self.length - 1) + "…")
    }

    static func of(_ error: AgentError) -> AgentError { AgentError(error.code, Self.of(.string(error.message)).text) }
}
