package import MeshWorkers

/// What a retry starts with besides its request. A stored format, like `JournalEntry`.
package struct RunFork: Codable, Sendable {
    /// A child of the earlier run, and its retry.
    package struct Child: Codable, Sendable {
        package var step: String
        package var old: String
        package var new: String
        package var progress: Int

        package init(step: String, old: String, new: String, progress: Int) {
            self.step = step
            self.old = old
            self.new = new
            self.progress = progress
        }

        private enum CodingKeys: String, CodingKey { case step, old, new, progress }
    }

    package var code: WorkerVersion?
    package var children: [Child] = []
    /// See `RunRecord`.
    package var history: Int?
    package var isAside: Bool?
    /// Those of the request's `workspace`, which the earlier run may be the last to hold.
    package var packs: [String]?

    package init(code: WorkerVersion? = nil) { self.code = code }

    private enum CodingKeys: String, CodingKey { case code, children, history, isAside, packs }
}
