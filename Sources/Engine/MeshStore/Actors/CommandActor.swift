package import MeshAPI
package import MeshCore
package import MeshMailboxes
internal import MeshRuns
package import Synchronization

/// An inline actor whose messages are JSON commands. Its timers carry commands too.
///
/// A message or a reply is a sequence of lines. The first is the command or its answer. The others are log entries,
/// which actors pass on without decoding them.
package protocol CommandActor: InlineActor {
    associatedtype Command: Codable

    /// A longer message is not examined by `isRead`, and goes through the log like any other.
    var readBytesMax: Int { get }

    /// Whether the command changes nothing, so that it needs no entry in the log.
    func isRead(_ command: Command) -> Bool
    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError)
    /// The demand of a command that is not a read.
    func demand(of command: Command) -> MessageDemand
    /// A message that this actor sent was answered, or was given up.
    func answered(_ reference: String, in turn: inout ActorTurn) throws(MeshError)
    /// A message that this actor sent with `Callbacks` has ended. `call` is the callback for that outcome.
    func heard(_ outcome: Outcome, for call: [UInt8], in turn: inout ActorTurn) throws(MeshError)
}

extension CommandActor {
    package func answered(_ reference: String, in turn: inout ActorTurn) throws(MeshError) {}
    package func heard(_ outcome: Outcome, for call: [UInt8], in turn: inout ActorTurn) throws(MeshError) {}

    package var readBytesMax: Int { 64 << 10 }

    package func onlyReads(_ body: [UInt8]) -> Bool {
        body.count <= self.readBytesMax && (try? JSON.decode(Command.self, from: body)).map(self.isRead) == true
    }

    package func demand(of command: Command) -> MessageDemand { .progress }

    package func demand(of body: [UInt8]) -> MessageDemand {
        guard let command = try? JSON.decode(Command.self, from: Array(body.prefix { $0 != 0x0A })) else {
            return .newWork
        }
        return self.isRead(command) ? .nothing : self.demand(of: command)
    }

    package func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        var turn = ActorTurn(path: path, now: wall, state: state)
        turn.isTimer = envelope.kind == .timer
        if let callback = envelope.callback {
            try self.heard(callback.outcome, for: callback.call, in: &turn)
        } else if envelope.kind == .reply || envelope.kind == .failure {
            turn.entries = [envelope.message.body]
            try self.answered(envelope.reference, in: &turn)
        } else {
            let lines = Lines.split(envelope.message.body)
            guard let first = lines.first, let command = try? JSON.decode(Command.self, from: first) else {
                throw MeshError(
                    .invalidArgument, "\(path) is a system actor and does not understand this message",
                    hint: "use the routes below /v1/agents and /v1/runs", accepted: .yes)
            }
            turn.entries = Array(lines.dropFirst())
            try self.handle(command, in: &turn)
        }
        state = turn.state
        return turn.answer
    }
}

/// What one turn of a `CommandActor` sees and does.
package struct ActorTurn {
    package let path: ActorPath
    /// Milliseconds since 1970.
    package let now: UInt64
    package var state: ActorState
    /// The lines that followed the command, or the body of an answer.
    package var entries: [[UInt8]] = []
    package var answer = TurnAnswer([])
    /// A timer has sent the command.
    fileprivate var isTimer = false

    package init(path: ActorPath, now: UInt64, state: ActorState = ActorState()) {
        self.path = path
        self.now = now
        self.state = state
    }

    package func load<Value: Decodable>(_ key: String, as type: Value.Type = Value.self) throws(MeshError) -> Value? {
        guard let bytes = self.state[key] else { return nil }
        do { return try JSON.decode(type, from: bytes) } catch {
            throw MeshError(.internalError, "the value '\(key)' of \(self.path) cannot be read", accepted: .yes)
        }
    }

    /// Writes nothing if the value is unchanged, so that such a turn needs no change in the log.
    package mutating func store(_ value: some Encodable, as key: String) {
        let bytes = JSON.encode(value)
        if self.state[key] != bytes { self.state[key] = bytes }
    }

    /// An actor without state is forgotten.
    package mutating func removeState() {
        for blob in self.ownedBlobs { self.release(blob) }
        for key in self.state.keys(prefix: "") { self.state[key] = nil }
    }

    package mutating func reply(_ value: some Encodable, entries: [[UInt8]] = []) {
        self.answer.reply = Lines.join(value, entries)
    }

    package mutating func tell(_ path: ActorPath, _ command: some Encodable, entries: [[UInt8]] = []) {
        self.answer.sendings.append(TurnAnswer.Sending(to: path, Lines.join(command, entries)))
    }

    package mutating func setTimer(_ name: String, after milliseconds: UInt64, _ command: some Encodable) {
        self.answer.timers.append(TurnAnswer.Timer(name, .once(.after(milliseconds)), JSON.encode(command)))
    }

    /// Sets the timer of a deletion again if it may have fired only because clocks have jumped. Returns whether it did.
    ///
    /// - Parameter due: a time before which the timer cannot be due. The other replicas' time may jump before this node's.
    package mutating func postponeAfterJump(_ name: String, notDueBefore due: UInt64 = 0, _ command: some Encodable)
        -> Bool
    {
        guard self.isTimer else { return false }
        let wait = max(MeshTime.deletionHold, due > self.now + 60_000 ? due - self.now : 0)
        if wait > 0 { self.setTimer(name, after: wait, command) }
        return wait > 0
    }

    package mutating func cancelTimer(_ name: String) { self.answer.timers.append(TurnAnswer.Timer(name, .never)) }

    /// Nil removes the key.
    package mutating func write(_ value: [UInt8]?, toPartition key: String) {
        self.answer.partitionChanges.append(StateChange(partitionKey: key, value: value))
    }
}

/// Returns when the task is cancelled.
package func untilCancelled() async {
    let (never, continuation) = AsyncStream.makeStream(of: Void.self)
    for await _ in never {}
    continuation.finish()
}

/// The framing of `CommandActor` messages. Compact JSON contains no line feed.
package enum Lines {
    /// Hands the lines of a notice to the task that it wakes.
    package final class Box: Sendable {
        package let lines = Mutex<[[UInt8]]>([])

        package init() {}
    }

    package static func join(_ first: some Encodable, _ rest: [[UInt8]]) -> [UInt8] {
        Self.join(line: JSON.encode(first), rest)
    }

    package static func join(line first: consuming [UInt8], _ rest: some Sequence<[UInt8]>) -> [UInt8] {
        rest.reduce(into: first) { bytes, line in
            bytes.append(0x0A)
            bytes += line
        }
    }

    package static func split(_ bytes: [UInt8]) -> [[UInt8]] {
        var lines = [[UInt8]]()
        var start = 0
        while start < bytes.count {
            let end = bytes[start...].firstIndex(of: 0x0A) ?? bytes.count
            if end > start { lines.append(end - start == bytes.count ? bytes : Array(bytes[start..<end])) }
            start = end + 1
        }
        return lines
    }

    package static func answer<Answer: Decodable>(
        _ type: Answer.Type, in reply: [UInt8]
    ) throws -> (answer: Answer, entries: [[UInt8]]) {
        let lines = Self.split(reply)
        return (try JSON.decode(type, from: lines.first ?? []), Array(lines.dropFirst()))
    }
}
