internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshDaemon

/// Where an export has stopped. A stored format: the file FILE.cursor.
struct ExportCursor: Codable, Sendable {
    var filter = ""
    /// The time of the filter's `since`, and the start of the newest run that the export has passed.
    var since: UInt64 = 0
    var newest: UInt64 = 0
    /// The starts of the runs that it has passed last, by their ids.
    var recent: [String: UInt64] = [:]
    /// The runs that it has passed while they were open.
    var open: [String] = []
    /// The length of the file, and a hash of its end.
    var bytes = 0
    var tail = ""
    /// An export may have written more than `bytes`, and was killed if it is not running.
    var isWriting = false
    /// When the last export that was completed began.
    var listed: UInt64?

    private enum CodingKeys: String, CodingKey {
        case filter, since, newest, recent, open, bytes, tail, isWriting, listed
    }

    mutating func pass(_ run: String, created: UInt64) {
        (self.recent[run], self.newest) = (created, max(self.newest, created))
    }
}

/// The file of an export with its cursor. However the command ends, the next one continues with each run written once.
///
/// `unchecked`: only the task of the command uses it.
final class ExportFile: @unchecked Sendable {
    private static let tailBytes = 4_096

    let path: String
    private(set) var cursor = ExportCursor()
    private let descriptor: Int32
    /// The length up to the end of the last whole line, and with the rest.
    private var length = (lines: 0, all: 0)

    private var cursorPath: String { self.path + ".cursor" }

    init(_ path: String, filter: String) throws {
        self.path = path
        self.descriptor = unsafe open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        guard self.descriptor >= 0 else { throw fileFailure("write", path) }
        guard flock(self.descriptor, LOCK_EX | LOCK_NB) == 0 else {
            throw CommandFailure("another export is writing \(path)", hint: "wait until it has ended")
        }
        let size = Int(lseek(self.descriptor, 0, SEEK_END))
        if let stored = try FileIO.read(self.cursorPath, limit: 1 << 30) {
            guard let cursor = try? JSON.decode(ExportCursor.self, from: stored) else {
                throw CommandFailure("\(self.cursorPath) is damaged", hint: "export to a new file")
            }
            self.cursor = cursor
        } else if size != 0 {
            throw CommandFailure("\(path) exists, and has no \(self.cursorPath)", hint: "name a new regular file")
        }
        // A filter that has matched nothing may have had a typo.
        if self.cursor.newest == 0 { self.cursor.filter = filter }
        guard self.cursor.filter == filter else {
            throw CommandFailure(
                "\(path) is an export with \(self.cursor.filter.isEmpty ? "no filter" : "the filter " + printable(self.cursor.filter))",
                hint: "give the same options, or name another file")
        }
        guard try size == 0 || self.matchesCursor(size: size) else {
            throw CommandFailure(
                "\(path) was changed since the last export",
                hint: "move it away; the export then continues in a new file")
        }
        if size == 0, self.cursor.isWriting {
            warn("the last export was killed and its file is gone, so the last runs of that file are written again")
        }
        self.length.lines = min(size, self.cursor.bytes)
        try self.finish()
    }

    deinit { close(self.descriptor) }

    func write(_ bytes: [UInt8]) throws {
        if !self.cursor.isWriting {
            self.cursor.isWriting = true
            try self.save(self.cursor)
        }
        try FileIO.writeAll(bytes, to: self.descriptor, path: self.path)
        self.length.all += bytes.count
        if bytes.last == UInt8(ascii: "\n") { self.length.lines = self.length.all }
    }

    /// Removes what the cursor does not cover, and records that the file is whole.
    func finish() throws {
        self.length.lines = min(self.length.lines, self.cursor.bytes)
        try self.dropPartialLine()
        self.cursor.isWriting = false
        try self.save(self.cursor)
    }

    func dropPartialLine() throws {
        guard ftruncate(self.descriptor, off_t(self.length.lines)) == 0 else {
            throw fileFailure("truncate", self.path)
        }
        self.length.all = self.length.lines
    }

    func save(_ cursor: ExportCursor) throws {
        guard fsync(self.descriptor) == 0 else { throw fileFailure("sync", self.path) }
        var cursor = cursor
        cursor.bytes = self.length.lines
        cursor.isWriting = self.cursor.isWriting
        cursor.tail = try self.tail(before: cursor.bytes)
        try FileIO.replace(self.cursorPath, with: JSON.encode(cursor))
        self.cursor = cursor
    }

    private func matchesCursor(size: Int) throws -> Bool {
        guard self.cursor.isWriting ? size >= self.cursor.bytes : size == self.cursor.bytes else { return false }
        return try self.tail(before: self.cursor.bytes) == self.cursor.tail
    }

    private func tail(before end: Int) throws -> String {
        let count = min(end, Self.tailBytes)
        var bytes = [UInt8](repeating: 0, count: count)
        // unsafe: the array has room for `count` bytes.
        guard unsafe pread(self.descriptor, &bytes, count, off_t(end - count)) == count else {
            throw fileFailure("read", self.path)
        }
        return String(sipHash24(bytes, key: (0, 0)), radix: 36)
    }
}
