package import MeshPlacement

extension Runtime {
    /// The current definitions of every kind.
    package var allDefinitions: [ActorDefinition] { self.definitionTable.all.compactMap(\.definition) }
}
