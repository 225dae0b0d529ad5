public import MeshAPI

/// What a bulk command has done.
public struct BulkResult: Sendable {
    /// How many runs it has canceled, retried or deleted, or in a dry run would have.
    public let count: Int
    /// For how many runs it has failed.
    public let failed: Int
    /// The errors of up to 20 of those, by the run's id.
    public let errors: [String: AgentError]
    /// How many canceled runs are still undoing their steps.
    public let undoing: Int
    /// The completed steps that up to 20 retries have discarded, by the new run's id.
    public let discards: [String: [String]]

    init(_ json: ExactJSON) {
        self.count = json["count"]?.integer ?? 0
        self.failed = json["failed"]?.integer ?? 0
        self.undoing = json["undoing"]?.integer ?? 0
        self.discards = json["discards"]?.object?.dictionary.mapValues { $0.array?.map(\.text) ?? [] } ?? [:]
        let errors = (json["errors"]?.array ?? []).map {
            ($0["run"]?.text ?? "", AgentError(json: $0["error"] ?? .null))
        }
        self.errors = Dictionary(errors) { first, _ in first }
    }
}
