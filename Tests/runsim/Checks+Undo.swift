import MeshAPI
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal

// An effect is the beginning of a step's function that has an undo, whether or not the journal has heard of it.
extension Checks {
    func judgeEffects(of id: String, _ run: Run) {
        guard !run.effects.isEmpty else { return }
        guard let report = self.undoReport(of: id) else {
            return self.require(run.undone.isEmpty, .undo, "\(id) has undone \(run.undone) without a cause")
        }
        let words = Set(report.split { " ,;:()".contains($0) }.map { String($0.prefix { $0 != "~" }) })
        // The errors of an undo that was given up, and of a parent whose child has steps left, name no single step.
        let isGivenUp = report.contains("attempts in a row") || run.end?.status == .completed && words.contains("child")
        for key in run.effects {
            self.counts[run.undone.contains(key) ? .undone : .named, default: 0] += 1
            self.require(run.undone.contains(key) || words.contains(key) || isGivenUp, .undo, "\(key) of \(id)")
        }
    }

    /// What a reader is told of the steps that were not undone. Nil if the run keeps its effects.
    private func undoReport(of id: String) -> String? {
        guard let end = self.runs[id]?.end, let record = self.record(of: id) else { return nil }
        guard end.status != .completed else {
            guard let parent = record.parent?.run, self.record(of: parent)?.undo != nil else { return nil }
            return self.undoReport(of: parent)
        }
        let isStopped = end.status == .canceled || [.timeout, .undoFailed].contains { end.error?.has($0) == true }
        guard isStopped || record.undo != nil else { return nil }
        return ([end.error?.message ?? ""] + (record.warnings ?? []).compactMap(\.step)).joined(separator: " ")
    }
}
