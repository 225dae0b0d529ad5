internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuntime
internal import MeshWorkers

extension Daemon {
    /// Lets this node run the programs of deployed projects, and returns the service that deploys them.
    func installProjects(_ engine: Engine, _ workers: WorkerRegistry) -> ProjectService {
        let installer = ReleaseInstaller(
            root: URL(filePath: self.directory.path).absoluteURL.path + "/deploys", mesh: self.runtime,
            store: self.releases, guardian: self.guardian, logger: self.logger)
        DeployedPrograms.follow(installer)
        workers.hub.findCurrentReleases { [runtime = self.runtime] release in
            (try? Project(release.project, in: runtime.definitionSnapshot))?.current == release.version
        }
        let survey = ReleaseSurvey(node: self.configuration.name, hub: workers.hub, installer: installer)
        self.runtime.install(MeshExtension(services: [survey]))
        return ProjectService(
            engine: engine, registry: workers, definitions: self.definitions(engine), store: self.releases,
            installer: installer)
    }

    /// An earlier version keeps its replicas while any of them executes a run, since a stop would cut a long step short.
    func depthThatKeepsReplicas(of worker: String, in workers: WorkerRegistry) -> Int {
        guard let release = ReleaseID(worker) else { return 0 }
        let attached = workers.hub.workers.filter { $0.release == release && !$0.draining }
        guard attached.contains(where: { $0.busy > 0 }),
            (try? Project(release.project, in: self.runtime.definitionSnapshot))?.current != release.version
        else { return 0 }
        let replicas = self.runtime.definition(named: "worker/" + worker)?.json?["spec"]?["replicas"]
        return attached.count * (replicas?["target_depth"]?.integer ?? ReleasePlan.targetDepth)
    }
}
