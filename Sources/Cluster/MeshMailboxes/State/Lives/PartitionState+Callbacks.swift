internal import MeshCore
internal import MeshRaft

extension ActorLife {
    /// Stands for the sender's life in a letter's callbacks, until its turn is applied. No entry has the index 0.
    static let ofSender = ActorLife(incarnation: 0, index: 0, command: 0)
}

// The engine stores a life as text.
extension ActorLife: LosslessStringConvertible {
    public var description: String { "\(self.incarnation).\(self.index).\(self.command)" }

    public init?(_ text: String) {
        let parts = text.split(separator: ".")
        guard parts.count == 3, let incarnation = UInt32(parts[0]), let index = UInt64(parts[1]),
            let command = UInt16(parts[2])
        else { return nil }
        self.init(incarnation: incarnation, index: index, command: command)
    }
}

/// A life that has ended while callbacks were open. Its errors become dead letters as long as this record exists.
struct EndedLife: StoredRecord {
    var openCallbacks: UInt32

    init(openCallbacks: UInt32) { self.openCallbacks = openCallbacks }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.openCallbacks = try reader.read()
        try reader.end()
    }

    func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 4)
        writer.write(self.openCallbacks)
        return writer.bytes
    }
}

extension Envelope {
    /// The life that this message returns an outcome to. Nil for any other message, and for a callback from 0.7.0.
    var calledLife: ActorLife? { self.isRequest ? nil : self.callbacks?.life }
}

extension Turn {
    var openedCallbacks: Int { self.outbox.count { $0.letter.envelope.callbacks?.life == .ofSender } }

    /// The turn as it is stored, with the sender's life in its callbacks.
    func sent(by life: ActorLife?) -> Turn {
        guard let life else { return self }
        var turn = self
        for place in turn.outbox.indices where turn.outbox[place].letter.envelope.callbacks?.life == .ofSender {
            turn.outbox[place].letter.envelope.callbacks?.life = life
        }
        return turn
    }
}

// A life counts its open callbacks. Each ends with one message, which has no call if the actor does not want that outcome.
extension PartitionState {
    /// Closes the callback of an arriving message. Returns whether the message enters the mailbox.
    mutating func receiveCallback(_ letter: Letter) -> Bool {
        guard let life = letter.envelope.calledLife, let callbacks = letter.envelope.callbacks else { return true }
        guard self.actors[letter.path].life?.id != life else {
            self.countCallbacks(-1, of: life, at: letter.path)
            if !callbacks.hasCall { self.forgetIfBlank(letter.path) }
            return callbacks.hasCall
        }
        let key = PartitionKeys.endedLife(life, of: letter.path)
        guard let ended: EndedLife = self.buffer.record(key) else { return false }
        if ended.openCallbacks > 1 {
            self.buffer.put(key, EndedLife(openCallbacks: ended.openCallbacks - 1).encoded())
        } else {
            self.buffer.delete(key)
        }
        return callbacks.onError != nil
    }

    /// The callback that stays open while this message is a dead letter: its own, or the one for its reply.
    func callback(heldBy envelope: Envelope, at path: ActorPath) -> DeadLetterRecord.HeldCallback? {
        guard let callbacks = envelope.callbacks, let life = callbacks.life else { return nil }
        guard envelope.isRequest else {
            return self.actors[path].life?.id == life ? DeadLetterRecord.HeldCallback(path: path, life: life) : nil
        }
        guard callbacks.onReply != nil, callbacks.onError == nil else { return nil }
        return envelope.replyTo.map { DeadLetterRecord.HeldCallback(path: $0, life: life) }
    }

    /// Does nothing unless this is the actor's present life.
    mutating func countCallbacks(_ change: Int, of life: ActorLife?, at path: ActorPath) {
        guard let present = self.actors[path].life, present.id == life else { return }
        self.actors.change(path) { $0.life?.openCallbacks = UInt32(clamping: Int(present.openCallbacks) + change) }
    }
}
