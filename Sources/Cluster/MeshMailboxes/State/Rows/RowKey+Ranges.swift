public import MeshCore
public import MeshRaft

// Bounds may be the leading parts of a key.
extension RowKey {
    /// It is greater than the tag of a part, and than every byte of an encoded text.
    private static let beyond: UInt8 = 0xFF

    public static func all(isReversed: Bool) -> KeyRange {
        KeyRange(from: [], before: [Self.beyond], isReversed: isReversed)
    }

    /// The keys that begin with these parts. With `isPartial`, the last part is only the beginning of a text.
    public func extensions(isPartial: Bool = false) -> KeyRange {
        let bytes = Array(self.encoded().dropLast(isPartial ? 1 : 0))
        return KeyRange(from: bytes, before: bytes + [Self.beyond])
    }
}

extension KeyRange {
    /// Leaves out the keys before `start`, and those from `end` on.
    public mutating func narrow(from start: [UInt8]? = nil, before end: [UInt8]? = nil) {
        if let start, self.start.lexicographicallyPrecedes(start) { self.start = start }
        if let end, end.lexicographicallyPrecedes(self.end) { self.end = end }
    }
}

extension TimerID {
    /// The keys of an actor's named timers, without its delayed messages.
    public static let allNamed = KeyRange(from: [1], before: [2])

    /// Decodes a key within an actor's timers.
    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self = try reader.timerID()
        try reader.end()
    }
}
