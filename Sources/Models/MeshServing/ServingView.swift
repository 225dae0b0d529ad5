// The names are those of the JSON, which is snake_case and stable.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

/// A model or a worker with its replicas, as `GET /v1/serving` shows it.
public struct ServingView: Codable, Sendable {
    public struct Replica: Codable, Sendable {
        public var id: Int
        public var node: String
        /// `starting`, `ready` or `stopping`.
        public var state: String
        /// What a starting replica is doing.
        public var progress: String?
        /// Why it was placed there, or why it is stopping.
        public var reason: String
        /// It runs an earlier definition.
        public var outdated: Bool
        public var devices: [String]
        /// On each device.
        public var reserved_bytes: Int
        /// What the engine expects to take on each device.
        public var estimated_bytes: Int?
        /// What the engine took on a device at its start, if that is known.
        public var taken_bytes: Int?
        /// The context that fitted, in tokens.
        public var context: Int?
        public var requests: Int
        public var tokens_per_second: Double?
    }

    /// What a node could do for one more replica.
    public struct Candidate: Codable, Sendable {
        public var node: String
        public var fits: Bool
        public var reason: String
        /// The node waits after a failure, which `reason` names.
        public var backing_off: Bool?
    }

    public struct Failure: Codable, Sendable {
        public var node: String
        public var count: Int
        public var at: String
        public var reason: String
    }

    public var name: String
    public var kind: String
    /// `ready`, `starting`, `idle` without replicas or demand, `waiting` for room, `failed` or `unplaceable`.
    public var state: String
    public var min: Int
    public var max: Int
    /// A model's requests that have no replica yet, or a worker's runs that wait or execute.
    public var queue: Int
    /// Why it has no replica, or cannot get one.
    public var obstacle: String?
    /// The commit of its repository that all replicas serve.
    public var commit: String?
    /// About its definition, and about how its replicas run.
    public var warnings: [String]?
    public var replicas: [Replica]
    public var failures: [Failure]
    /// Only in the answer about one name.
    public var candidates: [Candidate]?
}
