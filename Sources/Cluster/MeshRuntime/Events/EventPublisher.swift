internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Synchronization

/// Sends the events of the partitions that are led here to the nodes that follow their actors.
final class EventPublisher: Sendable {
    private struct State {
        var partitions: [Partition: EventRegistrations] = [:]
        /// Each fires when the leadership of its partition changes.
        var changes: [Partition: Signal] = [:]
        var hasAlarm = false
    }

    /// How long a renewal waits for a change of leader. A node notices lost news after at most this time.
    static let renewalTime = Duration.seconds(4)

    private let state = Mutex(State())
    private let notify: @Sendable ([UInt8]) -> Void

    init(notify: @escaping @Sendable ([UInt8]) -> Void) { self.notify = notify }

    // MARK: From the shards

    func announce(_ batch: EventBatch, of path: ActorPath, in partition: Partition) {
        self.send(.batch(batch), of: path, to: self.advance(path, to: batch.end, in: partition))
    }

    func lifeEnded(at path: ActorPath, in partition: Partition) {
        self.send(.unregistered, of: path, to: self.state.withLock { $0.partitions[partition]?.remove(path) } ?? [])
    }

    /// Entries may be applied without news from now on.
    func leadershipChanged(of partition: Partition) {
        let signal = self.state.withLock { state in
            state.partitions[partition] = nil
            return state.changes[partition]
        }
        signal?.fire()
    }

    private func send(_ news: EventNews, of path: ActorPath, to nodes: [NodeID]) {
        guard !nodes.isEmpty else { return }
        let body = EventNews.encode([(path, news)])
        for node in nodes {
            self.notify(Notice(to: node, service: EventSubscriptions.serviceName, body: body).encoded())
        }
    }

    // MARK: From the followers

    func register(_ node: NodeID, for path: ActorPath, in partition: Partition) {
        self.state.withLock { state in
            state.partitions[partition, default: EventRegistrations()].register(node, for: path, at: MonotonicClock.now)
            self.setAlarm(&state)
        }
    }

    @discardableResult
    func advance(_ path: ActorPath, to position: EventPosition, in partition: Partition) -> [NodeID] {
        self.state.withLock { $0.partitions[partition]?.advance(path, to: position) } ?? []
    }

    /// Answers at once if a registration is missing, and otherwise after `renewalTime` or a change of leader.
    func renew(_ node: NodeID, for paths: [ActorPath], in partition: Partition) async throws -> EventNews.List {
        func renewed() -> EventNews.List {
            let now = MonotonicClock.now
            return self.state.withLock { state in
                paths.map { ($0, state.partitions[partition]?.renew(node, for: $0, at: now) ?? .unregistered) }
            }
        }
        let signal = self.state.withLock { state in
            let signal = state.changes[partition] ?? Signal(period: Self.renewalTime)
            state.changes[partition] = signal
            return signal
        }
        let (version, first) = (signal.version, renewed())
        guard first.allSatisfy({ $0.news != .unregistered }) else { return first }
        try await signal.wait(after: version)
        return renewed()
    }

    private func setAlarm(_ state: inout State) {
        guard !state.hasAlarm, !state.partitions.isEmpty else { return }
        state.hasAlarm = true
        MeshAPI.Alarm.set(within: EventRegistrations.lease) { [weak self] in self?.expire() }
    }

    private func expire() {
        self.state.withLock { state in
            for partition in Array(state.partitions.keys) {
                state.partitions[partition]?.expire(at: MonotonicClock.now)
            }
            state.partitions = state.partitions.filter { !$0.value.isEmpty }
            state.hasAlarm = false
            self.setAlarm(&state)
        }
    }
}
