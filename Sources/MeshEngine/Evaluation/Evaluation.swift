/// A run's part in the evaluation of one case. Its descendants inherit it. A stored format, like `JournalEntry`.
package struct Evaluation: Codable, Equatable, Sendable {
    /// The run that has the case as its input, and judges it. Nil in that run itself.
    var run: String?
    /// The keys of the steps that lead from the evaluated run to this one.
    var path: [String] = []
    /// Its tools execute. Otherwise the case's recording answers for them.
    var isLive = false
    /// The tools that execute in spite of a recording.
    var liveTools: [String] = []

    private enum CodingKeys: String, CodingKey { case run, path, isLive, liveTools }
}
