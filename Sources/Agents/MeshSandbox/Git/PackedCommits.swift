internal import CLibcrypto
internal import CZlib

/// Reads the commits with which the pack of a push begins (gitformat-pack). git puts the newest first.
///
/// It computes each id from the content, so a program cannot make up a commit's parents. It stops at anything that it
/// cannot read, and the graph then lacks the remaining commits.
struct PackedCommits {
    private struct Unreadable: Error {}

    private enum Kind: UInt8 {
        case commit = 1
        case deltaByPosition = 6
        case deltaByID = 7
    }

    /// How much of a pack is worth reading.
    static let bytesMax = 2 << 20
    static let commitsMax = 5_000
    private static let inflatedBytesMax = 16 << 20
    private static let parentsMax = 64
    private static let headerBytes = 12

    private(set) var graph = CommitGraph()
    /// Whether the pack may have further commits.
    private(set) var isCutShort = false
    private var rest: ArraySlice<UInt8>
    private let idBytes: Int
    private var room = Self.inflatedBytesMax
    /// The contents of the commits so far, which a delta names by position or by id.
    private var byPosition: [Int: [UInt8]] = [:]
    private var byID: [String: [UInt8]] = [:]

    /// `tip` is the commit that is pushed.
    init(in pack: ArraySlice<UInt8>, tip: String) {
        self.rest = pack.dropFirst(Self.headerBytes)
        self.idBytes = tip.utf8.count / 2
        guard pack.starts(with: "PACK".utf8) else { return }
        let count = pack.prefix(Self.headerBytes).dropFirst(8).reduce(0) { $0 << 8 | Int($1) }
        do {
            for _ in 0..<count {
                let position = self.rest.startIndex
                let (isCommit, size, base) = try self.readHeader()
                // The files follow the commits. Only a repository with bitmaps sends some of them before the tip.
                if !isCommit, self.graph.parents[tip] != nil { return }
                var content = try self.inflate(size)
                if let base { content = try self.apply(content[...], to: base) }
                if isCommit { try self.add(content, at: position) }
            }
        } catch { self.isCutShort = true }
    }

    /// Reads what precedes an object's compressed bytes. A commit that is sent as a delta has a `base`.
    private mutating func readHeader() throws -> (isCommit: Bool, size: Int, base: [UInt8]?) {
        let position = self.rest.startIndex
        let first = try Self.byte(from: &self.rest)
        let size = try Int(first & 0x0F) | (first < 0x80 ? 0 : Self.number(from: &self.rest) << 4)
        var base: [UInt8]?
        switch Kind(rawValue: first >> 4 & 7) {
        case .commit: return (true, size, nil)
        case .deltaByPosition:
            let distance = try self.readDistance()
            base = self.byPosition[position - distance]
        case .deltaByID:
            base = self.byID[Self.hexadecimal(self.rest.prefix(self.idBytes))]
            self.rest = self.rest.dropFirst(self.idBytes)
        case nil: break
        }
        return (base != nil, size, base)
    }

    private mutating func add(_ commit: [UInt8], at position: Int) throws {
        // git takes only the lines that follow the tree's for parents.
        let lines = commit.split(separator: 0x0A, maxSplits: Self.parentsMax + 2, omittingEmptySubsequences: false)
        let parents = lines.dropFirst().prefix { $0.starts(with: "parent ".utf8) }.map { $0.dropFirst(7) }
        guard self.byPosition.count < Self.commitsMax, parents.count <= Self.parentsMax,
            parents.allSatisfy(PushCommands.isID)
        else { throw Unreadable() }
        let id = try self.id(of: commit)
        self.graph.parents[id] = parents.map { String(decoding: $0, as: UTF8.self) }
        self.byPosition[position] = commit
        self.byID[id] = commit
    }

    private func id(of commit: [UInt8]) throws -> String {
        let object = Array("commit \(commit.count)\0".utf8) + commit
        var digest = [UInt8](repeating: 0, count: 32)
        // Unsafe: the array has room for either digest, and libcrypto keeps no pointer.
        let status = unsafe EVP_Digest(
            object, object.count, &digest, nil, self.idBytes == 20 ? EVP_sha1() : EVP_sha256(), nil)
        guard status == 1 else { throw Unreadable() }
        return Self.hexadecimal(digest.prefix(self.idBytes))
    }

    private mutating func inflate(_ size: Int) throws -> [UInt8] {
        try self.reserve(size)
        var output = [UInt8](repeating: 0, count: size + 1)
        var (written, read) = (UInt(output.count), UInt(self.rest.count))
        // Unsafe: zlib gets the length of both buffers, and keeps no pointer.
        let status = unsafe self.rest.withUnsafeBufferPointer {
            unsafe uncompress2(&output, &written, $0.baseAddress, &read)
        }
        guard status == Z_OK, written == size else { throw Unreadable() }
        self.rest = self.rest.dropFirst(Int(read))
        return output.dropLast()
    }

    /// Each instruction of a delta either inserts the bytes that follow it, or copies a range of the base.
    private mutating func apply(_ delta: ArraySlice<UInt8>, to base: [UInt8]) throws -> [UInt8] {
        var delta = delta
        guard try Self.number(from: &delta) == base.count else { throw Unreadable() }
        let size = try Self.number(from: &delta)
        try self.reserve(size)
        var result = [UInt8]()
        while result.count < size, let instruction = delta.popFirst() {
            guard instruction >= 0x80 else {
                result += delta.prefix(Int(instruction))
                delta = delta.dropFirst(Int(instruction))
                continue
            }
            // Its bits say which of the offset's four bytes and the length's three follow.
            var range = 0
            for bit in 0..<7 where instruction >> bit & 1 == 1 {
                range |= try Int(Self.byte(from: &delta)) << (8 * bit)
            }
            let (offset, length) = (range & 0xFFFF_FFFF, range >> 32 == 0 ? 0x10000 : range >> 32)
            guard offset + length <= base.count else { throw Unreadable() }
            result += base[offset..<offset + length]
        }
        guard result.count == size, delta.isEmpty else { throw Unreadable() }
        return result
    }

    private mutating func reserve(_ bytes: Int) throws {
        guard bytes <= self.room else { throw Unreadable() }
        self.room -= bytes
    }

    /// How far before a delta its base begins.
    private mutating func readDistance() throws -> Int {
        var distance = -1
        for _ in 0..<5 {
            let byte = try Self.byte(from: &self.rest)
            distance = (distance + 1) << 7 | Int(byte & 0x7F)
            if byte < 0x80 { return distance }
        }
        throw Unreadable()
    }

    /// Each byte has seven bits of it, and the lowest come first.
    private static func number(from bytes: inout ArraySlice<UInt8>) throws -> Int {
        var number = 0
        for shift in stride(from: 0, to: 49, by: 7) {
            let byte = try Self.byte(from: &bytes)
            number |= Int(byte & 0x7F) << shift
            if byte < 0x80 { return number }
        }
        throw Unreadable()
    }

    private static func byte(from bytes: inout ArraySlice<UInt8>) throws -> UInt8 {
        guard let byte = bytes.popFirst() else { throw Unreadable() }
        return byte
    }

    private static func hexadecimal(_ bytes: ArraySlice<UInt8>) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
