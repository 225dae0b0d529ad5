internal import Logging
internal import MeshAPI
public import MeshRuns
internal import MeshStore
internal import Synchronization

/// Something that may have gone wrong in a run, and has not stopped it. A stored format, like `JournalEntry`.
public struct RunWarning: Codable, Sendable {
    /// They are part of the record, which every turn decodes.
    private static let countMax = 16
    private static let overflow = RunWarning(at: nil, "there are further warnings, which are not kept")

    /// The key of the step that it is about.
    @Nullable public var step: String?
    public var message: String

    package init(at step: String?, _ message: String) {
        (self._step, self.message) = (Nullable(wrappedValue: step), message.clipped(to: 512))
    }

    private enum CodingKeys: String, CodingKey { case step, message }

    /// Returns false if the list stays as it is, because it has this warning or is full.
    @discardableResult
    func add(to list: inout [RunWarning]?) -> Bool {
        let known = list ?? []
        guard known.count <= Self.countMax,
            !known.contains(where: { ($0.step, $0.message) == (self.step, self.message) })
        else { return false }
        list = known + [known.count < Self.countMax ? self : Self.overflow]
        return true
    }
}

extension Attempt {
    /// Logs the warning and puts it on the run, once. Whoever may read the run sees it, so it must quote no step's values.
    package func warn(_ message: String, at step: String? = nil) async {
        let warning = RunWarning(at: step, Secrets.redactor.redact(message))
        let isNew = self.state.withLock { state in
            state.warnings = state.warnings ?? state.history.record.warnings
            return !state.isOver && warning.add(to: &state.warnings)
        }
        guard isNew, !self.isDryRun else { return }
        self.service.logger.warning(
            "a run has a warning",
            metadata: ["run": "\(self.id)", "agent": "\(self.agent)", "warning": "\(warning.message)"])
        guard self.actors.mesh.supports(.runWarnings) else { return }
        // Also in a canceled task.
        _ = try? await Task {
            try await self.actors.call(SystemPath.run(self.id), RunActor.Command.warn(warning), as: Ignored.self)
        }.value
    }
}
