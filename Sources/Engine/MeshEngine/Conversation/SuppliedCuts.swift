internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// A node's recent cuts of conversations that their callers keep.
///
/// Such a caller sends all of its messages again, and would otherwise pay for a new summary in each request.
/// A cut is valid only while the run that made it exists, so an erasure at any node also ends the user's cuts.
final class SuppliedCuts: Sendable {
    private struct Entry {
        let cut: Cut
        let run: String
        /// An idempotency key can give a later run the same id.
        let runCreated: UInt64
        var used = ContinuousClock.now

        var isExpired: Bool { ContinuousClock.now - self.used >= SuppliedCuts.lifetime }

        /// False also if the run cannot be read, so that an erasure reaches a node that is cut off.
        func hasRun(using actors: ActorClient) async -> Bool {
            (try? await actors.record(of: self.run))?.created == self.runCreated
        }
    }

    private static let entriesMax = 256
    private static let lifetime = Duration.seconds(3_600)
    private static let tidyPeriod = Duration.seconds(60)
    private static let tidyTimeout = Duration.seconds(10)

    /// By the digest of all messages that the conversation had at the cut, since a summary also depends on the newest.
    private let entries = Mutex<[String: Entry]>([:])
    private let isTidying = Atomic(false)

    /// The latest cut of a conversation that this one continues.
    func latest(for transcript: Transcript, in attempt: Attempt) async -> Cut? {
        let digests = Self.digests(of: transcript, of: attempt.record)
        let found = self.entries.withLock { entries -> Entry? in
            guard let key = digests.last(where: { entries[$0]?.isExpired == false }) else { return nil }
            entries[key]?.used = .now
            return entries[key]
        }
        guard let found, await found.hasRun(using: attempt.actors) else { return nil }
        return found.cut
    }

    func keep(_ cut: Cut, for transcript: Transcript, madeBy attempt: Attempt) {
        guard let key = Self.digests(of: transcript, of: attempt.record).last else { return }
        let entry = Entry(cut: cut, run: attempt.id, runCreated: attempt.record.created)
        self.entries.withLock { entries in
            entries[key] = entry
            guard entries.count > Self.entriesMax, let oldest = entries.min(by: { $0.value.used < $1.value.used })
            else { return }
            entries[oldest.key] = nil
        }
        guard !self.isTidying.exchange(true, ordering: .relaxed) else { return }
        let engine = attempt.service.engine
        let actors = ActorClient(mesh: engine.mesh, timeout: Self.tidyTimeout)
        engine.tasks.spawn {
            while (try? await Task.sleep(for: Self.tidyPeriod)) != nil { await self.tidy(using: actors) }
        }
    }

    /// Removes the cuts that have expired, and those whose runs were deleted or erased.
    private func tidy(using actors: ActorClient) async {
        let entries = self.entries.withLock { $0 }
        await withDiscardingTaskGroup { group in
            for (key, entry) in entries {
                group.addTask {
                    if !entry.isExpired, await entry.hasRun(using: actors) { return }
                    self.entries.withLock { if $0[key]?.runCreated == entry.runCreated { $0[key] = nil } }
                }
            }
        }
    }

    /// One for each message, which covers those before it. Agents, callers and end users share none.
    private static func digests(of transcript: Transcript, of run: RunRecord) -> [String] {
        var last = digest(run.agent, run.owner ?? "", run.tags?.user ?? "")
        return (transcript.earlier + transcript.own).map { message in
            last = digest(last, message.place.id, message.chat.role.rawValue, message.chat.content)
            for call in message.chat.toolCalls ?? [] { last = digest(last, call.id, call.name, call.arguments) }
            return last
        }
    }
}
