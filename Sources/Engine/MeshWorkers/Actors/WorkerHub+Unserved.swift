internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshPlacement
internal import Synchronization

/// The actors that the leaders on this node have put aside, because no worker serves them.
struct UnservedActors: Sendable {
    fileprivate struct Demand: Sendable {
        var definition: String
        var paths: Set<ActorPath> = []
        var askedAt = ContinuousClock.now
    }

    /// Their number only decides how many workers are started.
    fileprivate static let pathsMax = 2_500
    /// A leader asks again sooner than this for an actor that still waits.
    fileprivate static let forgottenAfter = Duration.seconds(360)

    fileprivate var demands: [ActorRoute: Demand] = [:]
    /// Has the leaders try again.
    var wake: (@Sendable () -> Void)?

    var counts: [(WorkerTarget, Int)] { self.demands.map { ($0.key.general, $0.value.paths.count) } }
}

extension WorkerHub {
    func noteUnserved(_ path: ActorPath, of actor: ServedActor) {
        let isFirst = self.state.withLock { state in
            let known = state.unserved.demands.removeValue(forKey: actor.anyWorker)
            var demand = known ?? UnservedActors.Demand(definition: actor.definition.name)
            let isFirst = demand.paths.isEmpty
            if demand.paths.count < UnservedActors.pathsMax { demand.paths.insert(path) }
            demand.askedAt = .now
            state.unserved.demands[actor.anyWorker] = demand
            return isFirst
        }
        guard isFirst else { return }
        self.logger.info("messages wait for a worker of their actor", metadata: ["actor": "\(actor.spec.name)"])
        // The next round of reports also notices a worker that has attached meanwhile.
        self.news.fire()
    }

    /// Wakes the actors that wait for a worker, if the roster has changed or one of them has a worker now.
    func wakeUnserved(isRosterNew: Bool) {
        // Actors whose definition has changed must not keep their former worker running.
        let outdated = self.state.withLock { $0.unserved.demands.mapValues(\.definition) }.filter { route, name in
            self.mesh.definition(named: name).flatMap(self.served)?.anyWorker != route
        }
        let wake = self.state.withLock { state -> (@Sendable () -> Void)? in
            guard isRosterNew || !state.unserved.demands.isEmpty else { return nil }
            let workers = state.table.all.filter { $0.frozen != true }
            let before = state.unserved.demands.filter { .now - $0.value.askedAt < UnservedActors.forgottenAfter }
            state.unserved.demands = before.filter {
                outdated[$0.key] == nil && !workers.contains(where: $0.key.admits)
            }
            return isRosterNew || state.unserved.demands.count < before.count ? state.unserved.wake : nil
        }
        wake?()
    }
}
