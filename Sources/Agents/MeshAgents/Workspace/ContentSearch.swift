internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshRuns
internal import MeshSupport
internal import MeshWorkers
internal import MeshWorkspaces

/// The part of `search` that finds a pattern in the text of files. It names the files that it has skipped.
struct ContentSearch {
    private static let shown = (matches: 100, ofFile: 20, lineBytes: 300, skipped: 20)
    /// Larger texts are searched only if the call names them.
    private static let fileBytesMax = 8 << 20
    /// Each document takes a program, so many of them would use up the tool's timeout.
    private static let documentsTimeMax = Duration.seconds(10)
    private static let linesCheckedAtOnce = 4_000

    private let pattern: BoundedRegex
    private let top: WorkPath?
    private let reader: PackReader
    private let guardian: OrphanGuard?
    private let marginBytes = SecretLines.marginBytes
    private var found: [(path: WorkPath, lines: [String])] = []
    private var matchCount = 0
    private var searchedCount = 0
    /// By what the model is told about them.
    private var skipped: [String: [WorkPath]] = [:]

    init(for pattern: BoundedRegex, within top: WorkPath?, from reader: PackReader, guardian: OrphanGuard?) {
        self.pattern = pattern
        self.top = top
        self.reader = reader
        self.guardian = guardian
    }

    private var isFull: Bool { self.matchCount > Self.shown.matches }

    /// The matches, and then the notes.
    mutating func lines(in files: [(path: WorkPath, entry: FileEntry)]) async throws -> [String] {
        let stored = files.compactMap { path, entry in
            entry.pieces?.first.map { (path: path, entry: entry, first: $0) }
        }
        var documents: [(path: WorkPath, entry: FileEntry, format: DocumentFormat)] = []
        var binary: [WorkPath] = []
        for (path, entry, _) in stored.sorted(by: { $0.first.precedes($1.first) }) where !self.isFull {
            try await FileSearch.pause()
            switch try await FileContent(of: entry, at: path, from: self.reader) {
            case .text(let format): try await self.search(text: entry, in: format, at: path)
            case .document(let format): documents.append((path, entry, format))
            case .image, .binary: binary.append(path)
            }
        }
        let deadline = ContinuousClock.now + Self.documentsTimeMax
        for (path, entry, format) in documents.sorted(by: { $0.path < $1.path }) where !self.isFull {
            try await self.search(document: entry, as: format, at: path, until: path == self.top ? nil : deadline)
        }
        let lines = self.found.sorted { $0.path < $1.path }.flatMap(\.lines)
        guard lines.isEmpty else { return lines + self.notes }
        if !binary.isEmpty { self.skipped["since they are binary"] = binary }
        return ["[no matches in \(self.searchedCount) files]"] + self.notes
    }

    private var notes: [String] {
        let skipped = self.skipped.sorted { $0.key < $1.key }.map { reason, paths in
            let names = paths.sorted().prefix(Self.shown.skipped).map(\.text).joined(separator: ", ")
            let more = paths.count > Self.shown.skipped ? " and \(paths.count - Self.shown.skipped) more" : ""
            return "[not searched, \(reason): \(names)\(more)]"
        }
        return (self.isFull ? ["[there may be more matches; narrow the search]"] : []) + skipped
    }

    private mutating func search(text entry: FileEntry, in format: TextFormat, at path: WorkPath) async throws {
        guard entry.size <= FileContent.bytesMax.text else {
            return self.skip(path, "since they have over \(FileContent.bytesMax.text >> 20) MiB")
        }
        guard entry.size <= Self.fileBytesMax || path == self.top || path.isSavedOutput else {
            return self.skip(path, "since files over \(Self.fileBytesMax >> 20) MiB must be named in path")
        }
        var reader = TextReader(entry, in: format, from: self.reader, marginBytes: self.marginBytes)
        var lines: [String] = []
        var isRepaired = false
        while let block = try await reader.next(), self.addMatches(in: block, at: path, to: &lines) {
            isRepaired = isRepaired || block.isRepaired
            try await FileSearch.pause()
        }
        if isRepaired, !path.isSavedOutput { self.skip(path, "or only in part, and read says why") }
        self.add(lines, at: path)
    }

    private mutating func search(
        document entry: FileEntry, as format: DocumentFormat, at path: WorkPath,
        until deadline: ContinuousClock.Instant?
    ) async throws {
        let late = "for lack of time, so name these documents in path"
        guard entry.size <= FileContent.bytesMax.whole else {
            return self.skip(path, "since these documents have over \(FileContent.bytesMax.whole >> 20) MiB")
        }
        let timeLeft = deadline.map { $0 - .now }
        guard timeLeft.map({ $0 > .zero }) ?? true else { return self.skip(path, late) }
        let bytes = try await self.reader.read(entry)
        let read: @Sendable () async throws -> DocumentText = { [guardian] in
            try await format.read(bytes, guardian: guardian)
        }
        do {
            let document = if let timeLeft { try await withTimeout(timeLeft, read) } else { try await read() }
            var lines: [String] = []
            _ = self.addMatches(in: TextBlock(document.text), at: path, to: &lines)
            self.add(lines, at: path)
            if !document.warnings.isEmpty { self.skip(path, "or only in part, and read says why") }
        } catch is TimedOut {
            self.skip(path, late)
        } catch is AgentError {
            self.skip(path, "since their text cannot be extracted, and read says why")
        }
    }

    /// False if the search of this file has ended.
    private func addMatches(in block: TextBlock, at path: WorkPath, to lines: inout [String]) -> Bool {
        let text = String(decoding: block.bytes, as: UTF8.self)
        var allowance = BoundedRegex.Allowance()
        var start = 0
        var secrets = SecretLines(0..<0, of: block)
        do {
            while start < block.bytes.count,
                let match = try self.pattern.firstMatch(in: text, from: start, within: &allowance)
            {
                let (number, range) = block.line(at: match.lowerBound)
                guard block.numbers.contains(number) else { break }
                guard lines.count < Self.shown.ofFile else {
                    lines.append("\(path): [it has more matches]")
                    return false
                }
                if !secrets.numbers.contains(number) {
                    secrets = SecretLines(number..<number + Self.linesCheckedAtOnce, of: block)
                }
                let hidden = secrets[number].map { Self.part(of: $0, around: $0.startIndex) }
                lines.append(
                    "\(path):\(number):\(hidden ?? Self.part(of: block.bytes[range], around: match.lowerBound))")
                start = range.upperBound + 1
            }
            return true
        } catch {
            lines.append("\(path): [not searched to its end: the pattern takes too long here]")
            return false
        }
    }

    /// A long line is cut to the part with the match, which begins at this index.
    private static func part(of line: ArraySlice<UInt8>, around match: Int) -> String {
        guard line.count > Self.shown.lineBytes else { return String(decoding: line, as: UTF8.self) }
        let bytes = ToolSecrets.redact(line)
        // A match inside a secret may lie beyond the end of the redacted line.
        let place = min(bytes.count, ToolSecrets.redact(line[..<match]).count)
        var from = max(0, place - Self.shown.lineBytes / 2)
        while from > 0, UTF8.isContinuation(bytes[from]) { from -= 1 }
        let rest = String(decoding: bytes[from...], as: UTF8.self)
        return (from > 0 ? "…" : "") + rest.shortenedLine(to: Self.shown.lineBytes)
    }

    private mutating func add(_ lines: [String], at path: WorkPath) {
        if !lines.isEmpty { self.found.append((path, lines)) }
        self.matchCount += lines.count
        self.searchedCount += 1
    }

    private mutating func skip(_ path: WorkPath, _ reason: String) { self.skipped[reason, default: []].append(path) }
}
