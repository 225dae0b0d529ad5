package import MeshPlacement
package import MeshWorkers

/// The copy of a definition that a run keeps. A stored format, like `JournalEntry`.
package struct StoredAgent: Codable, Hashable, Sendable {
    /// The kind of the agents that workers execute.
    package static let functionKind = "Function"

    package var kind: String
    package var spec: String
    /// The node that loads this draft begins to redact its secrets.
    var addsSecrets: Bool?
    /// See `ActorDefinition.release`.
    package var release: ReleaseID?

    package init(kind: String, spec: String) { (self.kind, self.spec) = (kind, spec) }

    private enum CodingKeys: String, CodingKey { case kind, spec, addsSecrets, release }
}

extension StoredAgent {
    package init?(_ definition: ActorDefinition) {
        guard case .named(let kind, let spec) = definition.handler else { return nil }
        self.init(kind: kind, spec: String(decoding: spec, as: UTF8.self))
        self.release = definition.release
    }
}
