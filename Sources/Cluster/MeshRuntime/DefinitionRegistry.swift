internal import MeshCore
internal import MeshPlacement

/// The definitions of the mesh, as this node knows them. The log of the meta group says what holds.
protocol DefinitionRegistry: Sendable {
    /// Who answers at a path. Cheap: it is asked for every message.
    func resolve(_ path: ActorPath) -> AppliedDefinition?
    /// Whether the mesh is paused, or may be for all that this node knows. Cheap too.
    var isPaused: Bool { get }
    /// Takes over what the log has newer. Returns what it lacks, as much as fits an entry.
    func compare(with log: DefinitionTable) -> [AppliedDefinition]
}
