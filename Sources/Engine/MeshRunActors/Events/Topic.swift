internal import MeshAPI
internal import MeshCore
internal import MeshStore

/// What a notice from a run actor is about.
package enum Topic {
    /// For readers: the run's journal has grown.
    case journal(String)
    /// For callers: the run has ended, or its open questions have changed. The end of a small run brings its snapshot.
    case status(String)
    /// For the run's attempt: a wait has ended, the run is stopping, or the attempt is stale. It may bring the wait's end.
    case attempt(String)
    /// For the place with this token: a child's start has claimed it. It may bring the snapshot.
    case launch(token: String)
    /// For the attempt that has reserved this token: its child has completed. It brings the step's end.
    case completion(token: String)
    /// For a model call: a slot of its limits is free.
    case provider(call: String)

    /// The service that receives these notices on each node.
    package static let service = "runs"

    package var bytes: [UInt8] {
        switch self {
        case .journal(let run): Array("j\(run)".utf8)
        case .status(let run): Array("s\(run)".utf8)
        case .attempt(let run): Array("a\(run)".utf8)
        case .provider(let call): Array("p\(call)".utf8)
        case .launch(let token): Array("l\(token)".utf8)
        case .completion(let token): Array("c\(token)".utf8)
        }
    }
}

extension ActorTurn {
    /// Notices are part of the log entry, so a reader fetches what is larger.
    static let noticeBytesMax = 16 << 10

    /// Wakes the subscribers of `topic` on a node, once this turn has committed. They get `lines` if those are small.
    mutating func notify(_ node: String, of topic: Topic, lines: [[UInt8]] = []) {
        guard let id = NodeID(node) else { return }
        let lines = lines.reduce(0) { $0 + $1.count } <= Self.noticeBytesMax ? lines : []
        let body = Lines.join(line: topic.bytes, lines)
        self.answer.notices.append(Notice(to: id, service: Topic.service, body: body))
    }
}
