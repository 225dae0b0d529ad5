internal import MeshAPI
package import MeshDocuments

/// The files in Astromesh's `config` directory that define no agent, workflow or pipeline.
package enum AstromeshFiles {
    private static let apiVersion = "astromesh/v1"
    /// With what takes their place.
    private static let kindsLeftOut = [
        "RuntimeConfig": "the flags of 'meshnode start' configure a node",
        "ProviderConfig": "an agent names its provider and endpoint in spec.model",
        "AgentTemplate": "fill in its variables, and save its agent as kind: Agent",
        "CentinelaBindings": "a kind: Model serves a model",
        "Integration": "a webhook or MCP tool calls a service",
        "Eval": "it describes a test, and not a definition",
    ]

    /// Throws if the document is of one of these kinds.
    package static func refuse(_ document: Document) throws(DocumentError) {
        func text(_ key: String) -> String? { document.descendant([key]).typedScalar?.string }
        guard text("apiVersion") == self.apiVersion, let kind = text("kind"), let instead = self.kindsLeftOut[kind]
        else { return }
        throw DocumentError("Astromesh's kind \(kind) cannot be applied", at: document.place, hint: instead)
    }

    /// Why a directory is applied without this file. Nil if it may have definitions.
    package static func reasonToSkip(_ text: String, named name: String) -> String? {
        let isChannels = name.split(separator: "/").last == "channels.yaml"
        guard isChannels || text.contains(self.apiVersion), let parts = try? DocumentParser.parse(Array(text.utf8))
        else { return nil }
        let reasons = parts.map(\.document).map { document -> String? in
            let version = document.descendant(["apiVersion"])
            let kind = document.descendant(["kind"])
            if isChannels, version.typedScalar?.string == nil, case .mapping = document.descendant(["channels"]).content
            {
                return "an agent lists its own channels in spec.channels"
            }
            guard version.typedScalar?.string == self.apiVersion, let kind = kind.typedScalar?.string else {
                return nil
            }
            return self.kindsLeftOut[kind].map { "its kind is \(kind); \($0)" }
        }
        return reasons.contains(nil) ? nil : reasons.first ?? nil
    }
}
