public import MeshCore

/// What an idempotency key of the form `~CLIENT.SLOT.NUMBER` says.
///
/// A client has one message at a time in a slot, and raises the number once it has the answer. So a partition needs
/// only the record of the highest number.
public struct KeySlot: Hashable, Sendable {
    private static let slotsMax: UInt64 = 1 << 16
    private static let numbersMax: UInt64 = 1 << 53

    /// The key of the slot's record.
    public var record: Fingerprint
    public var number: UInt64

    public init(record: Fingerprint, number: UInt64) {
        self.record = record
        self.number = number
    }

    /// Returns nil for a key of any other form.
    ///
    /// Actors share a slot only if their paths have the same first segment. Their namespace would be a closer scope, but
    /// nodes can disagree on it, and a repeat must find its record through every node.
    ///
    /// - Parameter scope: see `Envelope.Caller.keyScope`.
    public init?(key: String, path: ActorPath, scope: [UInt8] = []) {
        guard key.utf8.first == UInt8(ascii: "~") else { return nil }
        let parts = key.utf8.dropFirst().split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3, parts[0].count == 32,
            parts[0].allSatisfy({ Self.isDigit($0) || UInt8(ascii: "a")...UInt8(ascii: "f") ~= $0 }),
            Self.decimal(parts[1], below: Self.slotsMax) != nil,
            let number = Self.decimal(parts[2], below: Self.numbersMax), number > 0
        else { return nil }
        // The text of an ordinary key's fingerprint begins with a slash, so the two never meet.
        var name = scope
        name.reserveCapacity(scope.count + key.utf8.count + path.description.utf8.count)
        name += key.utf8[..<parts[2].startIndex]
        name += path.description.utf8.dropFirst().prefix { $0 != UInt8(ascii: "/") }
        self.init(record: Fingerprint(of: name), number: number)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte }

    private static func decimal(_ digits: Substring.UTF8View, below limit: UInt64) -> UInt64? {
        guard 1...16 ~= digits.count, digits.allSatisfy(Self.isDigit),
            digits.count == 1 || digits.first != UInt8(ascii: "0")
        else { return nil }
        let value = digits.reduce(0 as UInt64) { 10 * $0 + UInt64($1 - UInt8(ascii: "0")) }
        return value < limit ? value : nil
    }
}

extension Envelope {
    /// The key of the record that keeps its outcome.
    var recordKey: Fingerprint? { self.slot?.record ?? self.message.idempotency }

    /// Gives a message the slot that its idempotency key names. Before the version gate, the key stays an ordinary one.
    public mutating func assign(_ slot: KeySlot, isSupported: Bool) {
        guard self.message.idempotency != nil else { return }
        (self.slot, self.withheldSlot) = isSupported ? (slot, nil) : (nil, slot)
    }

    /// Whether it has the mark of `Letter.markWithheldSlot`, and no slot.
    var lacksSlot: Bool { self.slot == nil && self.message.idempotency?.high == self.message.id.high }
}

// A partition can hear of the version gate before a router. Only a slot's record may then know that a message is a repeat.
extension Letter {
    /// Makes the id begin like the key's fingerprint, since every release passes on an id.
    public mutating func markWithheldSlot() {
        guard self.envelope.withheldSlot != nil, let key = self.envelope.message.idempotency else { return }
        self.envelope.message.id.high = key.high
    }

    /// The partition has answered `MeshError.slotRequired`, so the gate is open.
    public mutating func revealSlot() {
        if let slot = self.envelope.withheldSlot { self.envelope.assign(slot, isSupported: true) }
    }
}

extension MeshError {
    /// The answer of a partition that has slots to a message whose slot was withheld.
    public static let slotRequired = MeshError(
        .unavailable, "the node had not heard that the upgrade of its mesh is complete",
        hint: "send it again under the same key", accepted: .unknown, retryAfter: .milliseconds(10))
}
