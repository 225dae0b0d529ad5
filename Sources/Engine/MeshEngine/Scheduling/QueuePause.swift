package import MeshAPI
internal import MeshCore
package import MeshPlacement
internal import MeshRuns

/// While an agent's queue is paused, its runs are accepted and do not begin. Those that have begun go on.
///
/// The pause is a hidden definition, so every node has it in memory.
package enum QueuePause {
    private static let prefix = "paused/"

    package static func key(of agent: String) -> String { self.prefix + agent }

    package static func definition(of agent: String) throws -> ActorDefinition {
        ActorDefinition(
            name: self.key(of: agent), path: try PathPattern("/meshnode/" + self.key(of: agent)),
            handler: .named(kind: MeshMark.kind, spec: []), source: "")
    }

    package static func agents(in mesh: any MeshClient) -> [String] {
        mesh.definitions(ofKind: MeshMark.kind).map(\.name).filter { $0.hasPrefix(self.prefix) }
            .map(ActorDefinition.name(inKey:))
    }
}

extension Engine {
    package func isPaused(_ agent: String) -> Bool {
        self.mesh.isDurable && self.mesh.definition(named: QueuePause.key(of: agent)) != nil
    }

    /// An ephemeral call has no queue to wait in.
    func refuseIfPaused(_ agent: String) throws(MeshError) {
        guard self.mesh.definition(named: QueuePause.key(of: agent)) != nil else { return }
        throw MeshError(
            .conflict, "the queue of \(agent) is paused",
            hint: "make a durable call, which waits for 'meshnode queue resume \(agent)'")
    }
}
