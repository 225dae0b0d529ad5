internal import MeshAPI
internal import MeshCore
internal import MeshKnowledge

/// The text and the format of a file of rows: the inputs of a batch, or the cases of an evaluation.
package struct RowFile {
    enum Format { case sheet, yaml, json, jsonLines }

    package struct Mistake: Error, CustomStringConvertible {
        package var line: Int?
        package var message: String
        package var hint = ""

        package var description: String {
            (self.line.map { "line \($0): " } ?? "") + self.message + (self.hint.isEmpty ? "" : "; \(self.hint)")
        }

        /// As `description`, for a caller that takes an encoding with this option.
        package func text(withOption option: String) -> String {
            Self(line: self.line, message: self.message, hint: TextEncoding.hint(self.hint, orUse: option)).description
        }

        static func fence(at line: Int) -> Self {
            Self(line: line, message: "this is a Markdown fence", hint: "remove both fences")
        }
    }

    /// ZIP, and the container of older Office files.
    private static let workbookSignatures: [[UInt8]] = [[0x50, 0x4B, 3, 4], [0xD0, 0xCF, 0x11, 0xE0]]
    private static let suffixes: [(suffix: String, format: Format)] = [
        ("sv", .sheet), (".yaml", .yaml), (".yml", .yaml), (".json", .json), (".jsonl", .jsonLines),
        (".ndjson", .jsonLines),
    ]

    /// With its own line ends, which a quoted cell keeps.
    let saved: String
    /// Line ends are line feeds.
    let text: String
    /// Without comments and empty lines.
    let lines: [(number: Int, text: Substring)]
    /// The format that the file's name states.
    let namedFormat: Format?

    init(_ bytes: [UInt8], name: String, encoding: TextEncoding?) throws(Mistake) {
        guard !Self.workbookSignatures.contains(where: { bytes.starts(with: $0) }) else {
            throw Mistake(message: "the file is a workbook or an archive", hint: "save the sheet as CSV")
        }
        var decoded: String
        do { decoded = try TextEncoding.decode(bytes, as: encoding) } catch {
            throw Mistake(message: error.message, hint: error.hint)
        }
        // DOS ends a file with Ctrl-Z.
        if decoded.last == "\u{1A}" { decoded.removeLast() }
        self.saved = decoded
        self.text = decoded.withLineFeeds
        self.lines = Self.meaningfulLines(of: self.text)
        self.namedFormat = Self.suffixes.first { name.lowercased().hasSuffix($0.suffix) }?.format
    }

    /// From the name and the first line. The name of a sheet overrules that line.
    var format: Format {
        if self.namedFormat == .sheet { return .sheet }
        if self.begins(with: ["- ", "---"]) { return .yaml }
        return self.namedFormat ?? (self.beginsLikeJSON ? .json : .sheet)
    }

    var beginsLikeJSON: Bool { self.begins(with: ["{", "["]) }

    /// Nil unless the whole text is one value.
    var wholeJSON: JSONValue? { try? JSON.decode(JSONValue.self, from: self.text.utf8) }

    func begins(with starts: [String]) -> Bool {
        guard let first = self.lines.first?.text else { return false }
        return starts.contains { first.hasPrefix($0) }
    }

    /// Each line as a value. `hint` goes with the mistake of a line that is none.
    func jsonLines(hint: String) -> [Result<(line: Int, json: JSONValue), Mistake>] {
        self.lines.map { line -> Result<(line: Int, json: JSONValue), Mistake> in
            guard let json = try? JSON.decode(JSONValue.self, from: line.text.utf8) else {
                return .failure(Mistake(line: line.number, message: "this is not valid JSON", hint: hint))
            }
            return .success((line: line.number, json: json))
        }
    }

    /// The rows of a sheet, unless some may have been merged or are not meant as rows.
    static func checked(_ sheet: (rows: [CSVReader.Row], openQuote: Int?)) throws(Mistake) -> [CSVReader.Row] {
        if let row = sheet.rows.first(where: { $0.written.starts(with: "```".utf8) }) { throw .fence(at: row.line) }
        guard let line = sheet.openQuote else { return sheet.rows }
        throw Mistake(
            line: line, message: "a quoted cell is not closed before the next cell or row",
            hint: #"put that cell in quotes and write each quote in it as "", or save the sheet as CSV with commas"#)
    }

    /// Files that were concatenated keep their byte order marks.
    private static func meaningfulLines(of text: String) -> [(number: Int, text: Substring)] {
        text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
            .map { (number: $0 + 1, text: $1.drop { $0.isWhitespace || $0 == "\u{FEFF}" }) }
            .filter { !$0.text.isEmpty && !$0.text.hasPrefix("#") && !$0.text.hasPrefix("//") }
    }
}
