/// What a worker needs to begin a run's steps without asking. It may do so only while it has a `Term`.
package struct StepGrant: Codable, Sendable {
    /// Fields that any frame about the run may have. Each replaces the one before.
    package struct Term: Sendable {
        /// By the worker's clock, in milliseconds.
        package var until: Int64?
        /// How many `note` and `cancel` frames of the worker have taken effect. A further one ends the term.
        package var after: Int?

        package init(until: Int64?, after: Int?) { (self.until, self.after) = (until, after) }

        /// The encoded frame with these fields.
        package func added(to frame: [UInt8]) -> [UInt8] {
            guard let until = self.until else { return frame }
            let after = self.after.map { ",\"after\":\($0)" } ?? ""
            return frame.dropLast() + ",\"until\":\(until)\(after)}".utf8
        }
    }

    /// What the idempotency keys of steps are made of.
    package var seed: String
    /// The kinds of steps that the worker must ask for.
    package var ask: [String]
    /// It must also ask while so many of its steps and requests are open.
    package var openMax: Int
    /// Each step has a span of its own.
    package var spans: Bool?
    /// The `end` frame should have the step's arguments.
    package var wantsInput: Bool?

    package init(seed: String, ask: [StepKind], openMax: Int) {
        self.seed = seed
        self.ask = ask.map(\.rawValue)
        self.openMax = openMax
    }

    /// False for a step that the node must decide about.
    package func covers(_ step: WorkerFrame.Step) -> Bool {
        step.once != true && step.eager != true && !self.ask.contains(step.kind ?? StepKind.step.rawValue)
    }

    private enum CodingKeys: String, CodingKey {
        case seed, ask, spans
        case openMax = "open_max"
        case wantsInput = "record_input"
    }
}
