internal import MeshAPI
internal import MeshEngine
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers

/// The files of a run's input as its workspace gets them. A program can print a file, so they pass the input guardrails.
struct WorkspaceInputs: Sendable {
    private(set) var files: [ChatFile] = []
    /// What the model is told of each, by its `blob`.
    private(set) var notes: [String: String] = [:]

    init(of run: RunContext, guardedBy rules: GuardedFiles?) async throws {
        var taken = try await Workspace.directories(of: run)
        // A session has kept the files of earlier messages.
        for original in (run.session == nil ? run.earlierFiles : []) + run.files {
            guard let blob = original.blob else { continue }
            var file = original
            var change = String?.none
            if let rules {
                // A canceled run still replays its steps.
                (file, change) = try await Task {
                    var loaded = original
                    loaded.bytes = try await run.bytes(of: original)
                    return try await rules.guarded(forPrograms: loaded)
                }.value
            }
            let shown = try Guardrails.redact(original.name, rules?.detectors ?? [])
            if rules == nil || file.bytes != nil {
                file.name = Workspace.name(of: file, avoiding: &taken)
                self.files.append(file)
                self.notes[blob] =
                    "The file \(shown) is in the workspace" + (file.name == shown ? "." : " as \(file.name).")
            }
            guard let change else { continue }
            self.notes[blob] = (self.notes[blob].map { $0 + " " } ?? "") + "An input guardrail has \(change) \(shown)."
            await (try SessionRun(of: run)).warn(
                "an input guardrail has \(change) \(shown), so tools do not get the original")
        }
    }

    /// Nil outside a node.
    func workspace(of run: RunContext) async throws -> Workspace? {
        try await Workspace(of: run, inputs: self.files) { MediaType.of(name: $0, bytes: Array($1.prefix(64 << 10))) }
    }
}
