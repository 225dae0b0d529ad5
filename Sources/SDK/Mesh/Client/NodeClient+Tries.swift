internal import MeshAPI
internal import MeshClient
internal import MeshRuns

// How a step's next try continues a run that the step has started (docs/reference/worker-protocol.md, "Derived keys").
extension NodeClient {
    /// The id of a run's latest retry, or its own. It retries a run whose failure an earlier try of the step has met.
    ///
    /// A run is retried only once and names its retry, so the step finds the same one after a crash.
    func lastTry(of first: String, by keys: DerivedKeys) async throws -> String {
        var id = first
        while let run = try await self.stopped(id) {
            if let retry = run.retry {
                id = retry
                continue
            }
            guard run.hasFailed, keys.hasFailedEarlier(run: run.id) else { break }
            do { id = try await self.retry(run.id, output: JSONValue.self).id } catch let error as AgentError {
                guard error.has(.conflict), try await self.stopped(run.id)?.retry != nil else { throw error }
            }
        }
        keys.noteRetry(of: first, as: id)
        return id
    }

    /// Tells the step's next try that the run has failed or was canceled, unless it has a retry.
    func noteEnd(of id: String, in keys: DerivedKeys) async throws {
        guard let run = try await self.stopped(id), run.retry == nil else { return }
        if run.hasFailed { keys.noteFailure(ofRun: id, in: run.id) } else { keys.noteCancel(ofRun: id) }
    }

    /// The last run that continues this one, if it has failed or was canceled.
    private func stopped(_ id: String) async throws -> (id: String, hasFailed: Bool, retry: String?)? {
        let run = try await self.send(.init("GET", NodeAPI.path(ofRun: id) + "?follow=true"))
        let status = run["status"]?.string.flatMap(RunStatus.init)
        guard status == .failed || status == .canceled else { return nil }
        return (run["id"]?.string ?? id, status == .failed, run["retried_as"]?.string)
    }
}
