/// Reads CSV as spreadsheets save it. Line ends are line feeds.
package struct CSVReader {
    package struct Row {
        package var line: Int
        /// Without the white space around them.
        package var cells: [String] = []
        package var written: ArraySlice<UInt8> = []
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
    package private(set) var firstLine = 1
    private var bytes: [UInt8]

    package init(_ text: String) {
        self.bytes = Array(text.utf8)
        // Excel's way to name the delimiter.
        guard self.bytes.starts(with: "sep=".utf8), self.bytes.count > 5, self.bytes[5] == 0x0A else { return }
        self.delimiters = [self.bytes[4]]
        self.firstLine = 2
        self.bytes.removeFirst(6)
    }

    package static func trimmed(_ text: String) -> String {
        func isBlank(_ character: Character) -> Bool { character.isWhitespace || character == "\u{FEFF}" }
        guard let last = text.lastIndex(where: { !isBlank($0) }) else { return "" }
        return String(text[...last].drop(while: isBlank))
    }

    package func headerCandidates(delimiter: UInt8) -> [HeaderCandidate] {
        self.rows(delimiter: delimiter, countMax: Self.preambleRowsMax).rows.enumerated().map { index, row in
            HeaderCandidate(delimiter: delimiter, index: index, row: row)
        }
    }

    /// Without the empty ones. A quote opens a cell only at its start, so that `5" disk` is plain text.
    ///
    /// - Parameter cellsOf: how many rows keep their cells.
    /// - Returns: also the line of a quote that is never closed.
    package func rows(delimiter: UInt8?, countMax: Int = .max, bytesMax: Int = .max, cellsOf: Int = .max) -> (
        rows: [Row], openQuote: Int?
    ) {
        let bytes = self.bytes.prefix(bytesMax)
        let quote = UInt8(ascii: "\"")
        var rows = [Row]()
        var row = Row(line: self.firstLine)
        var cell = [UInt8]()
        var line = self.firstLine
        var index = 0
        var (opened, closed): (Int?, Int?)
        while index <= bytes.count, rows.count < countMax {
            let byte = index < bytes.count ? bytes[index] : 0x0A
            index += 1
            if byte == 0x0A { line += 1 }
            if opened != nil, index <= bytes.count {
                if byte != quote {
                    cell.append(byte)
                } else if index < bytes.count, bytes[index] == quote {
                    cell.append(quote)
                    index += 1
                } else {
                    opened = nil
                    closed = cell.count
                }
            } else if byte == delimiter || byte == 0x0A {
                row.cells.append(Self.trimmed(String(decoding: cell, as: UTF8.self)))
                cell = []
                closed = nil
                guard byte == 0x0A else { continue }
                row.written = bytes[row.written.startIndex..<index - 1]
                let isFilled = row.cells.contains { !$0.isEmpty }
                if rows.count >= cellsOf { row.cells = [] }
                if isFilled { rows.append(row) }
                row = Row(line: line, written: bytes.dropFirst(index))
            } else if byte == quote, closed == nil, cell.reversed().allSatisfy({ $0 == 0x20 }) {
                opened = line
            } else {
                // Text after the closing quote shows that a person has typed the quotes as part of the cell.
                if let end = closed, end >= 0, byte != 0x20 {
                    cell = [quote] + cell[..<end] + [quote] + cell[end...]
                    closed = -1
                }
                cell.append(byte)
            }
        }
        return (rows, opened)
    }
}
