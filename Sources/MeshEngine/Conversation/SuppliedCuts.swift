internal import MeshRuns
internal import Synchronization

/// A node's recent cuts of conversations that their callers keep.
///
/// Such a caller sends all of its messages again, and would otherwise pay for a new summary in each request.
final class SuppliedCuts: Sendable {
    private struct Entry {
        let cut: Cut
        var used = ContinuousClock.now
    }

    private static let entriesMax = 256
    private static let lifetime = Duration.seconds(3_600)

    /// By the digest of all messages that the conversation had at the cut, since a summary also depends on the newest.
    private let entries = Mutex<[String: Entry]>([:])

    /// The latest cut of a conversation that this one continues.
    func latest(for transcript: Transcript, of run: RunRecord) -> Cut? {
        let digests = Self.digests(of: transcript, of: run)
        return self.entries.withLock { entries in
            entries = entries.filter { ContinuousClock.now - $0.value.used < Self.lifetime }
            guard let key = digests.last(where: { entries[$0] != nil }) else { return nil }
            entries[key]?.used = .now
            return entries[key]?.cut
        }
    }

    func keep(_ cut: Cut, for transcript: Transcript, of run: RunRecord) {
        guard let key = Self.digests(of: transcript, of: run).last else { return }
        self.entries.withLock { entries in
            entries[key] = Entry(cut: cut)
            guard entries.count > Self.entriesMax, let oldest = entries.min(by: { $0.value.used < $1.value.used })
            else { return }
            entries[oldest.key] = nil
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
