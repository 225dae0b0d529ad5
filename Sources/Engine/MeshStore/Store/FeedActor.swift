internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// Keeps the latest changes of one namespace's key-value store while a node watches it.
struct FeedActor: CommandActor {
    enum Command: Codable, Sendable {
        /// The changed `StoreEntry` follows.
        case add
        /// Starts or extends the node's lease, and answers the position of the next change.
        case watch(node: String)
        /// Answers whether the changes from this position are still here, and those changes.
        case read(from: Int)
        case expired
    }

    private struct Record: Codable {
        var next: Int
        /// When each node's lease ends.
        var watchers: [String: UInt64] = [:]
    }

    static let lease = Duration.seconds(90)
    private static let changesMax = 1_000
    private static let key = "feed"

    func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    func demand(of command: Command) -> MessageDemand { if case .watch = command { .nothing } else { .progress } }

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        let stored: Record? = try turn.load(Self.key)
        switch command {
        case .add:
            guard var record = stored else { return }
            turn.state[SegmentedLog.key(record.next)] = turn.entries.first
            turn.state[SegmentedLog.key(record.next - Self.changesMax)] = nil
            record.next += 1
            turn.store(record, as: Self.key)
            for node in record.watchers.keys.sorted().compactMap({ NodeID($0) }) {
                turn.answer.notices.append(Notice(to: node, service: Store.serviceName, body: []))
            }
        case .watch(let node):
            // Positions start from the time, so that none of an expired feed is valid in the next.
            var record = stored ?? Record(next: Int(turn.now) << 10)
            record.watchers = record.watchers.filter { $0.value > turn.now }
            record.watchers[node] = turn.now + Self.lease.wholeMilliseconds
            turn.store(record, as: Self.key)
            turn.setTimer("lease", after: Self.lease.wholeMilliseconds, Command.expired)
            turn.reply(record.next)
        case .read(let position):
            let changes = SegmentedLog.page(from: position, in: turn.state)
            turn.reply(!changes.isEmpty || position == stored?.next, entries: changes)
        case .expired: turn.removeState()
        }
    }
}
