internal import MeshAPI
internal import MeshCore
internal import MeshKnowledge
internal import MeshServices

/// Cases in CSV as spreadsheets save it: one in each row, below a header.
struct CaseSheet {
    private enum Column {
        /// The keys that lead to the cell's place in a case.
        case field([String])
        case ignored
    }

    private typealias Mistake = RowFile.Mistake
    private typealias Row = CSVReader.Row

    private static let aliases = [
        "id": "name", "case": "name", "query": "input", "question": "input", "prompt": "input", "expected": "equals",
        "expected output": "equals", "tool": "tools", "notes": "note", "comment": "note", "description": "note",
    ]
    /// These take a list, so their column may be repeated.
    private static let repeatable = ["contains", "matches", "judge", "tools"]
    private static let structured = ["context", "history", "files", "expect", "recorded", "schema"]

    private let header: Row
    private let columns: [Column]
    private let rows: [Row]

    init(_ text: String) throws(RowFile.Mistake) {
        let reader = CSVReader(text)
        // The right delimiter gives the header with the most known names.
        let candidates = reader.delimiters.compactMap { delimiter in
            reader.headerCandidates(delimiter: delimiter).first { Self.namesInput($0.row) }
        }
        let best = candidates.max { Self.knownCount(in: $0.row) < Self.knownCount(in: $1.row) }
        guard let best else {
            throw Mistake(
                line: 1, message: "no header has the column 'input'",
                hint: "begin a CSV file with a row such as: input,contains,tools")
        }
        let all = try RowFile.checked(reader.rows(delimiter: best.usedDelimiter))
        let header = all.first(where: Self.namesInput) ?? all[0]
        // Sheets that were concatenated repeat their header.
        self.rows = all.filter { $0.line > header.line && $0.cells != header.cells }
        (self.header, self.columns) = (header, try Self.columns(of: header))
    }

    var entries: [Result<CaseFile.Written, RowFile.Mistake>] {
        self.rows.map { row in
            Result { () throws(Mistake) in CaseFile.Written(line: row.line, json: try self.json(of: row)) }
        }
    }

    private func json(of row: Row) throws(Mistake) -> JSONValue {
        var fields = JSONObject()
        for (index, cell) in row.cells.enumerated() where !cell.isEmpty {
            guard index < self.columns.count, index == 0 || !self.header.cells[index].isEmpty else {
                throw Mistake(
                    line: row.line, message: "cell \(index + 1) has no column in the header",
                    hint: "name the column, or put a text that has the delimiter in double quotes")
            }
            guard case .field(let path) = self.columns[index] else { continue }
            let value = try Self.value(of: cell, at: path, line: row.line)
            guard path.count == 2 || value.object != nil && fields[path[0]] != nil else {
                fields[path[0]] = value
                continue
            }
            var inner = fields[path[0]]?.object ?? [:]
            for (key, value) in path.count == 2 ? [path[1]: value] : value.object ?? [:] {
                inner[key] = inner[key].map { .array(($0.array ?? [$0]) + (value.array ?? [value])) } ?? value
            }
            fields[path[0]] = .object(inner)
        }
        guard fields["input"] != nil else { throw Mistake(line: row.line, message: "the row has no input") }
        return .object(fields)
    }

    private static func value(of cell: String, at path: [String], line: Int) throws(Mistake) -> JSONValue {
        let parsed = "{[".contains(cell.prefix(1)) ? try? JSON.decode(JSONValue.self, from: cell.utf8) : nil
        switch path[0] == "expect" ? path.last ?? "" : path.count == 1 ? path[0] : "input" {
        case "input": return parsed ?? .string(cell)
        case "tools":
            return parsed ?? .array(cell.split { $0.isWhitespace || ",;|".contains($0) }.map { .string(String($0)) })
        case "contains":
            return parsed?.array?.allSatisfy({ $0.string != nil }) == true && parsed != []
                ? parsed ?? [] : .string(cell)
        case let name where Self.structured.contains(name):
            guard let parsed else { throw Mistake(line: line, message: "the cell of '\(name)' is not valid JSON") }
            return parsed
        default: return .string(cell)
        }
    }

    // MARK: The header

    private static func namesInput(_ row: Row) -> Bool { row.cells.contains { Self.path(of: $0)?.first == "input" } }

    private static func knownCount(in row: Row) -> Int { row.cells.compactMap(Self.path).count }

    private static func columns(of header: Row) throws(Mistake) -> [Column] {
        var columns = [Column]()
        var seen = [[String]]()
        for title in header.titles {
            guard let path = Self.path(of: title) else {
                let known = EvaluationCase.fields + Expectations.fields
                guard title.isEmpty || title.hasPrefix("#") else {
                    throw Mistake(
                        line: header.line, message: "the column '\(title.prefix(64))' is unknown",
                        hint: nearest(to: title.lowercased(), among: known).map { "did you mean '\($0)'?" }
                            ?? "begin its name with # to leave it out; known are \(known.joined(separator: ", "))")
                }
                columns.append(.ignored)
                continue
            }
            let repeats =
                path.count == 2 && path[0] == "expect" && Self.repeatable.contains(path[1]) || path == ["note"]
            let clashes = path[0] == "input" && seen.contains { $0[0] == "input" && $0.count != path.count }
            guard repeats || !seen.contains(path), !clashes else {
                throw Mistake(line: header.line, message: "two columns give '\(path.last ?? "")'", hint: "remove one")
            }
            seen.append(path)
            columns.append(.field(path))
        }
        return columns
    }

    /// Nil for a title that means nothing.
    private static func path(of title: String) -> [String]? {
        let parts = title.split(separator: ".", maxSplits: 1).map { CSVReader.trimmed(String($0)) }
        if parts.count == 2, ["input", "context"].contains(parts[0].lowercased()) {
            return [parts[0].lowercased(), parts[1]]
        }
        var words = title.lowercased().split { $0.isWhitespace || "._-:".contains($0) }
        if words.count == 2, ["expect", "expected"].contains(words[0]), words[1] != "output" { words.removeFirst() }
        let name = Self.aliases[words.joined(separator: " ")] ?? words.joined(separator: " ")
        return Expectations.fields.contains(name)
            ? ["expect", name] : EvaluationCase.fields.contains(name) ? [name] : nil
    }
}
