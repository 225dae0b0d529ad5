internal import Logging
internal import MeshAPI
internal import Synchronization

/// What the turns of one activation get from their connection: the node's abilities, and its answers to reads.
final class ActivationLink: Sendable {
    typealias Answer = (frame: ExactJSON, byteCount: Int)

    private struct State {
        var lastNumber = 0
        var waiters: [Int: Inbox<[UInt8]>] = [:]
        /// The frames of the waiters beyond `openMax`, the oldest first.
        var unsent: ArraySlice<[UInt8]> = []
        var postponement: AgentError?
    }

    /// A node of 0.8.0 postpones the message of a turn that has this fault.
    static let upgradeIsOpen = AgentError(
        NewerVersions.code,
        "tables, events, destroy, time zones, a run's user and the list of timers need meshnode 0.8.0 on every node",
        hint: "finish the upgrade; 'meshnode members' shows the versions")
    private static let openMax = 64

    let logger: Logger
    /// The mesh stores rows and events, and lets an actor end.
    private let hasLives: Bool
    private let id: ExactJSON
    private let writer: (any FrameSink)?
    private let state = Mutex(State())

    /// - Parameter frame: the `activate` frame.
    init(_ frame: Frame = [:], writer: (any FrameSink)? = nil, logger: Logger = Logger(label: "mesh.worker")) {
        self.id = frame["id"] ?? .null
        self.hasLives = frame["lives"] == true
        self.writer = writer
        self.logger = logger
    }

    /// Why the present turn has to wait, even if its method has caught the error.
    var postponement: AgentError? { self.state.withLock { $0.postponement } }

    /// Makes `error` the outcome of the present turn, and returns it.
    func postponing(_ error: AgentError) -> AgentError {
        self.state.withLock { $0.postponement = $0.postponement ?? error }
        return error
    }

    func requireLives() throws(AgentError) { if !self.hasLives { throw self.postponing(Self.upgradeIsOpen) } }

    /// Until the mesh is upgraded, adds to a `newer_state` fault what a node of 0.7.0 does with it.
    ///
    /// That node drops the hint of a fault. No answer makes it postpone a message, and after `stopped` it would run an
    /// ephemeral message again.
    func addingDeadLetterWarning(to error: any Error) -> any Error {
        guard !self.hasLives, let fault = error as? AgentError, fault.code == NewerVersions.code else { return error }
        let warning =
            "A node of 0.7.0 counts this as a failed attempt, so a message can become a dead letter; "
            + "use 'meshnode deadletters replay' after the upgrade"
        return AgentError(fault.code, "\(fault.message). \(warning)", hint: fault.hint)
    }

    /// The node answers, or stops the activation, which cancels the wait.
    func read(_ request: Frame, for message: String) async throws -> Answer {
        try self.requireLives()
        let inbox = Inbox<[UInt8]>()
        try self.state.withLock { state in
            state.lastNumber += 1
            let head: Frame = [
                "type": "read", "id": self.id, "message": .string(message), "read": .integer(state.lastNumber),
            ]
            let frame = JSON.encode(request.merging(head) { $1 })
            if state.waiters.count < Self.openMax {
                try self.writer?.send(encoded: frame)
            } else {
                state.unsent.append(frame)
            }
            state.waiters[state.lastNumber] = inbox
        }
        guard let bytes = try await inbox.take().first else { throw CancellationError() }
        let frame = try JSON.decode(ExactJSON.self, from: bytes)
        if let error = frame["error"] { throw AgentError(json: error) }
        return (frame, bytes.count)
    }

    /// Takes a `rows` frame.
    func receive(_ frame: [UInt8]) {
        struct Header: Decodable { var read: Int }
        guard let number = (try? JSON.decode(Header.self, from: outline(ofFrame: frame)))?.read else { return }
        self.state.withLock { state in
            guard let waiter = state.waiters.removeValue(forKey: number) else { return }
            waiter.add(frame)
            // A frame that cannot be sent is too large for a turn, whose timeout then ends the wait.
            if let next = state.unsent.popFirst() { try? self.writer?.send(encoded: next) }
        }
    }

    /// Cancels the reads of tasks that the turn has left behind.
    func endTurn() {
        self.state.withLock { state in
            for waiter in state.waiters.values { waiter.finish() }
            (state.waiters, state.unsent, state.postponement) = ([:], [], nil)
        }
    }
}
