internal import FoundationEssentials
internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuntime
internal import MeshWorkers

extension ProjectService {
    /// Removes from this node's disk the versions that are kept only for a rollback. Returns whether there were any.
    ///
    /// A version with open runs stays, because a low disk could not install it again.
    func dropIdleVersions() async -> Bool {
        guard !self.runtime.isCatchingUp, await !self.installer.idleVersions().isEmpty,
            let open = try? await self.engine.gather(OpenRuns()),
            let projects = try? Project.all(in: self.runtime.definitionSnapshot)
        else { return false }
        let needed = projects.flatMap { project in open.compactMap { project.release(of: $0) } }
        return await self.installer.dropIdleVersions(except: Set(needed))
    }
}

extension Installation {
    /// Whether a process works in its directory, such as a worker that is still stopping.
    var isInUse: Bool {
        let files = FileManager.default
        let top = URL(filePath: self.directory).resolvingSymlinksInPath().path + "/"
        return ((try? files.contentsOfDirectory(atPath: "/proc")) ?? []).contains {
            (try? files.destinationOfSymbolicLink(atPath: "/proc/\($0)/cwd") + "/")?.hasPrefix(top) == true
        }
    }
}
