public import MeshCore
internal import NIOCore
internal import NIOPosix

/// Looks for running nodes of a mesh that this node would refuse as too old.
///
/// It needs no running network, and the nodes that it dials never learn who has asked.
public struct ReleaseCheck: Sendable {
    private let context: StreamContext

    public init(cluster: ClusterID, keys: MeshKeys) {
        // Neither the identity nor the hello is sent.
        let hello = Hello(boot: Boot(epoch: 1, nonce: 0), endpoint: .nowhere)
        self.context = StreamContext(identity: .generate(), cluster: cluster, keys: keys, hello: hello)
    }

    /// The address of a node that is too old; nil if none of those that answer within a few seconds is.
    public func findOlderNode(among members: [Endpoint], seeds: [HostAndPort]) async -> Endpoint? {
        await withTaskGroup(of: Endpoint?.self) { group in
            for member in members { group.addTask { await self.isOlder(at: member) ? member : nil } }
            for seed in seeds {
                group.addTask {
                    let endpoints = try? await Resolver.resolve(seed)
                    return await self.findOlderNode(among: endpoints ?? [], seeds: [])
                }
            }
            for await case let older? in group { return older }
            return nil
        }
    }

    /// Tries each key, as a stream does: the other node may have missed a rotation.
    private func isOlder(at endpoint: Endpoint) async -> Bool {
        for key in self.context.keys.ring.byUse.compactMap(self.context.keys.key) {
            let finding = MultiThreadedEventLoopGroup.singleton.next().makePromise(of: IdentityCheck.Finding.self)
            IdentityCheck.dial(endpoint, with: InitiatorHandshake(self.context, key: key), finding: finding)
            guard case .refusal(let refusal) = try? await finding.futureResult.get() else { return false }
            if refusal != .unknownKey { return refusal.isOfOlderProtocol }
        }
        return false
    }
}
