internal import Logging
internal import MeshAPI
internal import MeshActors
internal import MeshRuns

/// One activation of a virtual actor in a worker. The node sends its turns one at a time.
struct WorkerActivation: Work {
    private let frame: Frame
    private let writer: FrameWriter
    private let setup: WorkerSetup
    private let turns = Inbox<[UInt8]>()

    init(_ frame: Frame, writer: FrameWriter, setup: WorkerSetup) {
        self.frame = frame
        self.writer = writer
        self.setup = setup
    }

    func serve() async {
        let path = self.frame["path"]?.string ?? ""
        var last: Frame = ["type": "stopped", "id": self.frame["id"] ?? .null]
        do {
            guard let actor = self.setup.actors[self.frame["actor"]?.string ?? ""] else {
                throw AgentError(.notFound, "this worker has no actor for \(path)")
            }
            var activation = try actor.activate(path: path)
            var turns = Inbox.Reader(self.turns)
            while let turn = try await turns.next() {
                let answer = try await DerivedKeys.deriving(from: Self.origin(ofTurn: turn, at: path)) {
                    try await activation.answer(turn)
                }
                // The error of a canceled turn would consume its message.
                try Task.checkCancellation()
                try self.writer.send(encoded: answer)
            }
        } catch is CancellationError {
        } catch {
            self.setup.logger.warning("the actor \(path) crashed: \(error)")
            last["error"] = ExactJSON(encoding: AgentError(thrown: error))
        }
        try? self.writer.send(last)
    }

    func receive(_ frame: [UInt8], type: String) { if type == "turn" { self.turns.add(frame) } }
    func stop() {}

    private static func origin(ofTurn frame: [UInt8], at path: String) -> [String]? {
        struct Turn: Decodable {
            struct Message: Decodable { var id: String }
            var message: Message
            var `try`: String
        }
        return (try? JSON.decode(Turn.self, from: frame)).map { ["turn", path, $0.message.id, $0.try] }
    }
}
