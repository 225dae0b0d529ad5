internal import MeshAPI
internal import MeshCore

/// What the worker's node tells an activation before it closes the channel. A frame begins with a brace instead.
enum ActorFarewell: UInt8 {
    /// The worker is frozen, and has not begun the turn.
    case frozen = 1
    /// The worker has died while it worked on nothing but this activation's turns.
    case diedAlone
}

/// The activation of an actor in one worker.
struct ActorLink: Sendable {
    /// Takes the worker's frames, and then nil. It must not block.
    typealias Receiver = @Sendable (ScannedFrame?) -> Void

    /// Why a turn got no answer.
    enum Loss {
        /// The worker has stopped the activation in good order, and has not handled the message.
        case stopped
        case crashed(String)
        case timedOut(Duration)
        case frozen
        case disconnected(wasAlone: Bool)
        /// The turn wants to read, which a leader of 0.7.0 would not understand.
        case beforeGate

        private struct Failure: Decodable { var message: String }

        init(stopped frame: ScannedFrame) {
            self =
                frame["error"].map { error in
                    let message = try? JSON.decode(Failure.self, from: error).message
                    return .crashed(String((message ?? ExecLine.quoted(Array(error))).prefix(4_096)))
                } ?? .stopped
        }
    }

    private enum Way {
        case local(WorkerSlot)
        /// A task relays the frames to another node.
        case piped(outgoing: MessageQueue, closing: MessageQueue)
    }

    let instance: String
    let code: ActorCode?
    /// See `AgentRoute.suspicion`.
    let suspicion: Int
    let gate: TurnGate
    private let way: Way
    /// Frames that have found the queue full.
    private(set) var unsent: [[UInt8]] = []

    init(_ route: ActorRoute, through slot: WorkerSlot) {
        self.instance = slot.connection.instance
        self.code = slot.connection.actorCode[route.name]
        self.suspicion = route.suspicion
        self.gate = slot.connection.gate
        self.way = .local(slot)
    }

    private init(_ route: ActorRoute, _ channel: WorkerChannel, gate: TurnGate, way: Way) {
        self.gate = gate
        self.instance = channel.instance
        self.code = channel.actorCode[route.name]
        self.suspicion = route.suspicion
        self.way = way
    }

    /// Passes a link to `opened`, and serves it until it is closed or the worker has gone.
    static func relay(
        _ route: ActorRoute, through channel: WorkerChannel, behind gate: TurnGate, relaysPings: Bool,
        to receiver: @escaping Receiver, opened: (ActorLink) -> Void
    ) async {
        let (outgoing, closing) = (MessageQueue(), MessageQueue())
        if relaysPings { gate.pings.add(pipe: outgoing) }
        opened(ActorLink(route, channel, gate: gate, way: .piped(outgoing: outgoing, closing: closing)))
        await withDiscardingTaskGroup { group in
            group.addTask {
                while let frame = try? await channel.incoming.receive(countMax: 1).first {
                    if frame == WorkerChannel.ping {
                        gate.pings.ponged(through: outgoing)
                    } else {
                        receiver(ScannedFrame(frame))
                    }
                }
                closing.finish()
            }
            group.addTask {
                while let frame = try? await outgoing.receive(countMax: 1).first { try? await channel.send(frame) }
            }
            _ = try? await closing.receive()
            group.cancelAll()
        }
        gate.pings.remove(pipe: outgoing)
        receiver(nil)
    }

    var isPiped: Bool { if case .piped = self.way { true } else { false } }

    mutating func send(_ frame: [UInt8]) {
        self.flush()
        if !self.unsent.isEmpty || !self.offer(frame) { self.unsent.append(frame) }
    }

    mutating func flush() {
        guard !self.unsent.isEmpty else { return }
        let taken = self.unsent.prefix { self.offer($0) }
        self.unsent = Array(self.unsent.dropFirst(taken.count))
    }

    /// A link that has ended takes nothing, and its receiver hears of the end.
    private func offer(_ frame: [UInt8]) -> Bool {
        switch self.way {
        case .local(let slot): (try? slot.offer(frame)) == true
        case .piped(let outgoing, _): (try? outgoing.offer(frame)) == true
        }
    }

    /// Has the worker stop the activation.
    func close() {
        switch self.way {
        case .local(let slot): slot.close()
        case .piped(_, let closing): closing.finish()
        }
    }
}
