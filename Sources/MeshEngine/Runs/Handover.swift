internal import MeshAPI
internal import Synchronization

/// A stored or sent value that a `Handover` can pass within the process.
protocol HandedOver: Codable, Sendable {
    static var handover: Handover<Self> { get }

    /// What decoding this value's JSON gives. Nil if that is not known without decoding it.
    var asDecoded: Self? { get }
}

/// Keeps values from their encoding until this process decodes the same bytes, which it then need not do.
///
/// A value is found only by its exact bytes, so it cannot be stale, whatever happens to turns and leaders. A value
/// that nobody takes is dropped after `bytesMax` to twice `bytesMax` bytes of newer values.
final class Handover<Value: HandedOver>: Sendable {
    private final class Entry: Sendable {
        let bytes: [UInt8]
        let value: Value

        init(_ bytes: [UInt8], _ value: Value) { (self.bytes, self.value) = (bytes, value) }
    }

    /// `takers` counts the decodings that are still expected.
    private typealias Entries = [Int: (entry: Entry, takers: Int)]

    private struct State {
        /// By the hash of their bytes.
        var young: Entries = [:]
        var old: Entries = [:]
        var youngBytes = 0

        mutating func remove(_ hash: Int) -> Entries.Value? {
            guard let found = self.young.removeValue(forKey: hash) else { return self.old.removeValue(forKey: hash) }
            self.youngBytes -= found.entry.bytes.count
            return found
        }

        mutating func insert(_ entry: Entry, takers: Int, at hash: Int) {
            self.young[hash] = (entry, takers)
            self.youngBytes += entry.bytes.count
        }
    }

    private let bytesMax: Int
    private let state = Mutex(State())

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Encodes the value, and keeps it for one `decode` if it `isTaken` in this process.
    func encode(_ value: Value, isTaken: Bool = true) -> [UInt8] {
        guard isTaken, let bytes = try? JSON.encode(checking: value) else { return JSON.encode(value) }
        guard let hash = self.hash(of: bytes), let decoded = value.asDecoded else { return bytes }
        HandoverCheck.check(decoded, against: bytes)
        let entry = Entry(bytes, decoded)
        // What is dropped is released outside the lock.
        _ = self.state.withLock { state -> Entries? in
            state.insert(entry, takers: (state.remove(hash)?.takers ?? 0) + 1, at: hash)
            guard state.youngBytes > self.bytesMax else { return nil }
            state.youngBytes = 0
            return exchange(&state.old, with: exchange(&state.young, with: [:]))
        }
        return bytes
    }

    /// Keeps the value of these bytes, if it is here, for one more `decode`.
    func share(_ bytes: [UInt8]) { _ = self.entry(for: bytes, addingTakers: 1) }

    func decode(_ bytes: [UInt8]) throws -> Value {
        try self.entry(for: bytes, addingTakers: -1)?.value ?? JSON.decode(from: bytes)
    }

    private func entry(for bytes: [UInt8], addingTakers change: Int) -> Entry? {
        guard let hash = self.hash(of: bytes) else { return nil }
        let entry = self.state.withLock { state -> Entry? in
            guard let (entry, takers) = state.remove(hash) else { return nil }
            if takers + change > 0 { state.insert(entry, takers: takers + change, at: hash) }
            return entry
        }
        return entry?.bytes == bytes ? entry : nil
    }

    /// Nil for a value that would displace too many others.
    private func hash(of bytes: [UInt8]) -> Int? {
        guard bytes.count <= self.bytesMax / 4 else { return nil }
        var hasher = Hasher()
        // The buffer is used only within the closure.
        unsafe bytes.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
        return hasher.finalize()
    }
}
