internal import MeshAPI
internal import MeshCore
internal import MeshModels

extension AgentService {
    /// The model that a worker's function means by a name: a served model, `PROVIDER:MODEL`, or an agent's models.
    func model(named name: String) throws -> any ChatModel {
        if self.mayUse(model: name), name.utf8.count <= 256, let models = self.settings.models,
            let model = try models.served(name) ?? models.hosted(name)
        {
            return model
        }
        // Sharing an agent does not share its models, which may have an admin's keys.
        if let agent = (try? self.definition(of: name))?.agent, let model = agent.model, self.mayUseModels(of: agent),
            self.caller.sees(namespace: agent.contract.namespace) || self.adminsAgent != nil
        {
            return model
        }
        throw AgentError(
            .modelNotFound, "there is no model '\(name.prefix(64))'",
            hint: "name a 'kind: Model', a 'kind: Agent' whose models to use, or PROVIDER:MODEL with one of "
                + NamedModels.providers.joined(separator: ", "))
    }
}
