internal import DequeModule
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// The runs that turns on this node have just asked for.
///
/// A turn's reply does not wait for its runs, so a caller may know an id before its run exists.
final class RecentStarts: MeshService {
    private struct State {
        var order: Deque<(run: String, at: ContinuousClock.Instant)> = []
        var times: [String: ContinuousClock.Instant] = [:]
    }

    /// After this time a run that does not exist was refused or deleted, or its turn was discarded.
    static let window = Duration.seconds(5)
    private static let countMax = 1 << 16

    private let state = Mutex(State())

    var name: String { "recent-starts" }

    func note(_ run: String) {
        let now = ContinuousClock.now
        self.state.withLock { state in
            while let first = state.order.first, now - first.at > Self.window || state.order.count >= Self.countMax {
                state.order.removeFirst()
                if state.times[first.run] == first.at { state.times[first.run] = nil }
            }
            state.order.append((run, now))
            state.times[run] = now
        }
    }

    func has(_ run: String) -> Bool { self.state.withLock { $0.times[run] }.map { .now - $0 < Self.window } ?? false }

    func answer(_ request: [UInt8]) async -> [UInt8] { self.has(String(decoding: request, as: UTF8.self)) ? [1] : [] }

    func receive(notice: [UInt8]) {}
}

extension Engine {
    /// For a run that was not found. Returns true once it exists, if an actor's turn has just asked for it.
    package func awaitStart(of run: String) async throws -> Bool {
        guard SystemPath.isSegment(run), !self.mesh.definitions(ofKind: WorkerActorSpec.kind).isEmpty,
            await self.isRecentStart(run)
        else { return false }
        var backoff = PollBackoff(for: RecentStarts.window)
        while try await self.actors.record(of: run) == nil {
            guard try await backoff.wait() else { return false }
        }
        return true
    }

    private func isRecentStart(_ run: String) async -> Bool {
        if self.recentStarts.has(run) { return true }
        guard self.mesh.supports(.currentFormats) else { return false }
        return await withTaskGroup(of: Bool.self) { group in
            for node in self.mesh.members where node != self.mesh.localNode {
                group.addTask {
                    let answer = try? await self.mesh.request(
                        Array(run.utf8), of: self.recentStarts.name, on: node, timeout: .seconds(1))
                    return answer == [1]
                }
            }
            defer { group.cancelAll() }
            return await group.contains(true)
        }
    }
}
