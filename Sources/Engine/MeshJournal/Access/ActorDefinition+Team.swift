package import MeshAPI
internal import MeshCore
package import MeshPlacement
internal import MeshWorkers

extension ActorDefinition {
    /// The namespace of the caller that has applied or registered it. Such code never reaches beyond that namespace.
    ///
    /// The path holds it, because the path of a definition other than an actor's has no other use.
    package var team: String? {
        if case .named(WorkerActorSpec.kind, _) = self.handler { return self.json?["namespace"]?.string }
        guard self.path.segments.count == 5,
            self.path.segments.starts(with: [.literal("meshnode"), .literal("namespace")]),
            case .literal(let name) = self.path.segments[2]
        else { return nil }
        return name
    }

    /// The compiled spec. Nil for an actor that runs a program.
    package var json: JSONValue? {
        guard case .named(_, let spec) = self.handler else { return nil }
        return try? JSON.decode(JSONValue.self, from: spec)
    }
}
