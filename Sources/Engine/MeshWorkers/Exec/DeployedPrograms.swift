package import MeshPlacement
internal import Synchronization

/// Has the files and the dependencies of deployed versions on this node.
package protocol ReleaseHost: Sendable {
    /// Installs the version if necessary. `subdirectory` is empty, or begins with a slash.
    func prepare(_ exec: ActorDefinition.Exec, in subdirectory: String, of release: ReleaseID) async throws
        -> ActorDefinition.Exec
}

/// The programs of deployed definitions. Each node has their files elsewhere, so their `directory` is a placeholder.
package enum DeployedPrograms {
    private static let prefix = "/meshnode/release/"
    private static let host = Mutex<(any ReleaseHost)?>(nil)

    package static func follow(_ host: any ReleaseHost) { self.host.withLock { $0 = host } }

    package static func directory(of release: ReleaseID) -> String { self.prefix + release.description }

    package static func release(of exec: ActorDefinition.Exec) -> ReleaseID? {
        guard let directory = exec.directory, directory.hasPrefix(self.prefix) else { return nil }
        return ReleaseID(String(directory.dropFirst(self.prefix.count).prefix { $0 != "/" }))
    }

    /// The program as this node starts it. One that is not deployed stays as it is.
    package static func prepared(_ exec: ActorDefinition.Exec) async throws -> ActorDefinition.Exec {
        guard let release = self.release(of: exec), let host = self.host.withLock({ $0 }) else { return exec }
        let rest = (exec.directory ?? "").dropFirst(self.directory(of: release).count)
        return try await host.prepare(exec, in: String(rest), of: release)
    }
}
