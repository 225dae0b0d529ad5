public import MeshCore
internal import Synchronization

/// Gives the heartbeats of a node their turns on an executor, carries questions to shards and frames to nodes.
public final class HeartbeatDriver: Sendable {
    private struct Inbox: Sendable {
        var inputs: [HeartbeatHub.Input] = []
        var frames = 0
        var isScheduled = false
    }

    private struct Owned: Sendable {
        var hub: HeartbeatHub
        var wakeAt = Instant.distantFuture
        var malformed = 0
    }

    /// Frames of other nodes that may wait; one too many is dropped, and the next is 200 ms away.
    private static let framesMax = 4_096

    private let inbox = Mutex(Inbox())
    private let owned: Mutex<Owned>
    private let executor: any ShardExecutor
    private let network: any PeerNetwork
    private let clock: @Sendable () -> Moment
    private let ask: @Sendable (ShardID, [HeartbeatQuestion]) -> Void

    public init(
        _ hub: HeartbeatHub, executor: any ShardExecutor, network: any PeerNetwork,
        clock: @escaping @Sendable () -> Moment, ask: @escaping @Sendable (ShardID, [HeartbeatQuestion]) -> Void
    ) {
        self.owned = Mutex(Owned(hub: hub))
        self.executor = executor
        self.network = network
        self.clock = clock
        self.ask = ask
    }

    /// From any thread.
    public func submit(_ input: HeartbeatHub.Input) {
        let mustSchedule = self.inbox.withLock { inbox in
            if case .frame = input {
                guard inbox.frames < Self.framesMax else { return false }
                inbox.frames += 1
            }
            inbox.inputs.append(input)
            defer { inbox.isScheduled = true }
            return !inbox.isScheduled
        }
        // Only shards and streams call this, with no lock held.
        if mustSchedule { self.executor.executeHere { self.takeTurn() } }
    }

    /// Heartbeats that did not parse.
    public var malformedCount: Int { self.owned.withLock { $0.malformed } }

    private func takeTurn() {
        let inputs = self.inbox.withLock { inbox in
            let inputs = inbox.inputs
            inbox = Inbox()
            return inputs
        }
        let turn = self.owned.withLock { owned in
            let moment = self.clock()
            var effects: [HeartbeatHub.Effect] = []
            for input in inputs { owned.hub.step(input, at: moment, into: &effects) }
            let turn = HeartbeatTurn(effects)
            owned.malformed += turn.malformed
            return turn
        }
        for (node, frames) in turn.frames { _ = self.network.send(frames, to: node) }
        for (shard, questions) in turn.questions { self.ask(shard, questions) }
        self.arm()
    }

    /// Unless another turn is to come: most often that has the answers of the shards, and then nobody waits for them. Alarms for
    /// those waits woke an idle node some fifteen times a second.
    private func arm() {
        guard !self.inbox.withLock({ $0.isScheduled }) else { return }
        let due = self.owned.withLock { owned -> Instant? in
            if owned.wakeAt <= self.clock().now { owned.wakeAt = .distantFuture }
            guard owned.hub.nextWake < owned.wakeAt else { return nil }
            owned.wakeAt = owned.hub.nextWake
            return owned.wakeAt
        }
        if let due { self.executor.execute(at: due) { self.submit(.wake) } }
    }
}
