package import MeshAPI
package import MeshCore
internal import MeshStore

/// A question about the keys of all partitions. Each node answers for the partitions that it leads.
package protocol PartitionQuery: Codable, Sendable {
    associatedtype Result: Codable, Sendable

    static var serviceName: String { get }

    /// Nil for all.
    var partitions: Set<UInt16>? { get }

    func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Result
    func merge(_ results: [Result]) -> Result
}

extension PartitionQuery {
    package var partitions: Set<UInt16>? { nil }
}

/// Answers one kind of `PartitionQuery`.
struct QueryService<Query: PartitionQuery>: MeshService {
    struct Request: Codable {
        var query: Query
        var partitions: Set<UInt16>
    }

    struct Answer: Codable, Sendable {
        /// Those that it has read.
        var partitions: Set<UInt16>
        var result: Query.Result
    }

    let mesh: any PartitionedMesh

    var name: String { Query.serviceName }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let request = try? JSON.decode(Request.self, from: request) else { return [] }
        let query = request.query
        let results = await withTaskGroup(of: (UInt16, Query.Result?).self) { group in
            for partition in self.mesh.leaderships.keys where request.partitions.contains(partition.index) {
                group.addTask {
                    let result = try? await query.read(partition, of: self.mesh)
                    return (partition.index, result)
                }
            }
            return await group.reduce(into: [UInt16: Query.Result]()) { $0[$1.0] = $1.1 }
        }
        return JSON.encode(Answer(partitions: Set(results.keys), result: query.merge(Array(results.values))))
    }
}

extension Engine {
    private static let gatherTimeout = Duration.seconds(30)

    /// Asks each member once, and again for the partitions whose leader was changing.
    package func gather<Query: PartitionQuery>(_ query: Query) async throws -> Query.Result {
        try await self.mesh.awaitMesh()
        var missing = query.partitions ?? Set((0..<self.mesh.placement.partitions).map(UInt16.init))
        var results = [Query.Result]()
        var backoff = PollBackoff(for: Self.gatherTimeout)
        // A frozen member is left out after a short time. A large result gets more in the next round.
        var timeout = Duration.seconds(2)
        repeat {
            let request = JSON.encode(QueryService<Query>.Request(query: query, partitions: missing))
            try await withThrowingTaskGroup(of: QueryService<Query>.Answer?.self) { group in
                for node in self.mesh.members {
                    group.addTask { [timeout] in
                        do {
                            return try JSON.decode(
                                from: await self.mesh.request(
                                    request, of: Query.serviceName, on: node, timeout: timeout))
                        } catch let error as MeshError where error.code != .tooLarge { return nil }
                    }
                }
                defer { group.cancelAll() }
                while !missing.isEmpty, let next = try await group.next() {
                    // During an election two nodes may answer for one partition.
                    guard let answer = next, answer.partitions.isSubset(of: missing) else { continue }
                    missing.subtract(answer.partitions)
                    results.append(answer.result)
                }
            }
            if missing.isEmpty { return query.merge(results) }
            timeout = min(timeout * 2, Self.gatherTimeout)
        } while try await backoff.wait()
        throw MeshError(
            .unavailable, "\(missing.count) partitions have no leader that answers",
            hint: "'meshnode partitions --lacking' shows them", retryAfter: .seconds(1))
    }
}

extension PartitionedMesh {
    /// Calls `body` with the keys that have the prefix, in order, from `start` and before `end`.
    func forEachEntry(
        prefix: String, from start: String? = nil, before end: String? = nil, in partition: Partition, pageSize: Int,
        _ body: (_ key: String, _ value: [UInt8]) throws -> Void
    ) async throws {
        var start = start ?? prefix
        while true {
            let page = try await self.entries(prefix: prefix, from: start, limit: pageSize, in: partition)
            for entry in page {
                let key = String(decoding: entry.key, as: UTF8.self)
                if let end, key >= end { return }
                try body(key, entry.value)
            }
            guard page.count == pageSize, let last = page.last else { return }
            start = String(decoding: last.key + [0], as: UTF8.self)
        }
    }
}
