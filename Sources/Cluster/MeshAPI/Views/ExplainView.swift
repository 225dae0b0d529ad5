// What `meshnode explain` shows. The names are those of the JSON, which is snake_case.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

/// Where an actor is and why, as `meshnode explain` shows it.
public struct ExplainView: Codable, Sendable {
    public struct Move: Codable, Sendable {
        /// Milliseconds since 1970.
        public var at: UInt64
        public var reason: String
        public var from: [String]
        public var to: [String]

        public init(at time: UInt64, reason: String, from: [String], to: [String]) {
            self.at = time
            self.reason = reason
            self.from = from
            self.to = to
        }
    }

    /// A member as the actor's host, as the leader of its partition sees it now.
    public struct Candidate: Codable, Sendable {
        public struct Part: Codable, Sendable {
            public var criterion: String
            public var points: Int
            public var because: String

            public init(criterion: String, points: Int, because: String) {
                self.criterion = criterion
                self.points = points
                self.because = because
            }
        }

        public var node: String
        /// `fits`; `lacks`, if it does not have what is required; `barred`, if nothing may begin there.
        public var finding: String
        /// Why not, if it does not fit.
        public var reason: String
        public var score: Int
        public var parts: [Part]

        public init(node: String, finding: String, reason: String, score: Int, parts: [Part]) {
            self.node = node
            self.finding = finding
            self.reason = reason
            self.score = score
            self.parts = parts
        }
    }

    /// The latest turn that changed the actor's state or rows.
    public struct Change: Codable, Sendable {
        /// Milliseconds since 1970.
        public var at: UInt64
        public var method: String?
        public var caller: String?

        public init(at time: UInt64, method: String?, caller: String?) {
            self.at = time
            self.method = method
            self.caller = caller
        }
    }

    public var path: String
    public var partition: Int
    /// Name of the member that leads the partition, if this node knows.
    public var leader: String?
    /// Where its voters shall be.
    public var wanted: [String]
    /// What moved its replicas, the latest last.
    public var moves: [Move]
    public var definition: String
    /// Where its activation runs, by the leader's word; nil if it has none, or the leader did not answer.
    public var host: String?
    /// What fences its turns.
    public var token: String?
    public var waiting: UInt64?
    public var last_change: Change?
    /// Why it cannot run.
    public var obstacle: String?
    /// The best first, and those that do not qualify behind them, at most 64. One that has the actor keeps it for as long as
    /// it qualifies.
    public var candidates: [Candidate] = []
    /// How its activation came from host to host under this leader, the latest last.
    public var host_moves: [Move] = []

    public init(
        path: String, partition: Int, leader: String?, wanted: [String], moves: [Move], definition: String
    ) {
        self.path = path
        self.partition = partition
        self.leader = leader
        self.wanted = wanted
        self.moves = moves
        self.definition = definition
    }
}
