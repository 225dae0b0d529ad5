public import MeshAPI
public import MeshPlacement

extension Runtime: DefinitionSource {
    public var definitionSnapshot: DefinitionTable { self.definitionTable.snapshot }
}
