public import MeshAPI
public import MeshCore
public import MeshMailboxes

/// Actors that every node has, at `/meshnode/{kind}/{key}`: for trying the mesh out, and for checking it, since of a
/// counter, a register and a queue it is known what they may answer (docs/internals/testing.md); and schedules, which are of use.
public enum BuiltIn: String, Hashable, Sendable, CaseIterable {
    case echo, counter, register, queue, schedule

    /// Nil for what others define, whatever they call it.
    public init?(_ path: ActorPath) {
        guard path.isReserved else { return nil }
        // By bytes, since each message asks.
        let rest = path.description.utf8.dropFirst("/meshnode/".utf8.count)
        let slash = UInt8(ascii: "/")
        guard let end = rest.firstIndex(of: slash), rest.lastIndex(of: slash) == end else { return nil }
        self.init(rawValue: String(Substring(rest[..<end])))
    }

    var name: String { "meshnode/\(self.rawValue)" }

    /// All of them, for whoever asked for another.
    static var known: String { self.allCases.map { "/\($0.name)/{key}" }.joined(separator: ", ") }

    /// Whether the turn of a call changes nothing whatever the actor remembers, so that it needs no place in the log.
    public func onlyReads(_ letter: Letter) -> Bool {
        guard letter.envelope.kind == .ask, letter.envelope.message.idempotency == nil else { return false }
        return self.onlyReads(letter.envelope.message.body)
    }

    /// One turn: a function of the message, of the time that it is given and of what the actor remembers, of no clock and no
    /// chance, so it can run wherever turns run. One that throws is answered by the error; what it did to `state` is to be
    /// forgotten.
    public func turn(
        _ envelope: Envelope, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        let body = envelope.message.body
        return switch self {
        case .echo: TurnAnswer(body)
        case .counter: TurnAnswer(try counterTurn(body, &state))
        case .register: TurnAnswer(try registerTurn(body, &state))
        case .queue: TurnAnswer(try queueTurn(body, &state))
        case .schedule: try ScheduleActor().turn(envelope, name: "", at: wall, state: &state)
        }
    }
}

extension BuiltIn: InlineActor {
    public func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        try self.turn(envelope, at: wall, state: &state)
    }

    public func demand(of body: [UInt8]) -> MessageDemand {
        guard self != .echo, let command = Command(body) else { return .newWork }
        // A definition is already stored when its schedule hears of it, and may be a deletion.
        return ["read", "pop", "cancel", "define"].contains(command.verb) ? .nothing : .newWork
    }

    public func onlyReads(_ body: [UInt8]) -> Bool {
        switch self {
        case .echo: true
        case .counter, .register, .schedule: Command(body).map { $0.verb == "read" && $0.isTrue } ?? false
        case .queue: false
        }
    }
}
