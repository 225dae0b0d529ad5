/// Appends big-endian fields to a byte array that the caller owns and reuses.
public struct WireWriter: Sendable {
    public var bytes: [UInt8]

    public init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// - Parameter capacity: about how many bytes will be written: growing to them takes an allocation for each doubling.
    public init(capacity: Int = 64) {
        self.bytes = []
        self.bytes.reserveCapacity(capacity)
    }

    public var count: Int { self.bytes.count }

    /// Inlinable, so that other targets get it compiled for the integer at hand.
    @inlinable public mutating func write<T: FixedWidthInteger & BitwiseCopyable>(_ value: T) {
        guard T.bitWidth > 8 else { return self.bytes.append(UInt8(truncatingIfNeeded: value)) }
        unsafe withUnsafeBytes(of: value.bigEndian) { unsafe self.bytes.append(contentsOf: $0) }
    }

    public mutating func write(_ id: NodeID) { self.write(id.high, id.low) }

    public mutating func write(_ id: ClusterID) { self.write(id.high, id.low) }

    /// Two at once: each append has its price, and ids are most of what gossip consists of.
    mutating func write(_ first: UInt64, _ second: UInt64) {
        let both = (first.bigEndian, second.bigEndian)
        unsafe withUnsafeBytes(of: both) { unsafe self.bytes.append(contentsOf: $0) }
    }

    public mutating func write(_ endpoint: Endpoint) {
        self.write(endpoint.high)
        self.write(endpoint.low)
        self.write(endpoint.port)
    }

    /// Bytes behind a 32-bit length.
    @inlinable public mutating func write(bytes: some Collection<UInt8>) {
        self.write(UInt32(bytes.count))
        self.bytes.append(contentsOf: bytes)
    }

    /// UTF-8 behind an 8-bit length. The caller has checked that it is at most 255 bytes.
    public mutating func write(shortText text: String) {
        self.write(UInt8(text.utf8.count))
        self.bytes.append(contentsOf: text.utf8)
    }

    /// UTF-8 behind a 16-bit length. The caller has checked that it is at most 65,535 bytes.
    public mutating func write(text: String) {
        self.write(UInt16(text.utf8.count))
        self.bytes.append(contentsOf: text.utf8)
    }
}
