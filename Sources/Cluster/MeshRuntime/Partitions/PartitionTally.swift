internal import MeshMailboxes
internal import MeshRaft
internal import Metrics
internal import Synchronization

/// What leads have counted, brought to the counters of the node when somebody reads them.
final class PartitionTally: Sendable {
    private struct Last: Sendable {
        var tallies: [GroupID: LeadTally] = [:]
        var malformed = 0
        var refused: [ReplicaRefusal: Int] = [:]
    }

    private let metrics: RuntimeMetrics
    private let last = Mutex(Last())

    init(_ metrics: RuntimeMetrics) { self.metrics = metrics }

    /// A replica that came back after it was removed counts from the beginning.
    func note(_ tally: LeadTally, of group: GroupID) {
        let before = self.last.withLock { last in
            let before = last.tallies.updateValue(tally, forKey: group) ?? LeadTally()
            return tally.accepted < before.accepted || tally.processed < before.processed ? LeadTally() : before
        }
        func count(_ counter: Counter, _ field: KeyPath<LeadTally, UInt64>) {
            let now = tally[keyPath: field]
            let then = before[keyPath: field]
            if now > then { counter.increment(by: Int64(clamping: now - then)) }
        }
        count(self.metrics.accepted, \.accepted)
        count(self.metrics.processed, \.processed)
        count(self.metrics.deferred, \.deferred)
        count(self.metrics.failed, \.failed)
        count(self.metrics.redelivered, \.retried)
        count(self.metrics.expired, \.expired)
        count(self.metrics.deadLetters, \.deadLetters)
        for (code, now) in tally.refused {
            let then = before.refused[code] ?? 0
            if now > then { self.metrics.refused(code, by: Int64(clamping: now - then)) }
        }
    }

    func note(malformed: Int) {
        let before = self.last.withLock { last in
            defer { last.malformed = malformed }
            return last.malformed
        }
        if malformed > before { self.metrics.malformed.increment(by: Int64(malformed - before)) }
    }

    func note(refused: [ReplicaRefusal: Int]) {
        let before = self.last.withLock { last in
            defer { last.refused = refused }
            return last.refused
        }
        for (reason, now) in refused where now > before[reason] ?? 0 {
            self.metrics.unheard[reason]?.increment(by: now - (before[reason] ?? 0))
        }
    }
}

/// Why a message of a replica was not heard.
enum ReplicaRefusal: Hashable, Sendable {
    case byReplica(Raft.RefusalReason)
    /// The message came from a different node than the sender that it names.
    case forged
    /// For a group that is not here.
    case unhosted

    static let all = Raft.RefusalReason.allCases.map(Self.byReplica) + [.forged, .unhosted]

    var text: String { if case .byReplica(let reason) = self { reason.rawValue } else { "\(self)" } }
}

extension Shard {
    var refused: [ReplicaRefusal: Int] {
        var refused: [ReplicaRefusal: Int] = [.forged: self.counters.forged, .unhosted: self.counters.unhosted]
        for (reason, count) in self.counters.refusals { refused[.byReplica(reason)] = count }
        return refused
    }
}

extension Shard where Lead == PartitionLead {
    var tallies: [(group: GroupID, tally: LeadTally)] {
        self.groups.compactMap { group in self.replicas[group].map { (group, $0.lead.tally) } }
    }
}
