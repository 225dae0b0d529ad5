internal import MeshAPI
package import MeshCore
internal import MeshStore
package import MeshWorkspaces

/// A snapshot that a caller may read, and an earlier one to compare it with.
package struct WorkspaceView: Sendable {
    package struct Listing: Codable, Sendable {
        package struct Entry: Codable, Sendable {
            package var path: String
            /// `file`, `directory` or `link`.
            package var type: String
            package var size: Int
            /// In octal digits.
            package var mode: String
            /// RFC 3339.
            package var modified: String
            package var target: String?
            /// Only in a list of changes: `added`, `modified` or `deleted`.
            package var change: String?
        }

        package var files: [Entry]
        /// The value of `from` for the next page.
        package var next: String?
        package var openRun: String?

        private enum CodingKeys: String, CodingKey {
            case files, next
            case openRun = "open_run"
        }
    }

    package struct Diff: Codable, Sendable {
        package struct Change: Codable, Sendable {
            package var path: String
            /// `added`, `modified` or `deleted`.
            package var change: String
            /// In the format of `git diff --binary`.
            package var patch: String
        }

        package var changes: [Change] = []
        /// Only on the first page, and only if something was left out.
        package var ignored: ChangedFiles.Ignored?
        package var next: String?
        package var openRun: String?

        private enum CodingKeys: String, CodingKey {
            case changes, ignored, next
            case openRun = "open_run"
        }
    }

    /// The bytes of one file, or of an archive, piece by piece.
    package final class Download {
        private static let pieceBytes = 256 << 10

        private let reader: PackReader
        /// One with a name gets a header.
        private var members: ArraySlice<(name: WorkPath?, entry: FileEntry)>
        private var open: (pieces: ArraySlice<Piece>, padding: [UInt8]) = ([], [])
        private var end: [UInt8]

        init(_ members: [(name: WorkPath?, entry: FileEntry)], end: [UInt8] = [], using actors: ActorClient) {
            self.members = members[...]
            self.end = end
            self.reader = PackReader(actors)
        }

        /// Nil after the last.
        package func next() async throws -> [UInt8]? {
            var bytes: [UInt8] = []
            while bytes.count < Self.pieceBytes {
                if let piece = self.open.pieces.popFirst() {
                    bytes += try await self.reader.read(piece)
                    continue
                }
                bytes += exchange(&self.open.padding, with: [])
                guard let (name, entry) = self.members.popFirst() else {
                    bytes += exchange(&self.end, with: [])
                    break
                }
                bytes += name.map { TarHeader(entry, at: $0).bytes } ?? []
                self.open = ((entry.pieces ?? [])[...], name == nil ? [] : TarHeader.padding(after: entry.size))
            }
            return bytes.isEmpty ? nil : bytes
        }
    }

    /// With the largest patch as its last, a page still stays below the 64 MiB that the command line reads.
    private static let diffPageMax = (changes: 1_000, bytes: 3 << 20)

    /// The run whose changes the session does not have yet.
    var openRun: String?
    private let manifest: Manifest
    private let earlier: Snapshot
    private let actors: ActorClient

    init(_ manifest: Manifest, since earlier: Snapshot, using actors: ActorClient) {
        self.manifest = manifest
        self.earlier = earlier
        self.actors = actors
    }

    package func list(within top: WorkPath?, from first: String, limit: Int) throws -> Listing {
        try self.checkExists(top)
        return self.page(of: self.manifest.entries(within: top), from: first, limit: limit) { _ in nil }
    }

    /// The files and links that the diff has. A deleted one is listed as it was.
    package func listChanged(within top: WorkPath?, from first: String, limit: Int) async throws -> Listing {
        let earlier = try await Manifest(loading: self.earlier, using: self.actors)
        if let top, earlier[top] == nil { try self.checkExists(top) }
        let files = try await ChangedFiles(
            from: earlier, to: self.manifest, within: top, includesIgnored: false, reading: PackReader(self.actors)
        ).files
        let changes = Dictionary(uniqueKeysWithValues: files.map { ($0.path, $0.change) })
        let entries = files.compactMap { file in (file.new ?? file.old).map { (path: file.path, entry: $0) } }
        return self.page(of: entries, from: first, limit: limit) { changes[$0] }
    }

    private func page(
        of entries: [(path: WorkPath, entry: FileEntry)], from first: String, limit: Int, change: (WorkPath) -> String?
    ) -> Listing {
        let rest = entries.drop { $0.path.text.utf8.lexicographicallyPrecedes(first.utf8) }
        let files = rest.prefix(limit).map { path, entry in
            Listing.Entry(
                path: path.text, type: entry.isDirectory ? "directory" : entry.target == nil ? "file" : "link",
                size: entry.size, mode: String(entry.mode, radix: 8), modified: wallTime(entry.milliseconds),
                target: entry.target, change: change(path))
        }
        return Listing(files: files, next: rest.dropFirst(limit).first?.path.text, openRun: self.openRun)
    }

    /// It follows no link.
    package func file(at path: WorkPath?) throws -> FileEntry {
        try self.checkExists(path)
        guard let entry = path.flatMap({ self.manifest[$0] }), entry.pieces != nil else {
            throw MeshError(
                .invalidArgument, "\(path?.text ?? "the workspace") is a directory or a link, and has no bytes")
        }
        return entry
    }

    package func bytes(of entry: FileEntry) -> Download { Download([(nil, entry)], using: self.actors) }

    package func checkExists(_ path: WorkPath?) throws(MeshError) {
        guard let path, self.manifest[path] == nil else { return }
        throw MeshError(.notFound, "the workspace has no \(path)", hint: "'meshnode files list' shows what it has")
    }

    /// A tar archive of a directory's content, or of one file. Directories come before what is in them.
    package func archive(of top: WorkPath?) -> Download {
        let base = top.flatMap { self.manifest[$0]?.isDirectory == true ? $0 : $0.parent }
        let members = self.manifest.entries(within: top).compactMap { path, entry in
            path.relative(to: base).map { (name: Optional($0), entry: entry) }
        }
        let files = members.compactMap { member in member.entry.pieces?.first.map { (member: member, first: $0) } }
        let ordered = members.filter { $0.entry.size == 0 } + files.sorted { $0.first.precedes($1.first) }.map(\.member)
        return Download(ordered, end: TarHeader.archiveEnd, using: self.actors)
    }

    /// One page of the patches for `ChangedFiles`. `position` is empty, the `next` of a page, or a path.
    package func diff(within top: WorkPath?, from position: String, includesIgnored: Bool, detail: Patch.Detail)
        async throws -> Diff
    {
        let earlier = try await Manifest(loading: self.earlier, using: self.actors)
        let reader = PackReader(self.actors)
        if let top, earlier[top] == nil { try self.checkExists(top) }
        let changed = try await ChangedFiles(
            from: earlier, to: self.manifest, within: top, includesIgnored: includesIgnored, reading: reader)
        let first = try Self.firstPath(at: position, of: changed)
        var diff = Diff(openRun: self.openRun)
        if position.isEmpty, changed.ignored.count > 0 { diff.ignored = changed.ignored }
        var bytes = 0
        for file in changed.files where !file.path.text.utf8.lexicographicallyPrecedes(first) {
            guard diff.changes.count < Self.diffPageMax.changes, bytes < Self.diffPageMax.bytes else {
                diff.next = "/\(changed.digest)/\(file.path)"
                break
            }
            let patch = try await Patch.text(
                of: file.path, from: file.old, to: file.new, detail: detail, reading: reader)
            diff.changes.append(Diff.Change(path: file.path.text, change: file.change, patch: patch))
            bytes += patch.utf8.count
        }
        return diff
    }

    /// A page's `next` has the digest of the whole diff, since pages of two diffs would add up to a change that nobody made.
    private static func firstPath(at position: String, of changed: ChangedFiles) throws(MeshError) -> [UInt8] {
        guard position.utf8.first == UInt8(ascii: "/") else { return Array(position.utf8) }
        let prefix = "/\(changed.digest)/".utf8
        guard position.utf8.starts(with: prefix) else {
            throw MeshError(
                .conflict, "the files have changed since the first page of the diff", hint: "read the diff again")
        }
        return Array(position.utf8.dropFirst(prefix.count))
    }
}

extension ChangedFiles.File {
    fileprivate var change: String { self.old == nil ? "added" : self.new == nil ? "deleted" : "modified" }
}
