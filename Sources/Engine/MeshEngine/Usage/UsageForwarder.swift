internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import Synchronization

/// Sums a node's usage outside the steps of durable runs in memory, and adds it to the ledger about once a second.
final class UsageForwarder: Sendable {
    private static let groupsMax = 10_000
    private static let rowsPerBatch = 128

    private let actors: ActorClient
    private let pending = Mutex<[UsageRow: UsageRow]>([:])
    private let wakes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    init(actors: ActorClient) { self.actors = actors }

    func add(_ rows: [UsageRow]) {
        self.pending.withLock { pending in
            for row in rows where pending.count < Self.groupsMax || pending[row.group] != nil {
                pending[row.group, default: row.group].add(row)
            }
        }
        self.wakes.continuation.yield()
    }

    /// Until the task is cancelled.
    func run() async {
        for await _ in self.wakes.stream {
            var rows = Array(self.pending.withLock { exchange(&$0, with: [:]) }.values)[...]
            while !rows.isEmpty {
                let hour = UsageHour(milliseconds: wallClock())
                let batch = UsageActor.Batch(node: self.actors.mesh.localNode.description, id: randomID())
                let command = UsageActor.Command.add(
                    Array(rows.prefix(Self.rowsPerBatch)), hour: hour.ofDay, batch: batch)
                rows = rows.dropFirst(Self.rowsPerBatch)
                _ = try? await self.actors.persistent.call(hour.ledger, command, as: Ignored.self)
            }
            try? await Task.sleep(for: .seconds(1))
        }
    }
}
