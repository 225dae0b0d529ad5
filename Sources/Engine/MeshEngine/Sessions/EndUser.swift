package import MeshAPI
package import MeshCore
internal import MeshRuns
internal import MeshStore

/// A person that a caller acts for. The same name behind two keys is two people. A stored format, like `JournalEntry`.
package struct EndUser: Codable, Equatable, Sendable {
    private static let nameBytesMax = 256

    package let name: String
    /// A digest of the owner and the name.
    package let key: String

    private enum CodingKeys: String, CodingKey { case name, key }

    package init(_ name: String, owner: String?) {
        self.name = Self.shortened(name)
        self.key = digest("user", owner ?? "", self.name)
    }

    /// A name that is too long for a run is replaced by its digest.
    static func shortened(_ name: String) -> String { name.utf8.count > self.nameBytesMax ? digest(name) : name }
}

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

extension ActorTurn {
    /// Lets an erasure of the user with this key find the actor.
    package mutating func trace(user: String) {
        self.write([0x31], toPartition: IndexPrefix.user(user) + self.path.description)
    }

    package mutating func removeTrace(user: String) {
        self.write(nil, toPartition: IndexPrefix.user(user) + self.path.description)
    }
}

extension RunRecord {
    var endUser: EndUser? { self.tags?.user.map { EndUser($0, owner: self.owner) } }

    /// The `GateActor` with the files of this user's runs without a session.
    var userFilesPath: ActorPath? { self.endUser.map { SystemPath.files(self.agent, $0.key) } }
}

extension MeshError {
    static let sessionOfAnotherUser = MeshError(
        .conflict, "the session belongs to another user",
        hint: "give each user sessions of their own, or name no user in a conversation that people share")
}
