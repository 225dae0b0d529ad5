public import MeshPlacement

/// A mesh that shows its whole table of definitions, with the deleted ones.
public protocol DefinitionSource: MeshClient {
    var definitionSnapshot: DefinitionTable { get }
}

extension MeshClient {
    /// Empty for a mesh in memory.
    public var allDefinitions: DefinitionTable {
        (self as? any DefinitionSource)?.definitionSnapshot ?? DefinitionTable()
    }
}
