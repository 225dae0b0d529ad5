/// The name of a message: 128 random bits, drawn where the message enters the mesh.
public struct MessageID: Hashable, Sendable {
    public var high: UInt64
    public var low: UInt64

    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    public init(using random: inout some RandomNumberGenerator) {
        self.init(high: random.next(), low: random.next())
    }
}

extension MessageID: CustomStringConvertible {
    /// 32 lower-case hexadecimal digits.
    public var description: String { hexadecimal(self.high, self.low) }

    public init?(_ text: some StringProtocol) {
        guard let (high, low) = parseHexadecimal128(text) else { return nil }
        self.init(high: high, low: low)
    }
}

/// 128 bits that stand for some bytes: enough that two different bodies never meet by accident.
///
/// It is no proof against somebody who searches for collisions on purpose; whoever does so deceives only a key of
/// their own.
public struct Fingerprint: Hashable, Sendable {
    public var high: UInt64
    public var low: UInt64

    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    public init(of bytes: some Sequence<UInt8>) {
        self.high = sipHash24(bytes, key: (0x6d65_7368_6e6f_6465, 0))
        self.low = sipHash24(bytes, key: (0x6d65_7368_6e6f_6465, 1))
    }

    /// Creates the fingerprint of an idempotency key. Keys are scoped per path.
    public init(ofKey key: String, path: ActorPath) {
        self.init(ofKey: key, path: path, scope: [])
    }

    /// - Parameter scope: see `Envelope.Caller.keyScope`.
    public init(ofKey key: String, path: ActorPath, scope: [UInt8]) {
        var name = scope
        name.reserveCapacity(scope.count + path.description.utf8.count + 1 + key.utf8.count)
        name += path.description.utf8
        name.append(0)
        name += key.utf8
        self.init(of: name)
    }
}

extension WireWriter {
    public mutating func write(_ id: MessageID) { self.write(id.high, id.low) }

    public mutating func write(_ fingerprint: Fingerprint) { self.write(fingerprint.high, fingerprint.low) }
}

extension WireReader {
    public mutating func messageID() throws(WireError) -> MessageID {
        MessageID(high: try self.read(), low: try self.read())
    }

    public mutating func fingerprint() throws(WireError) -> Fingerprint {
        Fingerprint(high: try self.read(), low: try self.read())
    }
}

extension MessageID: Comparable {
    public static func < (left: MessageID, right: MessageID) -> Bool {
        (left.high, left.low) < (right.high, right.low)
    }
}
