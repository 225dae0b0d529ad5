/// Reads CSV as spreadsheets save it.
package struct CSVReader {
    package struct Row {
        package var line: Int
        /// Without the white space around them, unless that is within quotes.
        package var cells: [String] = []
        package var written: ArraySlice<UInt8> = []

        /// The cells as the titles of columns.
        package var titles: [String] { self.cells.map(CSVReader.trimmed) }
    }

    /// A row that may be the header, as one delimiter splits it.
    package struct HeaderCandidate {
        package let delimiter: UInt8
        /// Its position among the rows.
        package let index: Int
        package let row: Row

        /// A sheet of one column has no delimiter, and needs no quotes around commas.
        package var usedDelimiter: UInt8? { self.row.cells.count > 1 ? self.delimiter : nil }
    }

    /// Titles and notes may stand above the header.
    private static let preambleRowsMax = 20

    /// The delimiters that the text may use.
    package private(set) var delimiters = Array(",;\t|".utf8)
    private var bytes: [UInt8]

    package init(_ text: String) {
        self.bytes = Array(text.utf8)
        // Excel's way to name the delimiter.
        let first = self.bytes.prefix { $0 != 0x0A && $0 != 0x0D }
        guard first.starts(with: "sep=".utf8), first.count == 5 else { return }
        self.delimiters = [first[4]]
        self.bytes.removeFirst(5)
    }

    package static func trimmed(_ text: String) -> String {
        func isBlank(_ character: Character) -> Bool { character.isWhitespace || character == "\u{FEFF}" }
        guard let last = text.lastIndex(where: { !isBlank($0) }) else { return "" }
        return String(text[...last].drop(while: isBlank))
    }

    /// Each line that is not empty as a row of one cell, without any quoting. Line ends are line feeds.
    package static func rows(ofList text: String) -> [Row] {
        zip(1..., text.split(separator: "\n", omittingEmptySubsequences: false).map { Self.trimmed(String($0)) })
            .filter { !$1.isEmpty }.map { Row(line: $0, cells: [$1], written: ArraySlice($1.utf8)) }
    }

    package func headerCandidates(delimiter: UInt8) -> [HeaderCandidate] {
        self.rows(delimiter: delimiter, countMax: Self.preambleRowsMax).rows.enumerated().map { index, row in
            HeaderCandidate(delimiter: delimiter, index: index, row: row)
        }
    }

    /// Without the empty ones. A quote opens a cell only at its start, so that `5" disk` is plain text.
    ///
    /// - Parameter cellsOf: how many rows keep their cells.
    /// - Returns: also the line of the first quote that may not be meant to open a cell, and would then merge others.
    package func rows(delimiter: UInt8?, countMax: Int = .max, bytesMax: Int = .max, cellsOf: Int = .max) -> (
        rows: [Row], openQuote: Int?
    ) {
        let bytes = self.bytes.prefix(bytesMax)
        let quote = UInt8(ascii: "\"")
        var rows = [Row]()
        var row = Row(line: 1)
        var (line, index) = (1, 0)
        var openQuote: Int?
        func endsLine(at index: Int) -> Bool {
            bytes[index] == 0x0A || bytes[index] == 0x0D && bytes[(index + 1)...].first != 0x0A
        }
        while index <= bytes.count, rows.count < countMax {
            // Files that were concatenated keep their byte order marks.
            if row.cells.isEmpty, bytes[index...].starts(with: "\u{FEFF}".utf8) { index += 3 }
            let (start, firstLine) = (index, line)
            var quoted: [UInt8]?
            while index < bytes.count, bytes[index] == 0x20 { index += 1 }
            if index < bytes.count, bytes[index] == quote {
                var inner = [UInt8]()
                index += 1
                while index < bytes.count, bytes[index] != quote || bytes[(index + 1)...].first == quote {
                    if endsLine(at: index) { line += 1 }
                    inner.append(bytes[index])
                    index += bytes[index] == quote ? 2 : 1
                }
                if index == bytes.count { openQuote = openQuote ?? firstLine } else { index += 1 }
                quoted = inner
            }
            let closed = index
            while index < bytes.count, bytes[index] != delimiter, !endsLine(at: index) { index += 1 }
            // Text after the closing quote shows that a person has typed the quotes as part of the cell.
            let isTyped = quoted == nil || bytes[closed..<index].contains { $0 > 0x20 }
            if let quoted {
                let isLong = line > firstLine
                let spansCells = delimiter.map(quoted.contains) ?? false
                // Programs that separate with tabs or bars often quote nothing.
                let isUnquoted = delimiter == 0x09 || delimiter == UInt8(ascii: "|") && isLong
                if isTyped ? isLong || spansCells || quoted.last == UInt8(ascii: "\\") : isUnquoted && spansCells {
                    openQuote = openQuote ?? firstLine
                }
            }
            let text = String(decoding: isTyped ? bytes[start..<index] : (quoted ?? [])[...], as: UTF8.self)
            row.cells.append(isTyped ? Self.trimmed(text) : text)
            index += 1
            guard index > bytes.count || bytes[index - 1] != delimiter else { continue }
            line += 1
            row.written = bytes[row.written.startIndex..<index - 1]
            let isFilled = row.cells.contains { !$0.allSatisfy(\.isWhitespace) }
            if rows.count >= cellsOf { row.cells = [] }
            if isFilled { rows.append(row) }
            row = Row(line: line, written: bytes.dropFirst(index))
        }
        return (rows, openQuote)
    }
}
