internal import Glibc
internal import Logging
internal import MeshAgents
internal import MeshModels
internal import MeshRuntime

extension Daemon {
    /// Installs the agent layer in the runtime, and lends it to `body`.
    func withAgents(_ body: (AgentService) async throws -> Void) async throws {
        var settings = AgentSettings()
        settings.retention = self.configuration.runRetention
        // An executing run usually has a connection to a model.
        settings.activationsMax = min(self.configuration.maxRuns, max(1, Int(getdtablesize()) / 4))
        let models = ModelClient(connectionsMax: settings.activationsMax)
        let tools = ToolEnvironment(http: models.http, guardian: self.guardian)
        let catalog = AgentCatalog([
            AgentDefinitions.kind: { compiled in
                let spec = try AgentSpec(compiled: compiled)
                return Agent(spec, model: models.model(for: spec.model), tools: tools)
            }
        ])
        let service = AgentService(
            mesh: self.runtime, catalog: catalog, settings: settings, logger: Logger(label: "agents"))
        self.runtime.install(service.meshExtension)
        do { try await body(service) } catch {
            await models.shutdown()
            throw error
        }
        await models.shutdown()
    }
}
