internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshTransport

extension Daemon {
    /// A leader of 0.4 gives replicas to every node that it hears of, so a new node with `--no-replicas` stays outside.
    ///
    /// A seed's lowest protocol is that of its mesh. Before the bootstrap, it speaks all that its program knows.
    func checkMayJoin(seedSpeaking protocols: ClosedRange<UInt8>) throws {
        let isBootstrapped = protocols.lowerBound > ProtocolVersion.spoken.lowerBound
        let version = isBootstrapped ? protocols.lowerBound : protocols.upperBound
        guard self.configuration.declinesReplicas, version < ProtocolVersion.fifthRunFormat else { return }
        throw MeshError(
            .conflict, "a node with --no-replicas cannot join until every member is upgraded from 0.4",
            hint: "finish the upgrade and start it again; 'meshnode members' on a member shows the versions")
    }

    /// Logs what becomes of `--no-replicas`, since the mesh may delay or refuse it.
    func followRole() async throws {
        let local = self.mesh.identity.id
        var logged: Warning?
        while self.runtime.role(of: local) != .withoutReplicas {
            try await Task.sleep(for: Self.coalescing)
            guard self.state.phase == .ready, let warning = self.runtime.roleWarnings[local], warning != logged else {
                continue
            }
            logged = warning
            self.logger.warning("\(warning.text)", metadata: ["hint": "\(warning.fix)"])
        }
        self.logger.info("this node holds no replicas, and can be stopped at any time")
    }
}

extension NodeConfiguration {
    var gossipedTags: [Label] { (self.tags + (self.declinesReplicas ? [ReplicaRole.requestTag] : [])).sorted() }
}

extension MemberDescription {
    var declinesReplicas: Bool { self.tags.contains(ReplicaRole.requestTag) }
}

extension ReplicaRole {
    /// The value of `replicas` in `status`; stable.
    var name: String {
        switch self {
        case .holder: "held"
        case .handingOver: "handing_over"
        case .withoutReplicas: "none"
        }
    }
}
