internal import MeshAPI
internal import MeshCore

/// Admits runs in order, a limited number at once.
///
/// A session is a gate for one run that also keeps the conversation and the files. An agent's `max_concurrency` is a
/// gate without them, and the files of its runs without a session are in a gate that no run enters.
struct GateActor: CommandActor {
    enum Command: Codable, Sendable {
        case enter(run: String, capacity: Int)
        /// The run's exchange follows as an entry, if it adds one to the conversation.
        case leave(run: String, files: [FileChange]? = nil, usage: Usage? = nil)
        /// Answers the `Record` and the conversation from an index.
        case read(from: Int?)
        case clear
        case writeFiles([FileChange])
        /// Answers the `FileTable`.
        case listFiles
        /// Answers its `StoredBytes`, or null.
        case readFile(String)
        /// What the run's agent keeps. The session is deleted if no run enters for `milliseconds` after this one.
        case keep(run: String, milliseconds: UInt64?, episodes: Bool)
        case expire
    }

    /// A stored format, like `JournalEntry`.
    struct Record: Codable, Sendable {
        var capacity = 1
        var running: [String] = []
        var waiting: [String] = []
        var timeToLive: UInt64?
        var hasEpisodes: Bool?
        /// One entry for each run: the `ChatMessage`s that it added.
        var conversation = SegmentedLog()
        /// Of the runs that have left.
        var usage: Usage?
    }

    static let waitingMax = 4_096
    private static let key = "gate"

    func onlyReads(_ body: [UInt8]) -> Bool { body.starts(with: #"{"read"#.utf8) || body.starts(with: #"{"list"#.utf8) }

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
        case .listFiles: return turn.reply(try FileTable.load(turn))
        case .readFile(let path): return turn.reply(try FileTable.load(turn).content(of: path, in: turn))
        case .writeFiles(let changes): return try FileTable.apply(changes, in: &turn)
        case .leave(let run, let files, let usage):
            if gate.running.contains(run), let usage { gate.usage = (gate.usage ?? Usage()) + usage }
            if gate.running.contains(run), let files { try FileTable.apply(files, in: &turn) }
            if gate.running.contains(run), let exchange = turn.entries.first {
                gate.conversation.append(exchange, in: &turn)
            }
            gate.running.removeAll { $0 == run }
            gate.waiting.removeAll { $0 == run }
        case .keep(let run, let milliseconds, let episodes):
            guard gate.running.contains(run) else { return }
            gate.timeToLive = milliseconds
            if episodes { gate.hasEpisodes = true }
        case .expire:
            if gate.running.isEmpty, gate.timeToLive != nil { try self.handle(.clear, in: &turn) }
            return
        case .clear:
            if let run = gate.running.first {
                throw MeshError(
                    .conflict, "run \(run) of this session has not ended",
                    hint: "wait for it, or cancel it: 'meshnode runs cancel \(run)'")
            }
            gate.conversation.removeSegments(in: &turn)
            for file in try FileTable.load(turn).files.values { turn.release(file.blob) }
            if gate.hasEpisodes == true {
                turn.tell(SystemPath.episodes(ofSession: turn.path), MemoryLogActor.Command.clear)
            }
            turn.reply(gate.conversation.count > 0)
            return turn.removeState()
        }
        self.admit(&gate, in: &turn)
        if gate.running.isEmpty, let milliseconds = gate.timeToLive {
            turn.setTimer("expire", after: milliseconds, Command.expire)
        }
        if gate.running.isEmpty, gate.conversation.count == 0, !FileTable.exists(in: turn) {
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
        // Each run sets the time to live again, since its definition may have none.
        if !admitted.isEmpty, gate.timeToLive.take() != nil { turn.cancelTimer("expire") }
        gate.running += admitted
        gate.waiting.removeFirst(admitted.count)
    }
}
