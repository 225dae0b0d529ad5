package import MeshCore
package import MeshRuns
package import MeshWorkspaces

/// What a run's journal says of its workspace, and of the files that its steps have returned.
package struct RecordedFiles {
    package let history: RunHistory

    package init(of history: RunHistory) { self.history = history }

    /// In the order in which they were made. Those of a child count only from the step that merges them.
    package var changes: [(step: RunHistory.Step, change: WorkspaceChange)] {
        self.history.steps.values.compactMap { step in
            step.start.kind == .agent ? nil : step.end?.findings?.workspace.map { (step, $0) }
        }.sorted { $0.step.position ?? 0 < $1.step.position ?? 0 }
    }

    /// As of now, or just before the journal's entry at `position`. Nil if the run has no workspace.
    package func snapshot(before position: Int? = nil) -> Snapshot? {
        if position == nil, let last = self.history.end?.workspace { return last.after }
        let changes = self.changes
        return changes.last { $0.step.position ?? 0 < position ?? .max }?.change.after
            ?? changes.first?.change.before ?? self.history.end?.workspace?.before ?? self.history.record.workspace
    }

    /// The files that its steps have returned. Of a path in the workspace, only the last version counts.
    package var listed: [(file: ChatFile, step: String?)] {
        var latest: [String: String] = [:]
        let changes = self.changes
        // A step that has changed nothing has only shown its files to the model.
        for (step, change) in changes where change.before != change.after {
            for name in change.removed ?? [] { latest[name] = nil }
            for file in step.end?.findings?.attachments?.files ?? [] { latest[file.name] = step.start.key }
        }
        let changing = Set(changes.map(\.step.start.key))
        let all = self.history.findings.flatMap { key, findings in
            let ignored = Set(findings.workspace?.ignored ?? [])
            return (findings.attachments?.files ?? []).enumerated()
                .filter { !changing.contains(key) || latest[$0.element.name] == key }
                .map { (file: $0.element, step: key, isIgnored: ignored.contains($0.offset)) }
        }
        // If not all fit, the newest stay, and those that git ignores get the room that is left.
        let limited = all.indices.reversed().filter { changing.contains(all[$0].step) }
        var room = ListedFiles()
        let ranked = limited.filter { !all[$0].isIgnored } + limited.filter { all[$0].isIgnored }
        let omitted = Set(ranked.filter { !room.take(all[$0].file.size) })
        return all.indices.filter { !omitted.contains($0) }.map { (file: all[$0].file, step: all[$0].step) }
    }

    /// A step includes those inside it, so a model's step stands for its tool calls too.
    package func snapshots(around key: String?) throws(MeshError) -> (before: Snapshot, after: Snapshot) {
        guard let first = self.snapshot(before: 0), let last = self.snapshot() else {
            throw MeshError(
                .notFound, "run \(self.history.id) has not used a workspace",
                hint: "name the run of an agent that has called run_code or a tool of 'workspace', or name its session")
        }
        guard let key else { return (first, last) }
        let named = self.history.orderedSteps.filter { $0.start.name == key }
        guard let step = self.history.steps[key] ?? (named.count == 1 ? named.first : nil) else {
            throw MeshError(
                .notFound, "the run has \(named.isEmpty ? "no step" : "several steps") '\(key.prefix(64))'",
                hint: "these have its files: " + StepKey.list(self.changes.map(\.step.start.key), atMost: 20))
        }
        let own = self.history.steps.values.filter { ($0.start.key + "/").hasPrefix(step.start.key + "/") }
        guard let end = step.end == nil ? nil : own.compactMap(\.position).max() else {
            throw MeshError(.conflict, "step \(step.start.key) has not ended", hint: "name an earlier step, or none")
        }
        let after = self.snapshot(before: end + 1) ?? last
        let change = self.changes.first { entry in own.contains { $0.start.key == entry.step.start.key } }
        return (change?.change.before ?? after, after)
    }
}

/// Counts the files of a workspace that are among a run's `files`.
package struct ListedFiles {
    static let bytesMax = 64 << 20

    private var count = 0
    private var bytes = 0

    package init() {}

    /// False if there is no room for a file of this size.
    package mutating func take(_ size: Int) -> Bool {
        guard self.count < FileTable.countMax, self.bytes + size <= Self.bytesMax else { return false }
        self.count += 1
        self.bytes += size
        return true
    }
}
