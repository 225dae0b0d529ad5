/// Reads big-endian fields from borrowed bytes and refuses, with a place, whatever does not fit.
public struct WireReader: ~Copyable, ~Escapable {
    @usableFromInline let bytes: RawSpan
    @usableFromInline var position = 0

    @_lifetime(copy bytes)
    public init(_ bytes: RawSpan) { self.bytes = bytes }

    @inlinable public var offset: Int { self.position }
    @inlinable public var remaining: Int { self.bytes.byteCount - self.offset }
    @inlinable public var isAtEnd: Bool { self.remaining == 0 }

    /// Inlinable, so that other targets get it compiled for the integer at hand.
    @inlinable public mutating func read<T: FixedWidthInteger & BitwiseCopyable>(_: T.Type = T.self) throws(WireError)
        -> T
    {
        let size = MemoryLayout<T>.size
        guard self.remaining >= size else { throw WireError(.truncated, at: self.offset) }
        defer { self.position += size }
        return unsafe T(bigEndian: self.bytes.unsafeLoadUnaligned(fromByteOffset: self.offset, as: T.self))
    }

    /// The next `count` bytes, still borrowed.
    @_lifetime(copy self)
    public mutating func span(_ count: Int) throws(WireError) -> RawSpan {
        guard count >= 0, self.remaining >= count else { throw WireError(.truncated, at: self.offset) }
        defer { self.position += count }
        return self.bytes.extracting(self.offset..<self.offset + count)
    }

    /// A copy of the next `count` bytes.
    public mutating func array(_ count: Int) throws(WireError) -> [UInt8] {
        [UInt8](copying: try self.span(count))
    }

    /// Bytes behind a 32-bit length of at most `limit`.
    public mutating func bytes(limit: Int) throws(WireError) -> [UInt8] {
        let start = self.offset
        let count = Int(try self.read(UInt32.self))
        guard count <= limit else { throw WireError(.tooLong, at: start) }
        return try self.array(count)
    }

    /// UTF-8 text behind an 8-bit length.
    public mutating func shortText() throws(WireError) -> String {
        try self.text(Int(try self.read(UInt8.self)))
    }

    /// UTF-8 text behind a 16-bit length of at most `limit`.
    public mutating func text(limit: Int) throws(WireError) -> String {
        let start = self.offset
        let count = Int(try self.read(UInt16.self))
        guard count <= limit else { throw WireError(.tooLong, at: start) }
        return try self.text(count)
    }

    /// A byte that is 0 or 1.
    public mutating func flag() throws(WireError) -> Bool {
        let start = self.offset
        switch try self.read(UInt8.self) {
        case 0: return false
        case 1: return true
        default: throw WireError(.invalidValue, at: start)
        }
    }

    /// A 16-bit count of at most `limit`.
    public mutating func count(limit: Int) throws(WireError) -> Int {
        let start = self.offset
        let count = Int(try self.read(UInt16.self))
        guard count <= limit else { throw WireError(.tooLong, at: start) }
        return count
    }

    public mutating func end() throws(WireError) {
        guard self.isAtEnd else { throw WireError(.trailingBytes, at: self.offset) }
    }

    private mutating func text(_ count: Int) throws(WireError) -> String {
        let start = self.offset
        let span = try self.span(count)
        // Half the time of `String(validating:as:)`, which looks up at run time what it was compiled for.
        let text = unsafe span.withUnsafeBytes { bytes -> String? in
            let characters = unsafe Span(_unsafeElements: bytes.assumingMemoryBound(to: UInt8.self))
            guard let valid = try? UTF8Span(validating: characters) else { return nil }
            return String(copying: valid)
        }
        guard let text else { throw WireError(.invalidText, at: start) }
        return text
    }
}

extension WireReader {
    public mutating func nodeID() throws(WireError) -> NodeID { NodeID(high: try self.read(), low: try self.read()) }

    public mutating func clusterID() throws(WireError) -> ClusterID {
        ClusterID(high: try self.read(), low: try self.read())
    }

    /// Milliseconds, cut at 34 years, which every limit refuses: their count as nanoseconds has to fit.
    public mutating func milliseconds() throws(WireError) -> Duration {
        .milliseconds(Int64(min(try self.read(UInt64.self), 1 << 40)))
    }

    public mutating func endpoint() throws(WireError) -> Endpoint {
        Endpoint(high: try self.read(), low: try self.read(), port: try self.read())
    }
}

extension [UInt8] {
    /// The bytes, borrowed for reading.
    public var raw: RawSpan {
        // `Span.bytes` is safe for elements without padding, and a byte has none.
        @_lifetime(borrow self) get { unsafe self.span.bytes }
    }

    /// A copy of borrowed bytes.
    public init(copying bytes: RawSpan) { self = unsafe bytes.withUnsafeBytes { unsafe Self(copying: $0) } }

    /// A copy of bytes that are valid during the call.
    ///
    /// Not inlined, and the only place that copies so: where nobody uses the copy, the optimizer of Swift 6.3 frees its
    /// buffer before the bytes are copied into it (docs/internals/contributing.md).
    @inline(never)
    @unsafe public init(copying bytes: UnsafeRawBufferPointer) { unsafe self = Array(bytes) }
}
