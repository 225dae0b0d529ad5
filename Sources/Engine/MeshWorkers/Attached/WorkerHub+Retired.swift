internal import Synchronization

// A retired worker has old code. It finishes the runs of its version, and takes neither new runs nor actors.
extension WorkerHub {
    /// Those that are attached to this node.
    public var localWorkers: [WorkerView] { self.state.withLock { Array($0.table.local.values) } }

    package var oldCode: OldCode {
        get { self.state.withLock { $0.oldCode } }
        set { self.state.withLock { $0.oldCode = newValue } }
    }

    /// Whether a worker is retired from its first frame on.
    package func isRetired(_ hello: WorkerHello) -> Bool { hello.replica.map(self.oldCode.replicas.contains) == true }

    /// Only the workers of a project's current version run their background tasks.
    package func findCurrentReleases(by isCurrent: @escaping @Sendable (ReleaseID) -> Bool) {
        self.state.withLock { $0.isCurrent = isCurrent }
    }

    /// Whether a worker is to do nothing of its own accord.
    func isOnStandby(_ hello: WorkerHello) -> Bool {
        let isCurrent = self.state.withLock { $0.isCurrent }
        return self.isRetired(hello) || hello.release.flatMap { isCurrent?($0) } == false
    }

    /// Retires the workers of this node that have one of these instance ids.
    public func retire(_ instances: Set<String>) {
        let connections = self.state.withLock { state in
            state.table.local.filter { $0.value.retired != true && instances.contains($0.value.instance) }
                .compactMap { state.connections[$0.key] }
        }
        for connection in connections { connection.retire() }
    }

    /// The versions of the agent's retired workers, which `versions(of:)` leaves out.
    public func retiredVersions(of agent: String) -> [WorkerVersion] {
        self.state.withLock { $0.table.all }.filter { $0.retired == true && !$0.draining }
            .compactMap { $0.versions?[agent] }
    }
}

extension WorkerView {
    func servesInRetirement(_ target: WorkerTarget) -> Bool {
        guard case .route(let route) = target, route.version != nil, !route.isShared, route.release == self.release
        else { return false }
        return !self.draining && !self.inactive.contains(route.agent) && route.admits(self.versions?[route.agent])
    }
}
