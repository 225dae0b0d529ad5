/// A run's part in the evaluation of one case. Its descendants inherit it. A stored format, like `JournalEntry`.
package struct Evaluation: Codable, Equatable, Sendable {
    /// The run that has the case as its input, and judges it. Nil in that run itself.
    package var run: String?
    /// The keys of the steps that lead from the evaluated run to this one.
    package var path: [String] = []
    /// Its tools execute. Otherwise the case's recording answers for them.
    package var isLive = false
    /// The tools that execute in spite of a recording.
    package var liveTools: [String] = []

    package init(run: String? = nil, isLive: Bool = false, liveTools: [String] = []) {
        self.run = run
        self.isLive = isLive
        self.liveTools = liveTools
    }

    private enum CodingKeys: String, CodingKey { case run, path, isLive, liveTools }
}
