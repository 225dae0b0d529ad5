internal import MeshAPI
internal import MeshAgents
internal import MeshGateway
internal import MeshRuntime
internal import MeshWorkers

extension Daemon {
    /// Installs the key-value store, artifacts and subjects in the runtime, and returns their routes.
    func installSharedState(_ workers: WorkerHub) -> [any RouteGroup] {
        let (store, subjects) = (Store(mesh: self.runtime), Subjects(mesh: self.runtime))
        self.runtime.install(store.meshExtension)
        self.runtime.install(MeshExtension(services: [subjects]))
        workers.onDeath = { death in
            let notice = [
                "agent": death.agent, "instance_id": death.instance, "detected_at": wallTime(wallClock()),
                "reason": death.wasGraceful ? "graceful_shutdown" : "disconnect",
            ]
            subjects.publishLocally("mesh.death.\(death.agent)", JSON.encode(notice))
            if let namespace = Namespaces(self.runtime).namespace(of: AgentCatalog.key(of: death.agent)) {
                subjects.publishLocally("mesh.death.\(death.agent)", JSON.encode(notice), in: namespace)
            }
        }
        return [StoreRoutes(store), SubjectRoutes(subjects)]
    }
}
