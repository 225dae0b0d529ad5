/// The revision of a model's files that all its replicas serve. It is a part of the `Ledger`.
struct WeightsPin: Codable, Hashable, Sendable {
    var source: String
    /// Nil if the hub names none.
    var commit: String?
    /// The SHA-256 of each file, by its `HubFile.name`.
    var checksums: [String: String]
    /// Of a tokenizer from another repository or revision.
    var tokenizerCommit: String?

    private enum CodingKeys: String, CodingKey { case source, commit, checksums, tokenizerCommit }
}
