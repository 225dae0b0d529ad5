internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshTransport

extension Daemon {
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
