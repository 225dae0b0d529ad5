package import MeshAPI
internal import MeshRuns

/// A step at which a retry stalls, since it could be an effect of an earlier run. A stored format, like `JournalEntry`.
package struct Doubt: Codable, Sendable {
    /// What a person must know beyond the candidates.
    package enum Cause: String, Codable, Sendable {
        /// It is the call of a child that has expired, and that cannot safely start from its beginning.
        case expiredChild
        /// It is the call of a child that has continued as new runs, and whose undo may have left an effect.
        case partlyUndoneChild
        /// Its task has drawn a new value, so `match_by_input` does not cover it.
        case newValue
        /// A person has settled a step of its key and name, which had another input.
        case unstableInput

        /// The step is known to be its only candidate.
        var isOfChild: Bool { self == .expiredChild || self == .partlyUndoneChild }
    }

    /// A run's record has them, and every turn decodes that. A later retry meets the others.
    package static let storedMax = 32
    private static let candidatesMax = 5

    @Boxed package var start: StepStart
    /// The slots of the first effects that it could be, and how many there are.
    package var candidates: [String]
    var count: Int
    var cause: Cause?
    package var input: JSONValue?

    private enum CodingKeys: String, CodingKey { case start, candidates, count, cause, input }

    package init(_ start: StepStart, among rows: Set<Int>, of table: StepTable, cause: Cause? = nil) {
        self.start = start
        self.candidates = rows.sorted().prefix(Self.candidatesMax).map { table.rows[$0].slot }
        self.count = rows.count
        self.cause = cause?.isOfChild != true && table.hasOtherSettlement(like: start) ? .unstableInput : cause
    }

    package var reason: String {
        guard self.cause != .expiredChild else {
            return "its child has expired after it had taken effect, and a new start could repeat or lose an effect"
        }
        guard self.cause != .partlyUndoneChild else {
            return
                "its child had continued as new runs and was undone, and a new start could repeat an effect that stays"
        }
        let others = self.count == 1 ? "an effect" : "one of \(self.count) effects"
        guard !StepTable.hidesInput(self.start) else {
            return "it shows no input, and could be \(others) of an earlier run"
        }
        let reason = "it could be \(others) of an earlier run with another input"
        switch self.cause {
        case .unstableInput:
            return reason
                + "; its input has changed since it was settled, so settling it again does not help if the code "
                + "reads the clock or a random value outside a step"
        case .newValue:
            return reason + "; matching by input does not cover it, since its task has drawn a new time, uuid or answer"
        default: return reason
        }
    }
}

extension RunStall {
    /// - Parameter doubts: not empty.
    package init(_ doubts: [Doubt], in run: String) {
        let key = doubts[0].start.key
        let others = doubts.count > 1 ? "; so are \(StepKey.list(doubts.dropFirst().map(\.start.key)))" : ""
        self.init(at: key, "step \(key) is unsettled: \(doubts[0].reason)\(others)")
        self.doubts = Array(doubts.prefix(Doubt.storedMax))
        self.unsettled = self.doubts?.map(\.start.key)
        self.hint = Settlement.hint(for: key, in: run)
    }

    /// By its key, or by a name that no other doubt has.
    package func doubt(named name: String) -> Doubt? {
        let named = self.doubts?.filter { $0.start.name == name } ?? []
        return self.doubts?.first { $0.start.key == name } ?? (named.count == 1 ? named[0] : nil)
    }
}

extension Settlement {
    package static func hint(for key: String, in run: String) -> String {
        let step = key.allSatisfy { $0.isLetter || $0.isNumber || "#/_-.~:".contains($0) } ? key : "STEP"
        return "if it has not happened, run 'meshnode runs retry \(run) --execute \(step)'; if it has, give its result "
            + "with --result \(step)=JSON; --dry-run lists the steps to settle"
    }
}
