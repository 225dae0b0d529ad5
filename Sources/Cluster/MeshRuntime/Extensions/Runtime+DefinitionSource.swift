public import MeshAPI
public import MeshCore

extension Runtime: DefinitionSource {
    public var definitionSnapshot: DefinitionTable { self.definitionTable.snapshot }
}
