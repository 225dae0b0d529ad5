internal import Glibc
internal import MeshCore

/// The write-ahead log of the database: what is in it outlives the process, and the machine's power.
///
/// RocksDB has one of its own, a file that grows with every record; and the new length of a file has to be made durable as well.
/// This one is written over and over: a segment is used again once table files have all that is in it. For one
/// thread at a time.
final class Journal {
    /// One of the journal's files.
    struct Segment: Sendable {
        var slot: Int
        /// The last record in it; 0 if there is none.
        var last: UInt64 = 0
        /// The total size of the segment's records.
        var byteCount = 0
    }

    private struct Open {
        var segment: Segment
        var descriptor: Int32
        var life: UInt64
        /// The size of the file, including preallocated space.
        var fileBytes: Int
    }

    private static let freeMax = 8
    /// A new file grows by so much at once, filled with zeros: then most writes change nothing but blocks that it has.
    private static let growthBytes = 256 << 10

    private let directory: String
    private let segmentBytes: Int
    private var segments: [Segment]
    private var open: Open?
    private var buffer = BlockBuffer()
    /// The record that was written last.
    private(set) var last: UInt64
    /// By all records since the start.
    private(set) var writtenBytes = 0
    /// The first record that table files do not have yet.
    private var needed: UInt64
    /// `needed` as the last record has it, by which the next start goes: only segments that end before it may be written over.
    private var told: UInt64

    /// Goes on after what was found, all of which is in table files by now.
    init(after found: FoundJournal, segmentBytes: Int) {
        self.directory = found.directory
        self.segmentBytes = segmentBytes
        self.segments = found.segments
        self.last = found.next - 1
        self.needed = found.next
        self.told = found.needed
    }

    deinit { if let open = self.open { close(open.descriptor) } }

    /// The total size of the segments that a restart would need.
    var byteCount: Int {
        func needed(_ segment: Segment) -> Int { segment.last < self.needed ? 0 : segment.byteCount }
        return self.segments.reduce(self.open.map { needed($0.segment) } ?? 0) { $0 + needed($1) }
    }

    /// Table files have everything up to this record.
    func release(through number: UInt64) { self.needed = max(self.needed, number + 1) }

    /// Writes a record, and returns when it is durable.
    func append(_ changes: [UInt8]) throws(StorageError) {
        let number = self.last + 1
        var open = try self.openSegment()
        let offset = open.segment.byteCount
        self.buffer.clear()
        if offset == 0 {
            self.buffer.append(SegmentHeader(life: open.life, first: number).bytes)
            self.buffer.fill(to: JournalFormat.blockBytes)
        }
        self.buffer.append(
            RecordHeader(number, needed: self.needed, changes.raw, life: open.life).bytes(life: open.life))
        self.buffer.append(changes)
        self.buffer.fill(to: JournalFormat.rounded(self.buffer.count))
        open.segment.byteCount += self.buffer.count
        self.writtenBytes += self.buffer.count
        open.segment.last = number
        if open.segment.byteCount > open.fileBytes {
            open.fileBytes = (open.segment.byteCount / Self.growthBytes + 1) * Self.growthBytes
            self.buffer.fill(to: open.fileBytes - offset)
        }
        var isWritten = self.buffer.write(to: open.descriptor, at: offset)
        if !isWritten, errno == ENOSPC {
            // Unlike a repeated fsync, this writes all of the record again.
            FreeSpace.wait(for: self.buffer.count, at: self.directory)
            isWritten = self.buffer.write(to: open.descriptor, at: offset)
        }
        guard isWritten else { throw fileError(.failed, "write to the database \(self.directory)") }
        self.open = open
        self.last = number
        self.told = self.needed
    }

    /// Writes an empty record to a new segment, and deletes the segments that a start does not need by that record.
    func shrink() throws(StorageError) {
        self.closeSegment()
        self.removeSurplus(keeping: 0)
        try self.append([])
        self.removeSurplus(keeping: 0)
    }

    private func closeSegment() {
        guard let open = self.open.take() else { return }
        close(open.descriptor)
        self.segments.append(open.segment)
    }

    /// The segment that is being written, or the next one if that is full.
    private func openSegment() throws(StorageError) -> Open {
        if let open = self.open, open.segment.byteCount < self.segmentBytes { return open }
        self.closeSegment()
        self.removeSurplus(keeping: Self.freeMax)
        let free = self.segments.firstIndex { $0.last < self.told }
        let slot = free.map { self.segments.remove(at: $0).slot } ?? (self.segments.map(\.slot).max() ?? -1) + 1
        let path = JournalFormat.path(of: slot, in: self.directory)
        // Directly, and durable with each write: one command for the disk instead of a page in memory and two.
        let flags = O_WRONLY | O_CREAT | O_CLOEXEC | O_DSYNC
        var descriptor = unsafe Glibc.open(path, flags | __O_DIRECT, 0o600)
        // Some file systems in memory or over a network know only their own way.
        if descriptor < 0, errno == EINVAL { descriptor = unsafe Glibc.open(path, flags, 0o600) }
        guard descriptor >= 0 else { throw fileError(.failed, "open \(path)") }
        let fileBytes = Int(lseek(descriptor, 0, SEEK_END))
        if fileBytes == 0 { try SmallFile.syncDirectory(of: path) }
        return Open(
            segment: Segment(slot: slot), descriptor: descriptor, life: .random(in: 1 ... .max), fileBytes: fileBytes)
    }

    /// Gives back to the disk what a slow flush had made necessary.
    private func removeSurplus(keeping count: Int) {
        for segment in self.segments.filter({ $0.last < self.told }).dropFirst(count) {
            unsafe unlink(JournalFormat.path(of: segment.slot, in: self.directory))
            self.segments.removeAll { $0.slot == segment.slot }
        }
    }
}

/// Whole blocks at an address from which a disk can read them itself.
@safe private struct BlockBuffer: ~Copyable {
    private static let keptBytes = 512 << 10

    private var memory = UnsafeMutableRawBufferPointer.allocate(
        byteCount: Self.keptBytes, alignment: JournalFormat.blockBytes)
    private(set) var count = 0

    deinit { unsafe self.memory.deallocate() }

    mutating func clear() {
        self.count = 0
        if unsafe self.memory.count > Self.keptBytes { self.resize(to: Self.keptBytes) }
    }

    mutating func append(_ bytes: [UInt8]) {
        self.reserve(bytes.count)
        let free = unsafe UnsafeMutableRawBufferPointer(rebasing: self.memory[self.count...])
        unsafe bytes.withUnsafeBytes { unsafe free.copyMemory(from: $0) }
        self.count += bytes.count
    }

    /// With zeros.
    mutating func fill(to end: Int) {
        guard end > self.count else { return }
        self.reserve(end - self.count)
        unsafe self.memory[self.count..<end].initializeMemory(as: UInt8.self, repeating: 0)
        self.count = end
    }

    /// False if the disk did not take all of it; `errno` says why.
    func write(to descriptor: Int32, at offset: Int) -> Bool {
        var written = 0
        var isDirect = true
        while written < self.count {
            let result = unsafe pwrite(
                descriptor, self.memory.baseAddress?.advanced(by: written), self.count - written,
                off_t(offset + written))
            if result > 0 {
                written += result
            } else if result < 0, errno == EINVAL, isDirect {
                // Its blocks are larger than ours: by way of memory, then.
                isDirect = false
                guard fcntl(descriptor, F_SETFL, 0) == 0 else { return false }
            } else if result == 0 || errno != EINTR {
                return false
            }
        }
        return true
    }

    private mutating func reserve(_ count: Int) {
        if unsafe self.count + count > self.memory.count { self.resize(to: (self.count + count) * 2) }
    }

    private mutating func resize(to byteCount: Int) {
        let memory = UnsafeMutableRawBufferPointer.allocate(
            byteCount: JournalFormat.rounded(byteCount), alignment: JournalFormat.blockBytes)
        unsafe memory.copyMemory(from: UnsafeRawBufferPointer(rebasing: self.memory[..<self.count]))
        unsafe self.memory.deallocate()
        unsafe self.memory = memory
    }
}
