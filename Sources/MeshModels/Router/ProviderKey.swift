public import MeshCore

/// A caller's own key for one provider. It is deliberately not `Codable`, so that it cannot end up in a journal.
public struct ProviderKey: Hashable, Sendable {
    private static let bytesMax = 4 << 10
    private static let aliases = ["openai_compat": "openai", "openai_responses": "openai", "azure_openai": "azure"]

    public let provider: String
    let key: APIKey

    /// Errors repeat neither argument, since a caller may have swapped them.
    public init(provider: String, secret: String) throws(MeshError) {
        let names = Providers.all.keys.filter { !Providers.served.contains($0) }.sorted()
        guard names.contains(provider) else {
            throw MeshError(
                .invalidArgument, "the key's provider is unknown", hint: "use one of \(names.joined(separator: ", "))")
        }
        guard 1...Self.bytesMax ~= secret.utf8.count, secret.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw MeshError(.invalidArgument, "a provider key has 1 to \(Self.bytesMax) printable ASCII characters")
        }
        self.provider = provider
        self.key = APIKey(value: secret)
    }

    /// Only for handing the key to another node.
    public func revealSecret() -> String { self.key.value }

    func fits(_ candidate: ModelCandidate) -> Bool {
        (Self.aliases[candidate.providerName] ?? candidate.providerName)
            == (Self.aliases[self.provider] ?? self.provider)
    }
}
