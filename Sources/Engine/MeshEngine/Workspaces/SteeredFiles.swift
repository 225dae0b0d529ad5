internal import MeshAPI
package import MeshJournal
internal import MeshRuns
package import MeshStore
package import MeshWorkspaces

/// The files of a session as they were when a steering message came, for a rewind to that message.
package enum SteeredFiles {
    /// The run has changed nothing after the message.
    case unchanged
    /// The run or its files are no longer kept.
    case expired
    case restored(Manifest)

    /// - Parameters:
    ///   - files: those of the exchange of the run `id`, which has taken the message of the run `steering`.
    package init(of id: String, _ files: Exchange.Files, before steering: String, using actors: ActorClient)
        async throws
    {
        self = .expired
        guard let run = try await actors.history(of: id), let step = run.steps[StepKey.steeringPrefix + steering],
            let steered = RecordedFiles(of: run).snapshot(before: step.index),
            let end = RecordedFiles(of: run).snapshot()
        else { return }
        guard steered != end else {
            self = .unchanged
            return
        }
        guard let base = try await actors.manifest(ifKept: steered) else { return }
        // The results of a worker's tools stay, although the workspace may have got their writes only later.
        let own = SnapshotDraft(base, using: actors)
        let writes = try await ToolWrites(of: run).unapplied(before: step.index)
        let ofTeam = run.record.tags?.namespace.map(SecretVault.redactor) ?? Redactor()
        var losses = SecretLosses(by: writes, for: [Secrets.freshRedactor, ofTeam])
        try await losses.compare(with: own)
        try await own.apply(writes.filter { !losses.paths.contains($0.key) })
        let then = try await own.save()
        guard run.record.lineage?.forkedFrom != nil else {
            self = .restored(then)
            return
        }
        // A retry has the files of its own time, so only its later changes are taken out of the session's files.
        guard let merged = files.merged, let session = try await actors.manifest(ifKept: merged),
            let last = try await actors.manifest(ifKept: end)
        else { return }
        let draft = SnapshotDraft(session, using: actors)
        for copy in draft.merge(then, since: last, label: "rewind").compactMap(\.beside) { draft.remove(copy) }
        self = .restored(try await draft.save())
    }
}
