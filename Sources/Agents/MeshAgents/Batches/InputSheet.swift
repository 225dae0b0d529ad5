internal import MeshAPI
internal import MeshKnowledge
internal import MeshRuns

/// Inputs in CSV as spreadsheets save it. The agent's input schema helps to find the header, and types the cells.
struct InputSheet {
    typealias Mistake = RowFile.Mistake

    private static let sampleRows = 100

    private(set) var rows: [CSVReader.Row] = []
    private(set) var lateHeader: Int?
    private var columns: [(name: String, types: Set<String>, isOptional: Bool)] = []
    /// The agent takes no object, so the only cell is its input.
    private var isBare = false
    /// The decimal marks of the numbers that can be read in only one way.
    private var marks: Set<Character> = []
    private var delimiter: UInt8?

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
        let (all, openQuote) = reader.rows(delimiter: layout.delimiter)
        if let openQuote { throw .openQuote(at: openQuote) }
        guard let header = all.dropFirst(layout.header).first else { return }
        // Sheets that were concatenated repeat their header.
        self.rows = all.dropFirst(layout.header + 1).filter { header.cells.count == 1 || $0.cells != header.cells }
        self.delimiter = layout.delimiter
        self.lateHeader = layout.header > 0 ? header.line : nil
        self.isBare = !types.isEmpty && !types.contains("object") && header.cells.count { !$0.isEmpty } == 1
        for (index, name) in header.cells.map({ field($0) ?? $0 }).enumerated() {
            guard name.isEmpty || !self.columns.contains(where: { $0.name == name }) else {
                throw Mistake(line: header.line, message: "two columns give '\(name.prefix(64))'", hint: "rename one")
            }
            let types =
                self.isBare
                ? types : SchemaForms(of: properties[name] ?? object?["additionalProperties"] ?? [:], in: schema).types
            self.columns.append(
                (name, types, properties[name] != nil && object?["required"]?.array?.contains(.string(name)) != true))
            for row in self.rows where index < row.cells.count && !types.isDisjoint(with: ["number", "integer"]) {
                let fitting = ".,".filter { Self.number(row.cells[index], mark: $0) != nil }
                if fitting.count == 1 { self.marks.formUnion(fitting) }
            }
        }
    }

    func input(of row: CSVReader.Row) throws(Mistake) -> JSONValue {
        // A first column without a title numbers the rows.
        let stray = row.cells.indices.dropFirst().contains {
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
            let cell = index < row.cells.count ? row.cells[index] : ""
            if cell.isEmpty, column.isOptional { continue }
            fields[column.name] = try self.value(of: cell, types: column.types, line: row.line)
        }
        return self.isBare ? fields.values[0] : .object(fields)
    }

    /// A cell that does not fit stays text, which the schema then refuses.
    private func value(of cell: String, types: Set<String>, line: Int) throws(Mistake) -> JSONValue {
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
            let known = Set(candidate.row.cells.filter(isField)).count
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
