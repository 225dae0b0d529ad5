internal import Logging
internal import MeshAPI
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// One activation of an actor in a worker. It executes its turns one at a time, though the node may send some ahead.
final class WorkerActivation: Work {
    private struct Message: Decodable { var id: String }

    /// How long a canceled turn has to end.
    private static let stopTimeout = Duration.seconds(1)

    private let frame: Frame
    private let writer: any FrameSink
    private let setup: WorkerSetup
    private let link: ActivationLink
    private let turns = Inbox<[UInt8]>()
    private let isStopped = Atomic(false)
    private let isDraining = Atomic(false)

    init(_ frame: Frame, writer: any FrameSink, setup: WorkerSetup) {
        self.frame = frame
        self.writer = writer
        self.setup = setup
        self.link = ActivationLink(frame, writer: writer, logger: setup.logger)
    }

    private var id: ExactJSON { self.frame["id"] ?? .null }
    private var path: String { self.frame["path"]?.string ?? "" }

    func serve() async {
        let ending = Inbox<AgentError>()
        // A task of its own, so that a turn which ignores its cancellation can be left behind.
        let task = Task {
            do { try await self.executeTurns() } catch is CancellationError {} catch {
                self.setup.logger.warning("the actor \(self.path) crashed: \(error)")
                ending.add(AgentError(thrown: error))
            }
            ending.finish()
        }
        var last: Frame = ["type": "stopped", "id": self.id]
        do { last["error"] = try await ending.take().first.map { ExactJSON(encoding: $0) } } catch {
            task.cancel()
            let wait = Task {
                try await withTimeout(Self.stopTimeout, throwing: CancellationError()) { try await ending.take() }
            }
            if (try? await wait.value) == nil {
                self.setup.logger.warning("a turn of \(self.path) ignores its cancellation, and is abandoned")
            }
        }
        try? self.writer.send(encoded: JSON.encode(last))
    }

    private func executeTurns() async throws {
        guard let actor = self.setup.actors[self.frame["actor"]?.string ?? ""] else {
            throw AgentError(.notFound, "this worker has no actor for \(self.path)")
        }
        var activation = try actor.activate(self.path, NewerVersions(self.frame), link: self.link)
        var turns = Inbox.Reader(self.turns)
        while let turn = try await turns.next(), !self.isStopped.load(ordering: .relaxed) {
            if activation.hasFaulted, Self.isAhead(turn) { continue }
            // The node delivers the unanswered messages to a new activation.
            if self.isDraining.load(ordering: .relaxed), Self.isAhead(turn) { return }
            let answer: [UInt8]
            do {
                answer = try await DerivedKeys.deriving(from: Self.origin(ofTurn: turn, at: self.path)) {
                    try await TurnLog.$current.withValue(TurnLog(path: self.path, frame: turn)) {
                        try await activation.answer(turn: turn)
                    }
                }
            } catch is DecodingError {
                // The frame may have brought the state too, so the next turn needs a new activation.
                return try self.refuse(unreadable: turn)
            }
            // The error of a canceled turn would consume its message.
            try Task.checkCancellation()
            try self.writer.send(encoded: answer)
            if activation.hasEnded { return }
        }
    }

    private func refuse(unreadable turn: [UInt8]) throws {
        struct Turn: Decodable { var message: Message }
        let message = try JSON.decode(Turn.self, from: outline(ofFrame: turn)).message
        let refusal = ActorRefusal(
            AgentError.Code.invalidInput.rawValue,
            "the message cannot be read: it is nested more than 500 levels deep, or has invalid Unicode")
        try self.writer.send(encoded: TurnError(refusal).frame(activation: self.id, message: message.id))
    }

    func receive(_ frame: [UInt8], type: String) {
        if type == "turn" { self.turns.add(frame) } else if type == "rows" { self.link.receive(frame) }
    }

    func stop() { self.isStopped.store(true, ordering: .relaxed) }

    /// Ends the activation before the next turn that was sent ahead.
    func drain() { self.isDraining.store(true, ordering: .relaxed) }

    private static func isAhead(_ frame: [UInt8]) -> Bool {
        struct Turn: Decodable { var ahead: Bool? }
        return (try? JSON.decode(Turn.self, from: outline(ofFrame: frame)))?.ahead == true
    }

    private static func origin(ofTurn frame: [UInt8], at path: String) -> [String]? {
        struct Turn: Decodable {
            var message: Message
            var `try`: String
        }
        return (try? JSON.decode(Turn.self, from: frame)).map { ["turn", path, $0.message.id, $0.try] }
    }
}

/// The frame with `null` for each array or object below its second level, such as the body of a turn's message.
func outline(ofFrame frame: [UInt8]) -> [UInt8] {
    var outline: [UInt8] = []
    var (depth, isInString, isEscaped) = (0, false, false)
    for byte in frame {
        let character = Unicode.Scalar(byte)
        if !isInString, character == "[" || character == "{" {
            depth += 1
            if depth == 3 { outline += "null".utf8 }
        }
        if depth < 3 { outline.append(byte) }
        if !isInString, character == "]" || character == "}" { depth -= 1 }
        if character == "\"", !isEscaped { isInString.toggle() }
        isEscaped = character == "\\" && !isEscaped
    }
    return outline
}
