/// The keys from `start` up to but not including `end`, and the direction in which they are read.
public struct KeyRange: Hashable, Sendable {
    public var start: [UInt8]
    public var end: [UInt8]
    public var isReversed: Bool

    public init(from start: [UInt8], before end: [UInt8], isReversed: Bool = false) {
        self.start = start
        self.end = end
        self.isReversed = isReversed
    }

    public var isEmpty: Bool { !self.start.lexicographicallyPrecedes(self.end) }

    public func contains(_ key: [UInt8]) -> Bool {
        !key.lexicographicallyPrecedes(self.start) && key.lexicographicallyPrecedes(self.end)
    }

    /// The same range among the keys that begin with `prefix`.
    public func under(_ prefix: [UInt8]) -> KeyRange {
        KeyRange(from: prefix + self.start, before: prefix + self.end, isReversed: self.isReversed)
    }

    /// What is left to read after one of its keys.
    public func rest(after key: [UInt8]) -> KeyRange {
        self.isReversed
            ? KeyRange(from: self.start, before: key, isReversed: true) : KeyRange(from: key + [0], before: self.end)
    }
}
