internal import MeshAPI

/// A file, a directory or a symbolic link of a snapshot.
package struct FileEntry: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case file([Piece])
        case directory
        case link(to: String)

        /// Targets are compared by their bytes. `String` takes composed and decomposed letters for equal.
        package static func == (left: Content, right: Content) -> Bool {
            switch (left, right) {
            case (.file(let pieces), .file(let others)): pieces == others
            case (.directory, .directory): true
            case (.link(let target), .link(let other)): target.utf8.elementsEqual(other.utf8)
            default: false
            }
        }
    }

    package var content: Content
    /// The nine bits of permissions. The owner can always read a file, and use a directory.
    package private(set) var mode: Int
    /// In nanoseconds since 1970.
    package var modified: Int

    /// Without `modified` it has changed just now.
    package init(_ content: Content, mode: Int, modified: Int? = nil) {
        (self.content, self.modified) = (content, modified ?? Int(wallClock()) * 1_000_000)
        self.mode =
            switch content {
            case .file: mode & 0o777 | 0o400
            case .directory: mode & 0o777 | 0o700
            case .link: 0o777
            }
    }

    /// Nil unless it is a file.
    package var pieces: [Piece]? { if case .file(let pieces) = self.content { pieces } else { nil } }
    package var target: String? { if case .link(let target) = self.content { target } else { nil } }
    package var isDirectory: Bool { self.content == .directory }
    /// `modified`, but not before 1970.
    package var milliseconds: UInt64 { UInt64(clamping: self.modified / 1_000_000) }

    package var size: Int { self.pieces?.reduce(0) { $0 + $1.size } ?? 0 }

    /// Wherever its bytes are stored, and whatever its mode and time.
    package func hasContent(of other: FileEntry?) -> Bool {
        guard let pieces = self.pieces, let others = other?.pieces else { return self.content == other?.content }
        return pieces.map(\.digest) == others.map(\.digest)
    }

    /// Whether two entries, either of which may be missing, differ in no more than their times.
    package static func isSame(_ left: FileEntry?, _ right: FileEntry?) -> Bool {
        left?.mode == right?.mode && left?.hasContent(of: right) != false
    }
}

// The stored form is a line of fields between tabs: the path, `f`, `d` or `l`, the mode, the time, and then the pieces
// or the target.
extension FileEntry {
    func line(at path: WorkPath) -> String {
        let (kind, rest): (String, [String]) =
            switch self.content {
            case .file(let pieces): ("f", pieces.map(\.text))
            case .directory: ("d", [])
            case .link(let target): ("l", [target])
            }
        return ([path.text, kind, String(self.mode, radix: 8), String(self.modified)] + rest).joined(separator: "\t")
    }

    static func parse(line: Substring.UTF8View) throws -> (path: WorkPath, entry: FileEntry) {
        let fields = line.split(separator: UInt8(ascii: "\t"))
        func text(_ index: Int) -> String { String(Substring(fields[index])) }
        guard fields.count >= 4, let mode = Int(text(2), radix: 8), let modified = Int(text(3)) else {
            throw DamagedSnapshot()
        }
        let content: Content =
            switch text(1) {
            case "f": .file(try fields.dropFirst(4).map(Piece.init(parsing:)))
            case "d": .directory
            case "l" where fields.count == 5: .link(to: text(4))
            default: throw DamagedSnapshot()
            }
        return (WorkPath(unchecked: text(0)), FileEntry(content, mode: mode, modified: modified))
    }
}
