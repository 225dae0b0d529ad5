public import MeshCore

/// What the sender of a message wants back with its outcome.
///
/// The callbacks travel with the message, so the sender stores nothing while it waits. The mesh does not read them.
public struct Callbacks: Hashable, Sendable {
    public static let bytesMax = 64 << 10

    /// Without it, the sender does not get the reply.
    public var onReply: [UInt8]?
    /// Without it, the sender does not get the error, and the message becomes a dead letter.
    public var onError: [UInt8]?
    /// The sender is a run that waits as a client does, so a fault leaves no dead letter.
    public var senderWaits: Bool
    /// The life of the actor that is called back. It waits for the version gate.
    ///
    /// A request with a life and without a call only hands the life to its receiver, which then owes the callback.
    public var life: ActorLife?

    public init(onReply: [UInt8]? = nil, onError: [UInt8]? = nil, senderWaits: Bool = false) {
        self.onReply = onReply
        self.onError = onError
        self.senderWaits = senderWaits
    }

    var hasCall: Bool { self.onReply != nil || self.onError != nil }

    var encodedByteCount: Int {
        1 + (self.onReply.map { 4 + $0.count } ?? 0) + (self.onError.map { 4 + $0.count } ?? 0)
            + (self.life == nil ? 0 : ActorLife.byteCount)
    }
}

extension Envelope {
    /// The message that returns an outcome to one callback. A failure's body is the encoded outcome.
    public init(callback: [UInt8], outcome: Outcome, id: MessageID, sender: String = "", trace: String = "") {
        switch outcome {
        case .reply(let body):
            self.init(Message(id: id, sender: sender, body: body), kind: .reply, trace: trace)
            self.callbacks = Callbacks(onReply: callback)
        case .failed:
            var writer = WireWriter()
            outcome.write(to: &writer)
            self.init(Message(id: id, sender: sender, body: writer.bytes), kind: .failure, trace: trace)
            self.callbacks = Callbacks(onError: callback)
        }
    }

    /// Tells a life that a callback has ended with an outcome that it has no call for. It enters no mailbox.
    public init(closingCallbackOf life: ActorLife, id: MessageID) {
        self.init(Message(id: id, body: []), kind: .reply)
        self.callbacks = Callbacks()
        self.callbacks?.life = life
    }

    /// Nil unless this message returns an outcome to a callback.
    public var callback: (call: [UInt8], outcome: Outcome)? {
        if self.kind == .reply, let call = self.callbacks?.onReply { return (call, .reply(self.message.body)) }
        guard self.kind == .failure, let call = self.callbacks?.onError else { return nil }
        let body = self.message.body
        var reader = WireReader(body.raw)
        let outcome = try? Outcome.read(from: &reader)
        return (call, outcome ?? .failed(MeshError(.internalError, "the stored error is damaged", accepted: .unknown)))
    }

    /// False for a message whose sender is called back with its error. A replay would then both refund and pay.
    public var isReplayable: Bool { !self.isRequest || self.callbacks?.onError == nil }

    var isRequest: Bool { self.kind == .ask || self.kind == .tell }

    /// A client, a run or an actor's `ask` waits for the outcome.
    var isAwaited: Bool { self.kind == .ask && self.callbacks?.senderWaits != false }

    /// Whether an error reaches somebody who can act on it.
    var isErrorHeard: Bool { self.isAwaited || !self.isReplayable }

    /// The size of the message, its callbacks and its caller.
    var byteCount: Int {
        self.message.byteCount + (self.callbacks?.encodedByteCount ?? 0) + (self.caller?.encodedByteCount ?? 0)
    }
}

// Flags (1: on reply, 2: on error, 4: the sender waits, 8: a life), and then the parts that they name.

extension WireWriter {
    mutating func write(_ callbacks: Callbacks) {
        let (onReply, onError): (UInt8, UInt8) = (callbacks.onReply == nil ? 0 : 1, callbacks.onError == nil ? 0 : 2)
        self.write(onReply | onError | (callbacks.senderWaits ? 4 : 0) | (callbacks.life == nil ? 0 : 8))
        if let call = callbacks.onReply { self.write(bytes: call) }
        if let call = callbacks.onError { self.write(bytes: call) }
        callbacks.life?.write(to: &self)
    }
}

extension WireReader {
    mutating func callbacks() throws(WireError) -> Callbacks {
        let start = self.offset
        let flags = try self.read(UInt8.self)
        guard flags < 16 else { throw WireError(.invalidValue, at: start) }
        var callbacks = Callbacks(
            onReply: flags & 1 == 0 ? nil : try self.bytes(limit: Callbacks.bytesMax),
            onError: flags & 2 == 0 ? nil : try self.bytes(limit: Callbacks.bytesMax), senderWaits: flags & 4 != 0)
        if flags & 8 != 0 { callbacks.life = try ActorLife.read(from: &self) }
        return callbacks
    }
}
