internal import MeshCore
internal import Metrics

/// What the runtime counts; made once, for making a metric takes a lock.
struct RuntimeMetrics: Sendable {
    let accepted = Counter(label: "meshnode_messages_accepted_total")
    let processed = Counter(label: "meshnode_messages_processed_total")
    let deferred = Counter(label: "meshnode_turns_deferred_total")
    /// Consumed, and the handler's answer was an error.
    let failed = Counter(label: "meshnode_messages_failed_total")
    let redelivered = Counter(label: "meshnode_messages_redelivered_total")
    /// Consumed without a turn, because their deadline had passed.
    let expired = Counter(label: "meshnode_messages_expired_total")
    let deadLetters = Counter(label: "meshnode_messages_dead_lettered_total")
    let malformed = Counter(label: "meshnode_frames_malformed_total")
    private let refusedByCode: [MeshError.Code: Counter]
    /// Messages of replicas.
    let unheard: [ReplicaRefusal: Counter]

    init() {
        self.unheard = Dictionary(
            uniqueKeysWithValues: ReplicaRefusal.all.map {
                ($0, Counter(label: "meshnode_consensus_refused_total", dimensions: [("reason", $0.text)]))
            })
        self.refusedByCode = Dictionary(
            uniqueKeysWithValues: MeshError.Code.allCases.map {
                ($0, Counter(label: "meshnode_messages_refused_total", dimensions: [("code", $0.rawValue)]))
            })
    }

    /// Returns the counter of requests sent to the named service on other nodes.
    static func requests(ofService name: String) -> Counter {
        Counter(label: "meshnode_service_requests_total", dimensions: [("service", name)])
    }

    func refused(_ code: MeshError.Code, by count: Int64 = 1) { self.refusedByCode[code]?.increment(by: count) }
}
