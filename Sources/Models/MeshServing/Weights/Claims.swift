internal import MeshCore

/// The subjects that this node works on, and those for which it is asking the other members.
///
/// A node begins before it asks, so of two that ask at once, at least one gets the other's question. The lower id wins.
struct Claims: Sendable {
    private enum Phase { case asking, overtaken, held }

    private let node: NodeID
    private var phases: [String: Phase] = [:]

    init(of node: NodeID) { self.node = node }

    /// False if another task of this node has begun.
    mutating func begin(_ subject: String) -> Bool {
        guard self.phases[subject] == nil else { return false }
        self.phases[subject] = .asking
        return true
    }

    /// Answers a member's question: true if the member must wait for this node.
    mutating func defend(_ subject: String, against asker: NodeID) -> Bool {
        if self.phases[subject] == .asking, asker < self.node { self.phases[subject] = .overtaken }
        return self.phases[subject] == .asking || self.phases[subject] == .held
    }

    /// Takes the claim after no member has objected. False if this node has given way meanwhile.
    mutating func hold(_ subject: String) -> Bool {
        guard self.phases[subject] == .asking else { return false }
        self.phases[subject] = .held
        return true
    }

    mutating func release(_ subject: String) { self.phases[subject] = nil }
}
