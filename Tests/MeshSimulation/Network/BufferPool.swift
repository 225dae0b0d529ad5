/// Bytes on their way. Buffers go round, so a packet in flight costs no allocation in steady state.
public struct BufferPool: Sendable {
    public struct Handle: Hashable, Sendable { fileprivate var index: Int32 }

    /// A buffer that has grown past this gives its memory back instead of keeping it for a small packet.
    private static let keptBytesMax = 4_096

    private var buffers: [[UInt8]] = []
    private var free: [Int32] = []

    public init() {}

    /// Buffers in use now; a run that ends with more than its packets in flight has a leak.
    public var inUse: Int { self.buffers.count - self.free.count }

    public mutating func store(_ bytes: ArraySlice<UInt8>) -> Handle {
        if let index = self.free.popLast() {
            self.buffers[Int(index)].append(contentsOf: bytes)
            return Handle(index: index)
        }
        self.buffers.append(Array(bytes))
        return Handle(index: Int32(self.buffers.count - 1))
    }

    public func count(_ handle: Handle) -> Int { self.buffers[Int(handle.index)].count }

    /// Moves the bytes out; the caller hands them back with `release`.
    public mutating func take(_ handle: Handle) -> [UInt8] {
        var bytes: [UInt8] = []
        swap(&bytes, &self.buffers[Int(handle.index)])
        return bytes
    }

    public mutating func release(_ handle: Handle, _ bytes: consuming [UInt8]) {
        if bytes.capacity > Self.keptBytesMax { bytes = [] }
        bytes.removeAll(keepingCapacity: true)
        swap(&bytes, &self.buffers[Int(handle.index)])
        self.free.append(handle.index)
    }

    /// Puts bytes back under the same handle, to be taken again.
    public mutating func give(_ handle: Handle, _ bytes: consuming [UInt8]) {
        self.buffers[Int(handle.index)] = bytes
    }

    public mutating func discard(_ handle: Handle) { self.release(handle, self.take(handle)) }
}
