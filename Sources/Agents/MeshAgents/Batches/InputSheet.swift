internal import MeshAPI
internal import MeshKnowledge
internal import MeshRuns

/// Inputs in CSV as spreadsheets save it. The agent's input schema helps to find the header, and types the cells.
struct InputSheet {
    typealias Mistake = RowFile.Mistake

    private static let sampleRows = 100

    private(set) var rows: [CSVReader.Row] = []
    private(set) var notes: [String] = []
    private var columns: [(name: String, types: Set<String>, isOptional: Bool)] = []
    /// The agent takes no object, so the only cell is its input.
    private var isBare = false
    /// The decimal marks of the numbers that can be read in only one way.
    private var marks: Set<Character> = []
    private var delimiter: UInt8?

    /// A list has no header, so each line is an input.
    init(list text: String, types: Set<String>) throws(Mistake) {
        self.rows = try RowFile.checked((CSVReader.rows(ofList: text), nil))
        self.columns = [("input", types, false)]
        self.isBare = true
        self.noteMarks()
    }

    init(_ text: String, schema: JSONValue) throws(Mistake) {
        let reader = CSVReader(text)
        let types = SchemaForms(of: schema, in: schema).types
        let object = SchemaForms(of: schema, in: schema).all.first { $0["properties"] != nil }
        let properties = object?["properties"]?.object ?? [:]
        func field(_ title: String) -> String? {
            func letters(_ text: String) -> String { text.lowercased().filter { $0.isLetter || $0.isNumber } }
            return properties[title] != nil
                ? title : title.utf8.count > 200 ? nil : properties.keys.first { letters($0) == letters(title) }
        }
        let layout = Self.layout(of: reader) { field($0) != nil }
        let all = try RowFile.checked(reader.rows(delimiter: layout.delimiter))
        guard let header = all.dropFirst(layout.header).first else { return }
        let titles = header.titles
        if layout.header > 0 {
            self.notes.append("the header is line \(header.line); the lines above it are left out")
        } else if !titles.contains(where: { field($0) != nil }) {
            self.notes.append("line \(header.line), '\(titles[0].prefix(64))', is the header, and does not run")
        }
        self.rows = Array(all.dropFirst(layout.header + 1))
        // Sheets that were concatenated repeat their header.
        if titles.count > 1, let repeated = self.rows.first(where: { $0.cells == header.cells }) {
            self.notes.append("the header is repeated from line \(repeated.line) on; those lines are left out")
            self.rows.removeAll { $0.cells == header.cells }
        }
        self.delimiter = layout.delimiter
        self.isBare = !types.isEmpty && !types.contains("object") && titles.count { !$0.isEmpty } == 1
        for name in titles.map({ field($0) ?? $0 }) {
            guard name.isEmpty || !self.columns.contains(where: { $0.name == name }) else {
                throw Mistake(line: header.line, message: "two columns give '\(name.prefix(64))'", hint: "rename one")
            }
            let types =
                self.isBare
                ? types : SchemaForms(of: properties[name] ?? object?["additionalProperties"] ?? [:], in: schema).types
            self.columns.append(
                (name, types, properties[name] != nil && object?["required"]?.array?.contains(.string(name)) != true))
        }
        self.noteMarks()
    }

    private mutating func noteMarks() {
        for (index, column) in self.columns.enumerated() where !column.types.isDisjoint(with: ["number", "integer"]) {
            for row in self.rows where index < row.cells.count {
                let fitting = ".,".filter { Self.number(CSVReader.trimmed(row.cells[index]), mark: $0) != nil }
                if fitting.count == 1 { self.marks.formUnion(fitting) }
            }
        }
    }

    func input(of row: CSVReader.Row) throws(Mistake) -> JSONValue {
        // A first column without a title numbers the rows.
        let stray = row.cells.indices.dropFirst(Int(row.cells[0]) == nil ? 0 : 1).contains {
            !row.cells[$0].isEmpty && ($0 >= self.columns.count || self.columns[$0].name.isEmpty)
        }
        guard !stray else {
            throw Mistake(
                line: row.line, message: "a cell has no column in the header",
                hint: "name the column, or put a text that has the delimiter in double quotes")
        }
        let isSum = ["total", "totals", "grand total", "sum"].contains(row.cells[0].prefix(16).lowercased())
        if isSum, self.columns.count > 1, row.line == self.rows.last?.line {
            throw Mistake(
                line: row.line, message: "the last row is a total", hint: "remove it, or move it up to run it")
        }
        var fields = JSONObject()
        for (index, column) in self.columns.enumerated() where !column.name.isEmpty {
            if column.isOptional, row.cells.dropFirst(index).first?.isEmpty != false { continue }
            // It may be a note below the table, or a part of a row with a line break.
            guard index < row.cells.count else {
                throw Mistake(
                    line: row.line, message: "the row ends before the column '\(column.name.prefix(64))'",
                    hint: "add the cell or remove the line, and put a text that has a line break in double quotes")
            }
            fields[column.name] = try self.value(of: row.cells[index], types: column.types, line: row.line)
        }
        return self.isBare ? fields.values[0] : .object(fields)
    }

    /// A cell that does not fit stays text, which the schema then refuses.
    private func value(of text: String, types: Set<String>, line: Int) throws(Mistake) -> JSONValue {
        let cell = types.isEmpty || types.contains("string") ? text : CSVReader.trimmed(text)
        if cell.isEmpty, types.contains("null") { return .null }
        if types.isEmpty || types.contains("string") { return .string(cell) }
        let numbers =
            types.isDisjoint(with: ["number", "integer"]) ? [] : ".,".compactMap { Self.number(cell, mark: $0) }
        if numbers.count == 2, numbers[0] != numbers[1] {
            if self.marks.count == 1 { return numbers[self.marks == ["."] ? 0 : 1] }
            guard self.marks.isEmpty, self.delimiter != UInt8(ascii: ";"), types.contains("number"), cell.contains(".")
            else {
                throw Mistake(
                    line: line, message: "'\(cell)' may mean \(numbers[0].json) or \(numbers[1].json)",
                    hint: "write it without a thousands separator, or with one more decimal")
            }
        }
        if let number = numbers.first {
            return types.contains("number") ? number : number.integer.map(JSONValue.integer) ?? number
        }
        let words = ["true", "false", "yes", "no", "y", "n", "1", "0", "wahr", "falsch", "vrai", "faux"]
        if types.contains("boolean"), let index = words.firstIndex(of: cell.lowercased()) {
            return .bool(index % 2 == 0)
        }
        return (try? JSON.decode(JSONValue.self, from: cell.utf8)) ?? .string(cell)
    }

    /// Nil unless the cell is a number with this decimal mark, and with whole groups of thousands if it has any.
    private static func number(_ cell: String, mark: Character) -> JSONValue? {
        let sign = cell.prefix(1).filter("+-−".contains)
        let parts = cell.dropFirst(sign.count).split(separator: mark, maxSplits: 1, omittingEmptySubsequences: false)
        let groups = parts[0].split(omittingEmptySubsequences: false) { ".,'’".contains($0) || $0.isWhitespace }
        guard cell.last?.isNumber == true, groups[0].first?.isNumber != false,
            groups.count == 1
                || 1...3 ~= groups[0].count && groups[0].first != "0"
                    && groups.dropFirst().allSatisfy({ $0.count == 3 })
        else { return nil }
        let whole = groups.joined().drop { $0 == "0" }
        let digits = ([whole.isEmpty ? "0" : whole] + parts.dropFirst()).joined(separator: ".")
        return try? JSON.decode(JSONValue.self, from: ((["", "+"].contains(sign) ? "" : "-") + digits).utf8)
    }

    /// The header is the row that names the most fields. If none does, the shape of the rows decides.
    private static func layout(of reader: CSVReader, isField: (String) -> Bool) -> (delimiter: UInt8?, header: Int) {
        var best: CSVReader.HeaderCandidate?
        var bestKnown = 0
        for candidate in reader.delimiters.flatMap({ reader.headerCandidates(delimiter: $0) }) {
            let known = Set(candidate.row.titles.filter(isField)).count
            let isSameRow = candidate.index == (best?.index ?? 0)
            let isWider = candidate.row.cells.count > (best?.row.cells.count ?? 0)
            if known > bestKnown || known == bestKnown && isSameRow && isWider {
                best = candidate
                bestKnown = known
            }
        }
        if let best, bestKnown > 0 { return (best.usedDelimiter, best.index) }
        let (delimiter, header) = CSVTable.layout(of: reader)
        let rows = reader.rows(delimiter: delimiter, countMax: Self.sampleRows).rows
        guard rows.first?.cells.count == 1 else { return (delimiter, header) }
        // The first line is a title only if a regular table follows it. Prose has a space after its commas.
        let isTable =
            header > 0 && rows.count > header + 1 && !rows[header].written.contains([delimiter, 0x20])
            && 4 * rows[header...].count { $0.cells.count != rows[header].cells.count } < rows.count - header
        return isTable ? (delimiter, header) : (best?.usedDelimiter, 0)
    }
}
