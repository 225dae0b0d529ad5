package import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
internal import MeshSupport

// A run without a session ends a moment before its changes reach the agent's files. A caller that has seen the end must
// find them, and so must the next run. So the run announces itself as a writer before it ends, and readers wait for it.
extension FileTable {
    /// Waits up to five seconds for the changes of the writers that have completed.
    package static func read(at gate: ActorPath, using actors: ActorClient) async throws -> FileTable {
        var table = try await actors.call(gate, GateActor.Command.listFiles, as: FileTable.self).answer
        guard let writers = table.writers else { return table }
        var backoff = PollBackoff(for: .seconds(5))
        let completed = await Self.completed(among: Array(writers.keys), using: actors)
        try Task.checkCancellation()
        while completed.contains(where: { table.writers?[$0] != nil }), try await backoff.wait() {
            table = try await actors.call(gate, GateActor.Command.listFiles, as: FileTable.self).answer
        }
        return table
    }

    /// Leaves out a run whose partition does not answer, early enough for another read of the table.
    private static func completed(among runs: [String], using actors: ActorClient) async -> [String] {
        await withTaskGroup(of: String?.self) { group in
            for run in runs {
                group.addTask {
                    let status = try? await withTimeout(.seconds(4)) { try await actors.record(of: run)?.status }
                    return status == .completed ? run : nil
                }
            }
            var completed: [String] = []
            for await case let run? in group { completed.append(run) }
            return completed
        }
    }
}
