/// What a file, a link or a directory is, apart from its time. Clients compute it for their local files too.
///
/// Its text is `KIND:MODE:CONTENT`. `docs/reference/workspaces.md` defines it, and both SDKs implement it.
package struct FileVersion: Hashable, Sendable {
    package let text: String

    private init(text: String) { self.text = text }

    package init(_ entry: FileEntry) {
        let mode = String(entry.mode, radix: 8)
        self.text =
            switch entry.content {
            case .file(let pieces): "file:\(mode):" + contentDigest(of: pieces.flatMap(\.digest.utf8))
            case .directory: "directory:\(mode):"
            case .link(let target): "link:\(mode):" + contentDigest(of: Array(target.utf8))
            }
    }

    /// Reads a local entry. It follows no link.
    package init(of name: String, _ status: LocalDirectory.Status, in directory: LocalDirectory) throws {
        switch status.kind {
        case .special: self.init(text: "special::")
        case .directory: self.init(FileEntry(.directory, mode: status.mode))
        case .link: self.init(FileEntry(.link(to: try directory.target(of: name) ?? ""), mode: status.mode))
        case .file:
            let file = try directory.open(name)
            let chunkBytes = SnapshotDraft.chunkBytes(forSize: status.size)
            let pieces = try stride(from: 0, to: status.size, by: chunkBytes).map { start in
                let bytes = try file.read(min(chunkBytes, status.size - start))
                return Piece(pack: "", offset: start, size: bytes.count, digest: contentDigest(of: bytes))
            }
            self.init(FileEntry(.file(pieces), mode: status.mode))
        }
    }

    package var isDirectory: Bool { self.text.hasPrefix("directory:") }

    package func with(mode: Int) -> FileVersion {
        var fields = self.text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        fields[1] = String(mode, radix: 8)
        return FileVersion(text: fields.joined(separator: ":"))
    }

    /// Whether the two differ in no more than their modes.
    package func hasContent(of other: FileVersion?) -> Bool { self.withoutMode == other?.withoutMode }

    private var withoutMode: [Substring] {
        self.text.split(separator: ":").enumerated().filter { $0.offset != 1 }.map(\.element)
    }
}

extension FileVersion: Codable {
    package init(from decoder: any Decoder) throws { self.text = try String(from: decoder) }
    package func encode(to encoder: any Encoder) throws { try self.text.encode(to: encoder) }
}
