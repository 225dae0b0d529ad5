internal import MeshCore

/// Counts the messages that the lead has taken from clients, and that the log has not applied yet.
struct Intake: Sendable {
    private(set) var messageCount = 0
    /// The size of the durable messages that wait in slots, and of the ephemeral ones.
    private(set) var arrivalBytes = 0
    private(set) var ephemeralBytes = 0
    private var keys: [Fingerprint: Int] = [:]
    /// Those that the disk does not have.
    private var newKeys: Set<Fingerprint> = []

    var isEmpty: Bool {
        self.messageCount == 0 && self.arrivalBytes == 0 && self.ephemeralBytes == 0 && self.keys.isEmpty
            && self.newKeys.isEmpty
    }

    /// Whether a message with this idempotency key is on its way to the log. A repeat must not run beside it.
    func has(_ key: Fingerprint) -> Bool { self.keys[key] != nil }

    /// Whether the message is known not to repeat another under its key.
    func isNew(_ arrival: Arrival) -> Bool {
        arrival.letter.envelope.message.idempotency.map(self.newKeys.contains) ?? true
    }

    mutating func noteNew(_ key: Fingerprint) { if self.has(key) { self.newKeys.insert(key) } }

    mutating func take(_ arrival: Arrival) {
        self.messageCount += arrival.messageCount
        if let key = arrival.letter.envelope.message.idempotency { self.keys[key, default: 0] += 1 }
    }

    /// The message was applied or refused.
    mutating func settle(_ arrival: Arrival) {
        self.messageCount -= arrival.messageCount
        guard let key = arrival.letter.envelope.message.idempotency, let count = self.keys[key] else { return }
        self.keys[key] = count > 1 ? count - 1 : nil
        if !self.newKeys.isEmpty { self.newKeys.remove(key) }
    }

    mutating func enterSlot(_ arrival: Arrival, isEphemeral: Bool) {
        if isEphemeral { self.ephemeralBytes += arrival.byteCount } else { self.arrivalBytes += arrival.byteCount }
    }

    mutating func leaveSlot(_ arrival: Arrival, isEphemeral: Bool) {
        if isEphemeral { self.ephemeralBytes -= arrival.byteCount } else { self.arrivalBytes -= arrival.byteCount }
    }
}
