package import MeshAPI
internal import MeshRuns
internal import MeshStore

/// What a worker's function has seen between two outcomes: timeouts, cancels and a child's chunks.
///
/// It is stored like a step, and is no step to any reader of the run.
package struct ReplayNote: Sendable {
    package static let key = "%note"

    /// Objects. The node reads only `after`, the key of the outcome before it, `needs`, the steps that it concerns,
    /// and `requires`, a feature without which a worker must not get the run.
    package var events: [JSONValue] { self.end.result?.value.array ?? [] }
    package var end: StepEnd
    /// In the journal.
    package var index = 0

    package static var start: StepStart { StepStart(key: self.key, kind: .note) }

    /// The run's steps, with each canceled one no later than the note of its cancel.
    ///
    /// A short step enters the journal only when it ends, and the function does not wait for that after a cancel.
    package static func orderedSteps(of history: RunHistory) -> [RunHistory.Step] {
        var steps = history.steps
        // A copied note is about an earlier execution of its step.
        let lastCopy = steps.values.filter { $0.start.copy != nil && $0.attempt == nil }.map(\.index).max() ?? 0
        for note in history.notes where note.index > lastCopy {
            for key in note.events.flatMap({ $0["needs"]?.array ?? [] }).map(\.text) {
                guard let step = steps[key], step.end?.error == .canceled, step.index > note.index,
                    step.start.kind == .step || step.start.kind == .tool
                else { continue }
                steps[key]?.index = note.index
            }
        }
        return steps.values.sorted { ($0.index, $0.position ?? 0) < ($1.index, $1.position ?? 0) }
    }

    /// The notes of a retry that copies these steps. A timeout that has failed the run must not fire again.
    ///
    /// - Parameter repeated: the keys of the steps that execute again.
    package static func kept(
        of history: RunHistory, with steps: [RunHistory.Step], repeating repeated: Set<String> = []
    )
        -> [ReplayNote]
    {
        let kept = Set(steps.filter { !$0.start.isNodes }.map(\.start.key))
        let canceled = Set(steps.filter { $0.end?.error == .canceled }.map(\.start.key))
        let latest = steps.filter { $0.start.copy != .optional }.map(\.index).max() ?? 0
        var anchors = [String: String]()
        var anchor = ""
        for key in history.endedKeys {
            if kept.contains(key) { anchor = key }
            anchors[key] = anchor
        }
        return history.notes.compactMap { note in
            let events = note.events.compactMap { event -> JSONValue? in
                let needs = event["needs"]?.array?.map(\.text) ?? []
                let isNeeded = needs.contains(where: canceled.contains) || !needs.isEmpty && kept.isSuperset(of: needs)
                guard note.index < latest || isNeeded, repeated.isDisjoint(with: needs), var fields = event.object
                else { return nil }
                fields["after"] = .string(anchors[event["after"]?.text ?? ""] ?? "")
                return .object(fields)
            }
            return events.isEmpty ? nil : ReplayNote(end: ReplayNote(events).end, index: note.index)
        }
    }
}

extension ReplayNote {
    package init(_ events: [JSONValue]) { self.init(end: StepEnd(key: Self.key, result: RawJSON(.array(events)))) }
}
