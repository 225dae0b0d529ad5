package import MeshAPI
internal import MeshJournal
package import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// What a worker's own tools have written below `/state`, as the journal has it.
///
/// A function that does not return sends no files. But the session keeps the results of its tools, so it must also get
/// the files that those speak of.
struct ToolWrites {
    /// Nil if the history has all of its values.
    private let attempt: Attempt?
    private let history: RunHistory

    /// The attempt must have read its whole journal.
    init(of attempt: Attempt) {
        self.attempt = attempt
        self.history = attempt.history
    }

    init(of history: RunHistory) {
        self.attempt = nil
        self.history = history
    }

    /// The last write to each path, unless the workspace has got that path since. Empty unless a chat with `history`
    /// has called a tool. Only the steps count that have ended before the journal's entry at `limit`.
    func unapplied(before limit: Int = .max) async throws -> [String: FileWrite] {
        let ended = self.history.steps.values.filter { $0.position ?? .max < limit }
        let steps = ended.filter {
            self.isOfTool($0) && ($0.end?.files != nil || $0.end?.isAbridged == true)
        }
        guard !steps.isEmpty, try await self.keepsCalls() else { return [:] }
        var latest: [String: (write: FileWrite, position: Int)] = [:]
        for step in steps.sorted(by: { $0.position ?? 0 < $1.position ?? 0 }) {
            for (path, write) in try await self.end(of: step)?.files ?? [:]
            where WorkPath(inTable: path) != nil && write.order ?? 0 >= latest[path]?.write.order ?? 0 {
                latest[path] = (write, step.position ?? 0)
            }
        }
        for step in ended where step.start.kind == .files && step.start.name == Workspace.applyName {
            guard let end = try await self.end(of: step), end.error == nil else { continue }
            // A step whose result lists no paths has applied all earlier writes.
            for path in end.result?.value.array?.map(\.text) ?? Array(latest.keys)
            where latest[path]?.position ?? .max < step.index {
                latest[path] = nil
            }
        }
        return latest.mapValues(\.write)
    }

    /// Whether it is a worker's tool, lies inside one, or undoes such a step.
    private func isOfTool(_ step: RunHistory.Step) -> Bool {
        let key = String(step.start.key.trimmingPrefix(WorkerFrame.undoPrefix))
        return step.start.node != nil
            && ([key] + StepKey.outerKeys(of: key)).contains { self.history.steps[$0]?.start.kind == .tool }
    }

    private func keepsCalls() async throws -> Bool {
        for var step in self.history.steps.values where step.start.kind == .model && step.start.node == nil {
            step.end = try await self.end(of: step)
            if step.reply?.usesHistory == true { return true }
        }
        return false
    }

    private func end(of step: RunHistory.Step) async throws -> StepEnd? {
        guard let end = step.end else { return nil }
        return try await self.attempt?.values.whole(end, of: step) ?? end
    }
}

extension Workspace {
    fileprivate static let applyName = "state"

    /// Takes the step that applies a worker's writes, and returns its result: their paths. A recorded step may
    /// have `true` instead.
    ///
    /// A replay may offer other writes, since those of a step beside the chat are held back.
    package func apply(_ writes: [String: FileWrite], key: String) async throws -> JSONValue {
        try await self.step(Self.applyName, key: key) { draft -> JSONValue in
            try WorkPath.check(tablePaths: writes.keys)
            try await SecretLosses(by: writes, in: self.attempt).refuse()
            try await draft.apply(writes)
            return .array(writes.keys.sorted().map(JSONValue.string))
        }
    }
}
