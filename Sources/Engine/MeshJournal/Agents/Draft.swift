internal import MeshAPI
package import MeshCapabilities
internal import MeshCore
package import MeshPlacement
internal import MeshRuns

/// The definition of an agent or a flow that is not applied. Whoever makes one has checked that the caller may apply it.
package struct Draft: Sendable {
    package let stored: StoredAgent
    package let placement: ActorPlacement

    package init?(_ definition: ActorDefinition) {
        guard var stored = StoredAgent(definition) else { return nil }
        // As for applied definitions, a team cannot remove a text from the runs of others.
        if definition.team == nil { stored.addsSecrets = true }
        self.stored = stored
        self.placement = definition.placement
    }

    /// The same for drafts that differ only in comments and layout.
    package var fingerprint: String { String(digest(self.stored.kind, self.stored.spec).prefix(16)) }
}

/// A run with this label, and its children, stay apart from real conversations. Their sessions have names of their
/// own, and they neither read nor write semantic and episodic memory.
package enum Trial {
    package static let label = "meshnode/trial"
    /// The label's value for the run of a draft. No caller can set it.
    static let draft = "draft"
    /// The longest time that a trial's session is kept after its last run.
    package static let sessionLifetime = Duration.seconds(86_400)

    private static let prefix = "trial:"

    /// A child often gets its parent's session, which has the prefix already.
    package static func session(_ name: String) -> String { name.hasPrefix(self.prefix) ? name : self.prefix + name }
}

extension StoredAgent {
    /// The node knows the secrets of applied definitions only.
    package func addSecrets(reading read: (String) -> String?) {
        guard self.addsSecrets == true, let json = try? JSON.decode(JSONValue.self, from: self.spec.utf8) else {
            return
        }
        let named = NamedSecrets(in: json)
        let variables = named.variables.compactMap { Secrets.environment[$0] }
        for secret in variables + named.files.compactMap(read) + named.values {
            Secrets.add(secret)
        }
    }
}

extension ActorDefinition {
    package static let directoryPath = "/meshnode/directory/"

    /// Whether a watched directory has applied this agent or flow. Like `team`, the path holds it.
    package var isFromDirectory: Bool { self.path.description == Self.directoryPath + self.name }
}
