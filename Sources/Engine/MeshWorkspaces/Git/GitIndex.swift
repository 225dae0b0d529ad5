/// The paths in a git index of version 2, 3 or 4, as gitformat-index(5) describes it.
struct GitIndex {
    private struct Malformed: Error {}

    private struct Cursor {
        var rest: ArraySlice<UInt8>

        mutating func take(_ count: Int) throws(Malformed) -> ArraySlice<UInt8> {
            guard count <= self.rest.count else { throw Malformed() }
            defer { self.rest = self.rest.dropFirst(count) }
            return self.rest.prefix(count)
        }

        mutating func number(bytes: Int) throws(Malformed) -> Int {
            try self.take(bytes).reduce(0) { $0 << 8 | Int($1) }
        }

        /// Seven bits a byte. Each further byte also adds one, so that a number has only one form.
        mutating func variableNumber() throws(Malformed) -> Int {
            var value = -1
            for _ in 0..<4 {
                let byte = try self.number(bytes: 1)
                value = (value + 1) << 7 | byte & 0x7F
                if byte < 0x80 { return value }
            }
            throw Malformed()
        }

        /// Consumes the zero at its end too.
        mutating func text() throws(Malformed) -> ArraySlice<UInt8> {
            try self.take(self.rest.prefix { $0 != 0 }.count + 1).dropLast()
        }
    }

    private static let slash = UInt8(ascii: "/")
    /// The times, the mode, the size and the other results of `stat`.
    private static let statusBytes = 40

    /// In order. A sparse index has directories, which end with a slash.
    private var paths: [[UInt8]] = []
    private var isSparse = false
    /// About how many bytes the paths take.
    private(set) var size = 0
    /// The file beside a split index that has most of its entries.
    private(set) var sharedFile: String?

    init() {}

    /// Nil if the file is damaged, needs an unknown extension, or has paths of more than `bytesMax`.
    init?(parsing bytes: [UInt8], bytesMax: Int) {
        // The file does not say whether it uses SHA-1 or SHA-256, but only one of the two lengths fits its structure.
        let sha1 = try? GitIndex(bytes, hashBytes: 20, bytesMax: bytesMax)
        guard let index = sha1 ?? (try? GitIndex(bytes, hashBytes: 32, bytesMax: bytesMax)) else { return nil }
        self = index
    }

    private init(_ bytes: [UInt8], hashBytes: Int, bytesMax: Int) throws(Malformed) {
        var cursor = Cursor(rest: bytes.dropLast(hashBytes))
        guard try cursor.take(4).elementsEqual("DIRC".utf8) else { throw Malformed() }
        let version = try cursor.number(bytes: 4)
        guard 2...4 ~= version else { throw Malformed() }
        for _ in 0..<(try cursor.number(bytes: 4)) {
            let path = try Self.entry(at: &cursor, after: self.paths.last ?? [], version: version, hashBytes: hashBytes)
            self.paths.append(path)
            if path.last == Self.slash { self.isSparse = true }
            self.size += Self.statusBytes + path.count
            guard self.size <= bytesMax else { throw Malformed() }
        }
        while !cursor.rest.isEmpty {
            let name = String(decoding: try cursor.take(4), as: UTF8.self)
            let data = try cursor.take(try cursor.number(bytes: 4))
            let isOptional = UInt8(ascii: "A")...UInt8(ascii: "Z") ~= name.utf8.first ?? 0
            guard isOptional || name == "link" || name == "sdir" else { throw Malformed() }
            if name == "link", data.prefix(hashBytes).contains(where: { $0 != 0 }) {
                self.sharedFile = "sharedindex." + data.prefix(hashBytes).hexadecimal
            }
        }
        self.paths.sort { $0.lexicographicallyPrecedes($1) }
    }

    /// Whether it has the path, something below it, or a sparse directory above it.
    func names(_ path: WorkPath) -> Bool {
        let bytes = Array(path.text.utf8)
        if self.first(from: bytes) == bytes { return true }
        if self.first(from: bytes + [Self.slash])?.starts(with: bytes + [Self.slash]) == true { return true }
        guard self.isSparse else { return false }
        return bytes.indices.contains { end in
            bytes[end] == Self.slash && self.first(from: Array(bytes[...end]))?.elementsEqual(bytes[...end]) == true
        }
    }

    /// Joins the parts of a split index. Paths that `other` marks as removed stay, which only makes fewer files ignored.
    func adding(_ other: GitIndex) -> GitIndex {
        var joined = GitIndex()
        joined.paths = (self.paths + other.paths).sorted { $0.lexicographicallyPrecedes($1) }
        joined.isSparse = self.isSparse || other.isSparse
        joined.size = self.size + other.size
        return joined
    }

    /// The first path that does not precede `bytes`.
    private func first(from bytes: [UInt8]) -> [UInt8]? {
        var low = 0
        var high = self.paths.count
        while low < high {
            let middle = (low + high) / 2
            if self.paths[middle].lexicographicallyPrecedes(bytes) { low = middle + 1 } else { high = middle }
        }
        return self.paths.dropFirst(low).first
    }

    private static func entry(at cursor: inout Cursor, after previous: [UInt8], version: Int, hashBytes: Int)
        throws(Malformed) -> [UInt8]
    {
        let start = cursor.rest.startIndex
        _ = try cursor.take(Self.statusBytes + hashBytes)
        let flags = try cursor.number(bytes: 2)
        let hasMoreFlags = flags & 0x4000 != 0
        if hasMoreFlags { _ = try cursor.take(2) }
        var path: [UInt8] = []
        if version == 4 {
            let dropped = try cursor.variableNumber()
            guard dropped <= previous.count else { throw Malformed() }
            path = previous.dropLast(dropped)
        }
        path += try cursor.text()
        if version < 4 { _ = try cursor.take((8 - (cursor.rest.startIndex - start) % 8) % 8) }
        guard flags & 0xFFF == min(path.count, 0xFFF) else { throw Malformed() }
        return path
    }
}

extension Sequence<UInt8> {
    /// Two digits for each byte, as git writes the name of an object.
    var hexadecimal: String { self.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }
}
