internal import MeshAPI
internal import Synchronization

/// Makes this node's processes match the ledger.
final class Supervisor: Sendable {
    private struct State {
        /// An ended replica stays until the ledger has released it, so that none starts twice.
        var replicas: [Int: LocalReplica] = [:]
        var isClosed = false
    }

    private let node: String
    private let boot: UInt64
    private let onNeed: @Sendable () -> Void
    private let state = Mutex(State())

    /// `onNeed` is called when a replica begins to wait for its devices.
    init(node: String, boot: UInt64, onNeed: @escaping @Sendable () -> Void = {}) {
        self.onNeed = onNeed
        self.node = node
        self.boot = boot
    }

    var replicas: [LocalReplica] { self.state.withLock { $0.replicas.values.sorted { $0.entry.id < $1.entry.id } } }
    var isClosed: Bool { self.state.withLock { $0.isClosed } }

    subscript(id: Int) -> LocalReplica? { self.state.withLock { $0.replicas[id] } }

    /// Stops all replicas, and starts no more.
    func close(within grace: Duration) {
        self.state.withLock { $0.isClosed = true }
        for replica in self.replicas { replica.stop(within: grace) }
    }

    /// Stops what must stop. Returns the replicas to run, and what the ledger must be told.
    ///
    /// - Parameter mayRaise: all members know `Ledger.Change.raise`.
    func reconcile(
        _ ledger: Ledger, mayRaise: Bool = true, deployment: (String) -> Deployment?
    ) -> (starts: [LocalReplica], reports: [Ledger.Change]) {
        let entries = ledger.replicas.filter { $0.node == self.node && $0.boot == self.boot }
        // The mesh took this node for dead and released their memory, which they still hold.
        let strays = self.replicas.filter { replica in !entries.contains { $0.id == replica.entry.id } }
        for stray in strays {
            stray.stop(within: .seconds(10))
            if stray.hasEnded { self.state.withLock { $0.replicas[stray.entry.id] = nil } }
        }
        let occupied = Set(strays.filter { !$0.hasEnded }.flatMap(\.entry.devices))

        var (starts, reports): ([LocalReplica], [Ledger.Change]) = ([], [])
        for entry in entries {
            if let replica = self[entry.id] {
                replica.neighbors.update(for: entry, in: ledger, deployment: deployment)
                if entry.isStopping {
                    replica.stop()
                } else if occupied.isDisjoint(with: entry.devices) {
                    replica.follow(entry)
                }
                if entry.isUnassigned, entry.need == nil, let need = replica.need {
                    reports.append(.need(id: entry.id, need: need))
                }
                switch replica.phase {
                case .ready where entry.isStarting:
                    if mayRaise, let fit = replica.fit, let taken = fit.takenBytes, fit.exceeds(entry.bytes) {
                        reports.append(.raise(id: entry.id, cards: replica.cards, bytes: taken))
                    }
                    reports.append(.ready(id: entry.id))
                case .ended(let failure): reports.append(.release(id: entry.id, failure: failure))
                case .starting, .ready: break
                }
            } else if entry.isStopping {
                reports.append(.release(id: entry.id, failure: nil))
            } else if occupied.isDisjoint(with: entry.devices),
                let defined = entry.isKept == true
                    ? ledger.earlier(of: entry).flatMap({ Deployment($0) }) : deployment(entry.key),
                defined.revision == entry.revision
            {
                let replica = LocalReplica(entry, of: defined, onNeed: self.onNeed)
                replica.neighbors.update(for: entry, in: ledger, deployment: deployment)
                self.state.withLock { state in
                    guard !state.isClosed else { return }
                    state.replicas[entry.id] = replica
                    starts.append(replica)
                }
            }
        }
        return (starts, reports)
    }
}
