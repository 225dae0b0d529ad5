internal import MeshAPI
internal import MeshCore
internal import MeshPlacement
internal import MeshWorkers

/// Asks the members which workers hold some actors, since only an activation's host knows that.
struct ActorWorkers: MeshService {
    private static let pathsMax = 1_000
    private static let timeout = Duration.milliseconds(500)

    let mesh: any MeshClient
    let hub: WorkerHub?

    var name: String { "actor-workers" }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        var workers: [String: String] = [:]
        for text in (try? JSON.decode([String].self, from: request)) ?? [] {
            workers[text] = (try? ActorPath(text)).flatMap { self.hub?.worker(ofActor: $0) }
        }
        return JSON.encode(workers)
    }

    /// A better reason for stuck actors than the leader has, which only sees that they find no host.
    func absence(ofWorkersFor name: String) -> String? {
        guard let hub = self.hub, let definition = self.mesh.definition(named: name), hub.spec(of: definition) != nil,
            hub.workers(of: definition).isEmpty
        else { return nil }
        return "no attached worker serves it"
    }

    /// Of a long list, the actors with waiting messages come first.
    func adding(to view: ActorsView) async -> ActorsView {
        var view = view
        for name in Set(view.actors.filter { $0.stuck != nil }.map(\.definition)) {
            guard let absence = self.absence(ofWorkersFor: name) else { continue }
            for index in view.actors.indices
            where view.actors[index].definition == name && view.actors[index].stuck != nil {
                view.actors[index].stuck = absence
            }
        }
        let active = view.actors.filter { $0.state != "idle" && !$0.path.hasPrefix("/meshnode/") }
        let paths = (active.filter { $0.depth > 0 } + active.filter { $0.depth == 0 }).prefix(Self.pathsMax).map(\.path)
        guard !paths.isEmpty else { return view }
        let request = JSON.encode(paths)
        let members = self.mesh.members.filter { !view.missing.contains(self.mesh.name(of: $0)) }
        let workers = await withTaskGroup(of: [String: String].self) { group in
            for node in members {
                group.addTask {
                    let answer = try? await self.mesh.request(request, of: self.name, on: node, timeout: Self.timeout)
                    return answer.flatMap { try? JSON.decode([String: String].self, from: $0) } ?? [:]
                }
            }
            var workers: [String: String] = [:]
            for await found in group { workers.merge(found) { first, _ in first } }
            return workers
        }
        for index in view.actors.indices { view.actors[index].worker = workers[view.actors[index].path] }
        return view
    }
}
