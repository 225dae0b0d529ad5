internal import MeshCore
public import MeshModels

extension ToolEnvironment {
    /// Makes one small call to each model of a `kind: Agent`.
    public func checkModels(of agent: String) async throws -> [ModelCheck] {
        let service = try self.memory()
        guard let spec = try service.spec(of: agent) else {
            throw MeshError(
                .invalidArgument, "'\(agent.prefix(64))' is a flow or a worker's function, and has no spec.model",
                hint: "name a definition of kind Agent")
        }
        return await service.models.check(spec.model, needsTools: !spec.tools.isEmpty)
    }
}
