internal import MeshAPI
internal import MeshClient
internal import MeshJournal
internal import MeshServices
internal import MeshWorkspaces

extension RunClient {
    /// A diff names at most this many of the paths that it leaves out.
    private static let ignoredPathsMax = 20

    /// The names among a run's `files` that git ignores. Its diff tells which those are.
    func ignoredFiles(of run: RunView) async -> Set<String> {
        let names = run.writtenFiles
        guard !names.isEmpty else { return [] }
        let route = NodeAPI.path(ofRun: run.id) + "/workspace/diff?brief=true"
        // A tool may return files without a workspace, and a guardrail may conceal one.
        let diff = try? await self.ask {
            try await $0.decoded(WorkspaceView.Diff.self, route, timeout: .seconds(5)).value
        }
        guard let diff, let paths = diff.ignored?.paths, let last = paths.last else { return [] }
        let mayHaveMore = paths.count >= Self.ignoredPathsMax && diff.next == nil
        let ignored = names.filter { name in
            paths.contains { $0.hasSuffix("/") ? name.hasPrefix($0) : name == $0 }
                || mayHaveMore && last.utf8.lexicographicallyPrecedes(name.utf8)
        }
        return Set(ignored).subtracting(diff.changes.map(\.path))
    }
}

extension RunView {
    /// The names of its `files`, without those of the input.
    var writtenFiles: [String] { (self.files ?? []).filter { $0.step != nil }.map(\.name) }
}
