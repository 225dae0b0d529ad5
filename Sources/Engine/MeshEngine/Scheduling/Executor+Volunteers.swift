internal import MeshAPI
internal import MeshCore

extension Executor {
    /// Those of the nodes that take a run without placement rules, which asks for no member without replicas.
    func volunteers(among nodes: [NodeID]) -> [NodeID] { nodes.filter { !self.engine.mesh.takesOnlyAskedWork($0) } }
}
