package import MeshAPI
package import MeshCore
internal import MeshJournal

/// Finds the actors that hold data of one end user, in the keys `eu/USER/PATH` of their partitions.
package struct UserTraces: PartitionQuery {
    package static let serviceName = "user-traces"
    /// An answer must fit into one message between nodes.
    private static let countMax = 1_024

    /// An `EndUser.key`.
    var user: String
    var after = ""

    package init(user: String) { self.user = user }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [String] {
        let prefix = IndexPrefix.user(self.user)
        return try await mesh.entries(
            prefix: prefix, from: prefix + self.after + "\0", limit: Self.countMax, in: partition
        ).map { String(decoding: $0.key.dropFirst(prefix.utf8.count), as: UTF8.self) }
    }

    package func merge(_ results: [[String]]) -> [String] { Array(results.joined().sorted().prefix(Self.countMax)) }

    package func all(in engine: Engine) async throws -> [ActorPath] {
        var query = self
        var paths = [ActorPath]()
        while true {
            let page = try await engine.gather(query)
            paths += try page.map { try ActorPath($0) }
            guard page.count == Self.countMax, let last = page.last else { return paths }
            query.after = last
        }
    }
}

extension SessionTrace {
    package func actors(in engine: Engine) async throws -> [ActorPath] {
        try await UserTraces(user: self.key).all(in: engine)
    }
}
