internal import MeshCore

/// The rounds in which a quorum confirms a leader that has no lease, and the actors that wait for them.
///
/// One round runs at a time. An actor that comes meanwhile waits for the next, which must begin after it came.
struct LeaderRounds: Sendable {
    /// The number of the question that the running round answers.
    private var question: UInt64?
    private var next: UInt64 = 1
    private var waiting: [(round: UInt64, path: ActorPath)] = []

    var isDue: Bool { self.question == nil && self.waiting.last?.round == self.next }

    /// Returns the round that the actor waits for.
    @discardableResult
    mutating func add(_ path: ActorPath) -> UInt64 {
        self.waiting.append((self.next, path))
        return self.next
    }

    mutating func begin(as question: UInt64) {
        precondition(self.isDue, "round \(self.next) begins while \(self)")
        self.question = question
        self.next += 1
    }

    /// Ends the running round, confirmed or not. Returns nil if the question is not its own.
    mutating func end(_ question: UInt64) -> (round: UInt64, paths: [ActorPath])? {
        guard self.question == question else { return nil }
        self.question = nil
        let round = self.next - 1
        let paths = self.waiting.prefix { $0.round <= round }.map(\.path)
        self.waiting.removeFirst(paths.count)
        return (round, paths)
    }
}

extension LeaderRounds: CustomStringConvertible {
    var description: String { "\(self.question == nil ? "no" : "a") round runs, and \(self.waiting.count) wait" }
}
