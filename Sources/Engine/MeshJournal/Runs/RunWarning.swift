public import MeshRuns

/// Something that may have gone wrong in a run, and has not stopped it. A stored format, like `JournalEntry`.
public struct RunWarning: Codable, Sendable {
    /// They are part of the record, which every turn decodes.
    package static let countMax = 16
    private static let overflow = RunWarning(at: nil, "there are further warnings, which are not kept")

    /// The key of the step that it is about.
    @Nullable public var step: String?
    public var message: String

    package init(at step: String?, _ message: String) {
        self._step = Nullable(wrappedValue: step)
        self.message = message.clipped(to: AgentLimits.noteLengthMax)
    }

    init(unreceived counts: [String: Int]) {
        let names = counts.sorted { $0.key < $1.key }.map { "\($0.key) (\($0.value))" }
        self.init(at: nil, "the run has ended with signals that it never received: " + names.joined(separator: ", "))
    }

    private enum CodingKeys: String, CodingKey { case step, message }

    /// Returns false if the list stays as it is, because it has this warning or is full.
    @discardableResult
    package func add(to list: inout [RunWarning]?) -> Bool {
        let known = list ?? []
        guard known.count <= Self.countMax,
            !known.contains(where: { ($0.step, $0.message) == (self.step, self.message) })
        else { return false }
        list = known + [known.count < Self.countMax ? self : Self.overflow]
        return true
    }
}
