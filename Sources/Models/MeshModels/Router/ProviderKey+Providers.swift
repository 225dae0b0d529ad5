public import MeshCore
public import MeshRuns

extension ProviderKey {
    private static let bytesMax = 4 << 10
    private static let aliases = ["openai_compat": "openai", "openai_responses": "openai", "azure_openai": "azure"]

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
        self.init(checked: provider, secret: secret)
    }

    func fits(_ candidate: ModelCandidate) -> Bool {
        (Self.aliases[candidate.providerName] ?? candidate.providerName)
            == (Self.aliases[self.provider] ?? self.provider)
    }
}
