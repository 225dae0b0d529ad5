/// The difference between two versions of a file, in the format of `git diff --binary`.
package struct Patch {
    package enum Detail {
        /// For `git apply`.
        case whole
        /// For a reader: a binary or a large file is only named.
        case brief

        fileprivate var fileBytesMax: Int { self == .whole ? Patch.fileBytesMax : 1 << 20 }
    }

    /// Its patch must fit into one response of the API.
    package static let fileBytesMax = 32 << 20

    private let path: WorkPath
    private let detail: Detail
    private let reader: PackReader

    /// Neither entry is a directory. The text is empty if only permissions differ that git does not record.
    package static func text(
        of path: WorkPath, from old: FileEntry?, to new: FileEntry?, detail: Detail, reading reader: PackReader
    ) async throws -> String {
        let patch = Patch(path: path, detail: detail, reader: reader)
        guard let old, let new, (old.target == nil) != (new.target == nil) else {
            return try await patch.text(from: old, to: new)
        }
        let removal = try await patch.text(from: old, to: nil)
        return removal + (try await patch.text(from: nil, to: new))
    }

    /// Whether a patch only says that the file differs. `git apply` then refuses all patches that come with it.
    package static func lacksContent(_ text: String) -> Bool { Self.hasLine(beginning: "Binary files ", in: text) }

    package static func isBinary(_ text: String) -> Bool { Self.hasLine(beginning: "GIT binary patch", in: text) }

    /// No line of a file can be mistaken for it, since each has a sign before it.
    private static func hasLine(beginning start: String, in text: String) -> Bool {
        Array(text.utf8).split(separator: 0x0A).contains { $0.starts(with: start.utf8) }
    }

    private func text(from old: FileEntry?, to new: FileEntry?) async throws -> String {
        let modes = Self.modeLines(from: old, to: new)
        let header = "diff --git \(self.name("a")) \(self.name("b"))\n" + modes
        // A header alone would make git misread the next patch.
        guard new?.hasContent(of: old) != true else { return modes.isEmpty ? "" : header }
        let left = old == nil ? "/dev/null" : self.name("a")
        let right = new == nil ? "/dev/null" : self.name("b")
        let onlyNamed = header + "Binary files \(left) and \(right) differ\n"
        guard new?.size ?? 0 <= self.detail.fileBytesMax else { return onlyNamed }
        let bytes = try await self.bytes(of: new)
        if old?.size ?? 0 <= self.detail.fileBytesMax,
            let hunks = Hunks.text(from: try await self.bytes(of: old), to: bytes)
        {
            let end = self.path.text.utf8.contains(0x20) ? "\t\n" : "\n"
            return hunks.isEmpty ? header : header + "--- \(left)\(end)+++ \(right)\(end)" + hunks
        }
        guard self.detail == .whole else { return onlyNamed }
        let before = try await self.objectName(of: old)
        let after = try await self.objectName(of: new)
        return header + "index \(before)..\(after)\n" + BinaryPatch.text(giving: bytes)
    }

    private static func modeLines(from old: FileEntry?, to new: FileEntry?) -> String {
        func mode(_ entry: FileEntry) -> String {
            entry.target != nil ? "120000" : entry.mode & 0o100 == 0 ? "100644" : "100755"
        }
        return switch (old.map(mode), new.map(mode)) {
        case (nil, let mode?): "new file mode \(mode)\n"
        case (let mode?, nil): "deleted file mode \(mode)\n"
        case (let before?, let after?) where before != after: "old mode \(before)\nnew mode \(after)\n"
        default: ""
        }
    }

    /// It compares bytes, since a combining mark would hide a quote from a comparison of characters.
    private func name(_ side: String) -> String {
        let escaped = self.path.text.utf8.flatMap { "\"\\".utf8.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
        let name = side + "/" + String(decoding: escaped, as: UTF8.self)
        return escaped.count == self.path.text.utf8.count ? name : "\"\(name)\""
    }

    private func bytes(of entry: FileEntry?) async throws -> [UInt8] {
        guard let entry else { return [] }
        if let target = entry.target { return Array(target.utf8) }
        return try await self.reader.read(entry)
    }

    /// Git's name for a file's content, with which it checks the file before and after a binary patch.
    private func objectName(of entry: FileEntry?) async throws -> String {
        guard let entry else { return String(repeating: "0", count: 40) }
        let hash = try SHA1()
        try hash.add(Array("blob \(entry.size)\0".utf8))
        for piece in entry.pieces ?? [] { try hash.add(await self.reader.read(piece)) }
        return try hash.finish().hexadecimal
    }
}
