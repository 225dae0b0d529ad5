public import MeshAPI
public import MeshCore
internal import MeshMembership
public import MeshPlacement
internal import Metrics

extension Runtime: MeshClient {
    /// Adds handler kinds and services to this node. Call it before `recover`.
    public func install(_ added: MeshExtension) {
        self.installed.install(added)
        // A counter is reported once it exists.
        for service in added.services { _ = RuntimeMetrics.requests(ofService: service.name) }
    }

    /// The actors of installed kinds keep their rules only if clients cannot send to them.
    public func refuseSystemActor(at path: ActorPath) throws(MeshError) {
        guard self.installed.kind(at: path) != nil else { return }
        throw MeshError(
            .notFound, "\(path) is a system actor, which takes no messages from clients",
            hint: "use 'meshnode run' and 'meshnode runs', or their HTTP routes")
    }

    public var localNode: NodeID { self.directory.localID }

    public var members: [NodeID] { self.directory.placeable }

    public var isDraining: Bool { self.partitions.hosted.isDraining || self.isCatchingUp }

    public func request(
        _ body: [UInt8], of service: String, on node: NodeID, timeout: Duration
    ) async throws -> [UInt8] {
        try await self.services.request(body, of: service, on: node, timeout: timeout)
    }

    public func definition(named name: String) -> ActorDefinition? { self.definitionTable[name]?.definition }

    public func definitions(ofKind kind: String) -> [ActorDefinition] {
        self.definitionTable.definitions(ofKind: kind)
    }
}
