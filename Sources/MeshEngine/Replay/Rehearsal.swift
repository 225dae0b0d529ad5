internal import MeshAPI
internal import MeshCore
internal import MeshWorkers

/// Replays one open run on a worker that is being checked. It executes no step, and changes nothing.
struct Rehearsal {
    /// For further frames, once the function has got past the journal.
    private static let settleTime = Duration.milliseconds(50)

    private let channel: WorkerChannel
    private let actors: ActorClient
    private let history: RunHistory
    private var check: ReplayCheck
    /// The requests that only a real execution could answer. Nil stands for one that the journal has.
    private var unanswered: [StepStart?] = []

    init(_ history: RunHistory, on channel: WorkerChannel, actors: ActorClient) {
        (self.history, self.channel, self.actors) = (history, channel, actors)
        self.check = ReplayCheck(history, for: channel.versions[history.agent])
    }

    /// Nil if the run would continue.
    mutating func stall() async throws -> RunStall? {
        var start = NodeFrame.Run(
            self.history.agent, run: self.history.id, input: self.history.input, context: self.history.variables)
        start.attempt = self.history.record.attempts + 1
        start.describe(self.history.record, isChanged: self.check.isChanged)
        try await self.channel.send(JSON.encode(NodeFrame.run(start)))
        while let lines = try await self.nextLines() {
            guard !lines.isEmpty else { throw MeshError(.unavailable, "the worker has disconnected") }
            for line in lines {
                guard case .frame(let frame) = try WorkerLine(line) else { continue }
                if case .finish(let outcome) = frame { return self.check.stall(atEnd: outcome.error) }
                if let stall = try await self.handle(frame) { return stall }
            }
        }
        return (self.unanswered + [nil]).lazy.compactMap(self.check.stall).first
    }

    /// Nil if the worker stays silent.
    private func nextLines() async throws -> [[UInt8]]? {
        let waits = (self.unanswered + [nil]).compactMap(self.check.timeout)
        let timeout = self.unanswered.isEmpty ? ReplayCheck.timeouts.others : waits.min() ?? Self.settleTime
        return try await withThrowingTaskGroup(of: [[UInt8]]?.self) { [channel] group in
            group.addTask { try await channel.incoming.receive() }
            group.addTask {
                try await Task.sleep(for: timeout)
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    private mutating func handle(_ frame: WorkerFrame) async throws -> RunStall? {
        switch frame {
        case .step(let key, let step): return try await self.replay(StepStart(step, key: key), prompt: nil)
        case .skip(let key): self.check.skip(prefix: key)
        case .stall(let key, let reason): return RunStall(at: key, String(reason.prefix(1_024)))
        case .request(let key, let request):
            guard let start = StepStart(request, key: key) else {
                if case .peek = request { self.check.peek(at: self.history.steps[key]) }
                try await self.send(self.answer(request, key: key), key: key)
                return nil
            }
            let prompt: String? = if case .ask(let ask) = request { ask.prompt } else { nil }
            return try await self.replay(start, prompt: prompt)
        default: break
        }
        return nil
    }

    private mutating func replay(_ start: StepStart, prompt: String?) async throws -> RunStall? {
        let known = self.history.steps[start.key]
        switch known.map({ StepMatch(start, prompt: prompt, with: $0, in: self.history, check: self.check) }) {
        case .differs(let stall): return stall
        case .replaces, nil:
            self.check.noteNewStep()
            self.unanswered.append(start)
        case .same:
            guard let known else { break }
            self.check.match(known)
            guard let end = known.end else {
                self.unanswered.append(nil)
                break
            }
            try await self.send(NodeFrame.Answer(end)?.replayed ?? .canceled, key: start.key)
        }
        return nil
    }

    private func answer(_ request: WorkerFrame.Request, key: String) async throws -> NodeFrame.Answer {
        if let recorded = self.history.steps[key]?.end.flatMap(NodeFrame.Answer.init) { return recorded }
        switch request {
        case .patch:
            let isNew = self.check.timeout(for: StepStart(key: key, kind: ReplayCheck.patchKind)) == nil
            return .result(NodeFrame.Result(.bool(isNew)))
        case .history(let count):
            guard self.history.record.session != nil, let open = self.history.record.open,
                let path = open.gates.all.first?.actor
            else { return .result(NodeFrame.Result([])) }
            let range = max(0, open.gates.history - max(0, count ?? 50))..<open.gates.history
            return .result(
                NodeFrame.Result(JSONValue(encoding: try await self.actors.conversation(at: path, range).messages)))
        case .file(let index):
            let files = self.history.record.attachments?.own ?? []
            let bytes = files.indices.contains(index) ? try await self.actors.bytes(of: files[index]) : nil
            return .result(NodeFrame.Result(.string(Base64.encode(bytes ?? []))))
        default: return .absent
        }
    }

    private func send(_ answer: NodeFrame.Answer, key: String) async throws {
        try await self.channel.send(JSON.encode(NodeFrame.answer(key: key, answer)))
    }
}
