internal import MeshAPI
internal import MeshCore

/// Admits runs in order, a limited number at once.
///
/// A session is a gate for one run that also keeps the conversation. An agent's `max_concurrency` is a gate without one.
struct GateActor: CommandActor {
    enum Command: Codable, Sendable {
        case enter(run: String, capacity: Int)
        /// The run's exchange follows as an entry, if it adds one to the conversation.
        case leave(run: String)
        /// Answers the `Record` and the conversation from an index.
        case read(from: Int?)
        case clear
    }

    /// A stored format, like `JournalEntry`.
    struct Record: Codable, Sendable {
        var capacity = 1
        var running: [String] = []
        var waiting: [String] = []
        /// One entry for each run: the `ChatMessage`s that it added.
        var conversation = SegmentedLog()
    }

    static let waitingMax = 4_096
    private static let key = "gate"

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        var gate = try turn.load(Self.key) ?? Record()
        turn.reply(true)
        switch command {
        case .read(let index): return turn.reply(gate, entries: SegmentedLog.page(from: index, in: turn.state))
        case .enter(let run, let capacity):
            guard SystemPath.isSegment(run), !gate.running.contains(run), !gate.waiting.contains(run) else { return }
            guard gate.waiting.count < Self.waitingMax else {
                let error = AgentError(
                    "overloaded", "\(Self.waitingMax) runs already wait at \(turn.path)",
                    hint: "try again when some have ended")
                return turn.tell(SystemPath.run(run), RunActor.Command.refused(error))
            }
            gate.capacity = max(1, capacity)
            gate.waiting.append(run)
        case .leave(let run):
            if gate.running.contains(run), let exchange = turn.entries.first {
                gate.conversation.append(exchange, in: &turn)
            }
            gate.running.removeAll { $0 == run }
            gate.waiting.removeAll { $0 == run }
        case .clear:
            if let run = gate.running.first {
                throw MeshError(
                    .conflict, "run \(run) of this session has not ended",
                    hint: "wait for it, or cancel it: 'meshnode runs cancel \(run)'")
            }
            gate.conversation.removeSegments(in: &turn)
            turn.reply(gate.conversation.count > 0)
            return turn.removeState()
        }
        self.admit(&gate, in: &turn)
        if gate.running.isEmpty, gate.conversation.count == 0 {
            turn.removeState()
        } else {
            turn.store(gate, as: Self.key)
        }
    }

    /// At most 256 in a turn, which is within the number of messages that a turn may send.
    private func admit(_ gate: inout Record, in turn: inout ActorTurn) {
        let admitted = gate.waiting.prefix(min(256, max(0, gate.capacity - gate.running.count)))
        let command = RunActor.Command.admitted(gate: turn.path.description, history: gate.conversation.count)
        for run in admitted { turn.tell(SystemPath.run(run), command) }
        gate.running += admitted
        gate.waiting.removeFirst(admitted.count)
    }
}
