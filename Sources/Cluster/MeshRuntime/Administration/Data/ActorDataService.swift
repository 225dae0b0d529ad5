internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// Serves `ActorData` for the partitions that this node leads. For any other partition it answers `unavailable`.
///
/// A request is a `Request`, or else a JSON array of pieces to import.
struct ActorDataService: MeshService {
    enum Request: Codable, Sendable {
        case states(StateQuery, partitions: [UInt16])
        /// The bytes of a large state from this offset on.
        case slice(path: String, offset: Int)
        case exists(path: String)
        case existing(paths: [String])
        case tables(path: String)
        case rows(path: String, table: String, after: [UInt8]?, limit: Int)
        case export(prefix: String, partition: UInt16, after: String)
    }

    static let serviceName = "meshnode.actor-data"

    let name = Self.serviceName
    /// The node owns its services.
    weak var node: PartitionNode?

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let result: Result<[UInt8], MeshError>
        do { result = .success(try await self.perform(request)) } catch {
            result = .failure(error as? MeshError ?? MeshError(.internalError, "cannot read an actor's data: \(error)"))
        }
        return ServiceAnswer(result: result).encoded()
    }

    private func perform(_ request: [UInt8]) async throws -> [UInt8] {
        guard let node = self.node else { throw MeshError(.unavailable, "the node is shutting down") }
        if let pieces = jsonElements(of: request) {
            return JSON.encode(try await ActorImport(node: node).run(pieces.map { Array(request[$0]) }))
        }
        switch try JSON.decode(Request.self, from: request) {
        case .states(let query, let partitions):
            return try await node.states(query, in: partitions.map(Partition.init(index:))).encoded()
        case .slice(let path, let offset): return try await node.slice(of: ActorPath(path), from: offset).encoded()
        case .exists(let path): return JSON.encode(try await node.presence(of: ActorPath(path)).isWhole)
        case .existing(let paths):
            return JSON.encode(try await ActorImport(node: node).existence(of: paths.map { try ActorPath($0) }))
        case .tables(let path): return JSON.encode(try await node.tables(of: ActorPath(path)))
        case .rows(let path, let table, let after, let limit):
            return try await node.rows(of: ActorPath(path), table: table, after: after, limit: limit)
        case .export(let prefix, let index, let after):
            let page = ExportPage(prefix: prefix, after: after)
            return try page.json(
                of: await node.readAsLeader(page.reads, of: Partition(index: index)),
                hiding: node.hosted.kinds.installed.hiddenPrefixes(listing: ""),
                partitions: node.configuration.placement.partitions)
        }
    }
}
