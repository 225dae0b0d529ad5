package import MeshAPI

/// Recognizes a write that would destroy a secret: a model reads `[redacted]` in its place, and may write that back.
///
/// It examines the text of the files, whatever their encodings, and takes them in parts, whatever their sizes.
package enum RedactedWrite {
    fileprivate static let placeholder = Array(Redactor.placeholder.utf8)

    /// Looks for the placeholder without decoding, since most files do not have it and need no `Scan`.
    private struct Search {
        private var matched = 0

        init() {}

        /// Takes the next part of a file, and returns whether the file has had the placeholder so far.
        mutating func finds(in bytes: [UInt8]) -> Bool {
            let placeholder = RedactedWrite.placeholder
            var matched = self.matched
            // Without its zero bytes, ASCII in UTF-16 or UTF-32 is ASCII.
            for byte in bytes where byte != 0 && matched < placeholder.count {
                matched = byte == placeholder[matched] ? matched + 1 : byte == placeholder[0] ? 1 : 0
            }
            self.matched = matched
            return matched == placeholder.count
        }
    }

    /// The secrets and the placeholders in one version of a file.
    package struct Scan {
        private static let blockBytes = 1 << 20
        private static let overlapBytesMin = 64 << 10
        private static let linesMax = 100_000

        private let redactors: [Redactor]
        /// A secret or a line with the placeholder can begin this far before a block.
        private let overlapBytes: Int
        private var splitter: TextSplitter?
        private var overlap: [UInt8] = []
        private var secrets = 0
        /// The digests of the lines with the placeholder.
        private var lines: Set<String> = []

        package init(for redactors: [Redactor]) {
            self.redactors = redactors
            self.overlapBytes = redactors.map(\.longestBytes).reduce(Self.overlapBytesMin, max)
        }

        package init(of file: [UInt8], for redactors: [Redactor]) {
            self.init(for: redactors)
            self.add(file, isAtEnd: true)
        }

        package init(of entry: FileEntry, from reader: PackReader, for redactors: [Redactor]) async throws {
            self.init(for: redactors)
            for piece in entry.pieces ?? [] {
                try Task.checkCancellation()
                self.add(try await reader.read(piece), isAtEnd: false)
            }
            self.add([], isAtEnd: true)
        }

        /// Takes the next part of the file. The first one decides the encoding.
        package mutating func add(_ bytes: [UInt8], isAtEnd: Bool) {
            let format = self.splitter?.format ?? TextFormat(ofFileStartingWith: bytes) ?? .plain
            if self.splitter == nil {
                self.splitter = TextSplitter(format, blockBytes: Self.blockBytes, lineBytesMax: Self.blockBytes)
            }
            guard let body = self.splitter?.add(bytes, isAtEnd: isAtEnd) else { return }
            // Binary data, too, may have texts in UTF-16.
            let text = self.overlap + format.text(of: body, keepingLineEnds: false).filter { $0 != 0 }
            self.secrets += self.countSecrets(in: text) - self.countSecrets(in: self.overlap)
            self.noteLines(in: text)
            self.overlap = Array(text.suffix(self.overlapBytes))
        }

        /// Whether this version has a new line with the placeholder, and fewer secrets than the old one.
        package func destroysSecret(in old: Scan) -> Bool {
            self.secrets < old.secrets && (self.lines.count >= Self.linesMax || !self.lines.isSubset(of: old.lines))
        }

        private func countSecrets(in text: [UInt8]) -> Int {
            self.redactors.reduce(0) { $0 + $1.matches(in: text).count }
        }

        private mutating func noteLines(in text: [UInt8]) {
            func isLineEnd(_ byte: UInt8) -> Bool { byte == 0x0A || byte == 0x0D }
            var end = self.overlap.count - RedactedWrite.placeholder.count + 1
            for place in Self.places(in: text) where place >= end && self.lines.count < Self.linesMax {
                let start = text[..<place].lastIndex(where: isLineEnd).map { $0 + 1 } ?? 0
                end = text[place...].firstIndex(where: isLineEnd) ?? text.count
                self.lines.insert(contentDigest(of: Array(text[start..<end])))
            }
        }

        private static func places(in text: [UInt8]) -> [Int] {
            let placeholder = RedactedWrite.placeholder
            return text.indices.filter { text[$0] == placeholder[0] && text[$0...].starts(with: placeholder) }
        }
    }

    package static func hasPlaceholder(_ file: [UInt8]) -> Bool {
        var search = Search()
        return search.finds(in: file)
    }

    /// Whether the stored file `new` would destroy a secret of one of its earlier versions.
    package static func destroysSecret(
        _ new: FileEntry, replacing earlier: some Sequence<FileEntry>, from reader: PackReader,
        for redactors: [Redactor]
    ) async throws -> Bool {
        func scan(_ entry: FileEntry) async throws -> Scan { try await Scan(of: entry, from: reader, for: redactors) }
        var search = Search()
        for piece in new.pieces ?? [] {
            guard search.finds(in: try await reader.read(piece)) else { continue }
            let written = try await scan(new)
            for old in earlier where written.destroysSecret(in: try await scan(old)) { return true }
            break
        }
        return false
    }

    /// What the model is told.
    package static func refusal(for path: String) -> (message: String, hint: String) {
        (
            "\(path) has a secret that is shown to you as \(Redactor.placeholder), and this call would replace the "
                + "secret with that text, so none of its changes were kept",
            "change only the other parts of the file, and leave the secret where it is"
        )
    }
}
