package import MeshAPI
package import MeshJournal
internal import MeshStore
internal import Synchronization

/// The filters of the bulk cancels in progress. A partition's leader lets no run begin that matches one.
package final class RunHolds: MeshService {
    private struct Hold: Codable {
        var token: String
        /// Nil ends the hold.
        var filter: RunFilter?
    }

    /// A hold ends by itself unless it is renewed.
    private static let life = Duration.seconds(10)

    private let holds = Mutex<[String: (filter: RunFilter, end: ContinuousClock.Instant)]>([:])

    package var name: String { "run-holds" }

    package func receive(notice: [UInt8]) {}

    package func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let hold = try? JSON.decode(Hold.self, from: request) else { return [] }
        self.holds.withLock { holds in
            holds = holds.filter { $0.value.end > .now }
            holds[hold.token] = hold.filter.map { ($0, .now + Self.life) }
        }
        return []
    }

    /// The words of a filter are left out, which only delays some runs more than needed.
    func contains(_ record: RunRecord, of run: String) -> Bool {
        self.holds.withLock { Array($0.values) }.contains { filter, end in
            end > .now && record.created >= filter.since ?? 0 && record.created < filter.until ?? .max
                && filter.matches(record.indexEntry(of: run), terms: filter.terms)
        }
    }

    /// Holds the filter on every member while `body` works.
    package func holding<Result>(_ filter: RunFilter, in mesh: any MeshClient, _ body: () async throws -> Result)
        async throws
        -> Result
    {
        let token = randomID()
        await self.announce(Hold(token: token, filter: filter), in: mesh)
        let result = try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while (try? await Task.sleep(for: Self.life / 3)) != nil {
                    await self.announce(Hold(token: token, filter: filter), in: mesh)
                }
            }
            defer { group.cancelAll() }
            return try await body()
        }
        await self.announce(Hold(token: token), in: mesh)
        return result
    }

    private func announce(_ hold: Hold, in mesh: any MeshClient) async {
        let request = JSON.encode(hold)
        await withDiscardingTaskGroup { group in
            for node in mesh.members {
                group.addTask { _ = try? await mesh.request(request, of: self.name, on: node, timeout: .seconds(2)) }
            }
        }
    }
}
