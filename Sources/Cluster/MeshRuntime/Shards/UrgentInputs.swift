internal import MeshRaft

/// Heartbeats and votes that wait for a shard. Its next turn takes them before everything else.
struct UrgentInputs<Request: Sendable>: Sendable {
    /// More are dropped; a candidate asks again.
    private static var votesMax: Int { 4_096 }

    private var questions: [HeartbeatQuestion] = []
    private var votes: [ShardInput<Request>] = []
    private var voteCount = 0

    /// Takes what is urgent in `input`. Returns the rest, if there is any.
    mutating func extract(from input: ShardInput<Request>) -> ShardInput<Request>? {
        switch input {
        case .heartbeats(let questions):
            // Only the latest of each kind stays, so the work of one turn is bounded however late it comes.
            for question in questions {
                self.questions.removeAll(where: question.supersedes)
                self.questions.append(question)
            }
            return nil
        case .messages(let messages, let node) where messages.contains(where: { $0.isOfElection }):
            let votes = messages.filter(\.isOfElection)
            let rest = messages.filter { !$0.isOfElection }
            if self.voteCount < Self.votesMax {
                self.voteCount += votes.count
                self.votes.append(.messages(votes, from: node))
            }
            return rest.isEmpty ? nil : .messages(rest, from: node)
        default: return input
        }
    }

    /// Heartbeats come first: a voter that has heard its leader refuses the candidate.
    mutating func take() -> [ShardInput<Request>] {
        guard !self.questions.isEmpty || !self.votes.isEmpty else { return [] }
        defer { self = UrgentInputs() }
        return [.heartbeats(self.questions)] + self.votes
    }
}

extension RaftMessage {
    fileprivate var isOfElection: Bool {
        switch self.body {
        case .voteRequest, .voteResponse: true
        default: false
        }
    }
}
