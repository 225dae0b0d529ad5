internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshStore
internal import MeshWorkspaces

extension AgentService {
    /// The names among a run's `files` that git ignores in the workspace that they come from, which may be a child's.
    func ignoredFiles(of run: RunHistory) async throws -> Set<String> {
        var names = Set<String>()
        if let snapshot = RecordedFiles(of: run).snapshot(),
            let files = try await self.actors.manifest(ifStored: snapshot)
        {
            let git = GitIgnore(of: files, reading: PackReader(self.actors))
            for path in run.files.compactMap({ WorkPath($0.file.name) }) where files[path] != nil {
                if try await git.ignores(path) { names.insert(path.text) }
            }
        }
        for id in Set(run.files.compactMap { $0.step.flatMap { run.steps[$0]?.start.child } }) {
            guard let child = try await self.find(try await self.latest(of: id)) else { continue }
            names.formUnion(try await self.ignoredFiles(of: child))
        }
        return names
    }
}
