internal import MeshAPI
package import MeshJournal
package import MeshRuns
internal import MeshStore
internal import Synchronization

/// How many bytes of steps' values one reader of a journal keeps in memory. Further ends are abridged, and a reader that
/// needs their values reads them again.
package final class ValueRoom: Sendable {
    /// The node itself looks at what these have recorded, at any time.
    private static let neededKinds: Set<StepKind> = [.question, .signal, .guardrail, .steer, .cut, .patch, .note]
    /// A step takes about so much memory without any value.
    private static let smallBytesMax = 1_024

    private let left: Atomic<Int>
    private let smallBytesMax: Int
    private let isForAnswer: Bool

    /// A room that `isForAnswer` abridges only the plain steps of functions, which no answer or event shows.
    package init(bytes: Int, isForAnswer: Bool = false) {
        self.left = Atomic(bytes)
        self.smallBytesMax = min(bytes, Self.smallBytesMax)
        self.isForAnswer = isForAnswer
    }

    /// For the readers of events and for protocols, which show some results, and all that was streamed.
    static func ofAnswer() -> ValueRoom { ValueRoom(bytes: AgentLimits.valueBytesMax, isForAnswer: true) }

    package func takes(_ end: StepEnd, ofKind kind: StepKind) -> Bool {
        var bytes = (end.blob?.size ?? 0) + (end.text?.utf8.count ?? 0)
        for value in [end.result, end.exact, end.record, end.changes] { bytes += value?.bytes.count ?? 0 }
        if let files = end.files { bytes += JSON.encode(files).count }
        // A classifier's answer says what the run's steps must not show.
        let isNeeded =
            Self.neededKinds.contains(kind) || end.key == ReplayNote.key || end.key.hasSuffix(StepKey.classifierSuffix)
            || self.isForAnswer && (kind != .step || end.text != nil)
        if isNeeded || bytes <= self.smallBytesMax { return true }
        guard bytes <= self.left.load(ordering: .relaxed) else { return false }
        self.left.subtract(bytes, ordering: .relaxed)
        return true
    }
}

extension StepEnd {
    package func abridged(keepingResult: Bool = false) -> StepEnd {
        var end = self
        end.text = nil
        end.files = nil
        end.changes = nil
        end.record = nil
        end.isAbridged = true
        if !keepingResult { (end.result, end.exact) = (nil, nil) }
        return end
    }

    /// Whether a model's step has tool calls or steering messages. Its run's conversation is built from these.
    var hasCallsOrSteering: Bool {
        let reply = self.result.flatMap { try? JSON.decode(ModelStep.Reply.self, from: $0.bytes) }
        return reply?.calls != nil || reply?.steered != nil
    }
}
