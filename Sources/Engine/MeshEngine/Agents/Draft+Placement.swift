internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshJournal
package import MeshPlacement

extension Draft {
    /// Runs are placed by their agent's name, so a draft cannot have requirements of its own.
    func checkPlacement(of name: String, in mesh: any MeshClient) throws(MeshError) {
        let applied = mesh.definition(named: AgentCatalog.key(of: name))?.placement
        guard self.placement.requires != nil, self.placement.requires != applied?.requires else { return }
        throw MeshError(
            .invalidArgument, "spec.requires takes effect only when the definition is applied",
            hint: "leave it out while you try the draft")
    }
}

extension ActorDefinition {
    /// Other kinds stay as they are.
    package var fromDirectory: ActorDefinition {
        guard self.name.hasPrefix(AgentCatalog.key(of: "")), let path = try? PathPattern(Self.directoryPath + self.name)
        else { return self }
        var definition = self
        definition.path = path
        return definition
    }
}
