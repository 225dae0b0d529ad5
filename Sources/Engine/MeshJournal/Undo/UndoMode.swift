internal import MeshAPI
internal import MeshRuns

/// What a child leaves behind. A stored format, like `JournalEntry`.
package enum ChildEffects: Codable, Equatable, Sendable {
    /// It has completed, and this run has the steps to undo.
    case undoable(run: String)
    case undone
    case partlyUndone

    package var undoableRun: String? { if case .undoable(let run) = self { run } else { nil } }

    private enum CodingKeys: String, CodingKey { case undoable, undone, partlyUndone }
}

/// The steps with an undo that may have taken effect without leaving a result to call it with.
package struct UnsettledSteps: Sendable {
    private static let keysMax = 2 * AgentLimits.openStepsMax

    package var keys: [String] = []

    package mutating func note(_ entry: JournalEntry) {
        switch entry {
        case .began(let start) where start.undo == true:
            // A further try has the same idempotency key, so its result stands for all of them.
            let first = start.of ?? start.key
            self.keys.removeAll { $0 == first || $0.hasPrefix(first + "~") }
            if self.keys.count < Self.keysMax { self.keys.append(start.key) }
        case .ended(let end) where !end.isInterrupted: self.keys.removeAll { $0 == end.key }
        default: break
        }
    }

    package var report: String? {
        self.keys.isEmpty ? nil : "interrupted, and may have taken effect: \(StepKey.list(self.keys))"
    }
}

extension StepEnd {
    /// The step's function was not followed to its end, or its result could not be recorded.
    package var isInterrupted: Bool {
        self.error.map {
            $0 == .canceled || $0.hasUnknownOutcome
                || [.stepTimeout, .outcomeUnknown, .invalidOutput, .tooLarge].contains(where: $0.has)
        } ?? false
    }
}

extension StepKey {
    /// For a message.
    package static func list(_ keys: [String], atMost limit: Int = 10) -> String {
        keys.prefix(limit).joined(separator: ", ") + (keys.count > limit ? " and \(keys.count - limit) more" : "")
    }
}

extension RunHistory {
    /// The steps and children that an undo would take, newest first.
    package var undoable: [Step] {
        self.steps.values.filter(self.record.undoes)
            .sorted { ($0.end?.at ?? 0, $0.position ?? 0) > ($1.end?.at ?? 0, $1.position ?? 0) }
    }

    /// The keys of the steps that the function must undo, newest first. Nil unless the run is undoing them.
    package var undoKeys: [String]? {
        self.record.open?.undoing.map { _ in self.undoable.filter { $0.end?.undo == true }.map(\.start.key) }
    }
}

/// Widens a run's undo to its completed children. A stored format, like `JournalEntry`.
package enum UndoMode: String, Codable, Sendable {
    /// The run is also undone if it fails. Its children inherit this.
    case onFailure
    /// The run has the journal of a completed child, and only undoes it.
    case only
}

extension RunRecord {
    /// The completed child that this run undoes.
    package var undoneRun: String? { self.undo == .only ? self.lineage?.forkedFrom : nil }

    /// The latest of the runs that it continues which its undo covers.
    package var earlierRunToUndo: String? {
        self.undo != nil && self.parent?.undoesChildren == true ? self.lineage?.undoable : nil
    }

    package func undoes(_ step: RunHistory.Step) -> Bool {
        step.end?.undo == true || self.undo != nil && step.end?.effects?.undoableRun != nil
    }
}
