/// What a step does for an agent framework, whose own names for its steps mean nothing to the node.
///
/// It is part of a `step` frame, and a stored format.
package struct StepPurpose: Codable, Sendable {
    /// They stand in the journal's entry, and not in a blob.
    private static let argumentBytesMax = 16 << 10

    /// `model` or `tool`.
    package var kind: StepKind
    /// The tool's name, as the model knows it.
    package var name: String?
    /// The JSON text that the model has written.
    package var arguments: String?

    /// The form for the journal. `record` redacts the arguments, or returns nil to leave them out.
    package func stored(_ record: (String) -> String?) -> StepPurpose? {
        guard [.model, .tool].contains(self.kind) else { return nil }
        return StepPurpose(
            kind: self.kind, name: self.name.map { String($0.prefix(128)) },
            arguments: self.arguments.flatMap { $0.utf8.count <= Self.argumentBytesMax ? record($0) : nil })
    }

    private enum CodingKeys: String, CodingKey { case kind, name, arguments }
}
