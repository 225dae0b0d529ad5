/// The rows of a CSV file as they are written, and which of them is the header. Line ends are line feeds.
package struct CSVTable {
    private static let sampleBytes = 64 << 10
    /// A longer first row is not repeated.
    private static let headerBytesMax = 8_000

    private(set) var preamble: [String] = []
    package private(set) var header = ""
    package private(set) var rows: [String] = []

    package init(_ text: String) {
        let reader = CSVReader(text)
        let (delimiter, index) = Self.layout(of: reader)
        let rows = reader.rows(delimiter: delimiter, cellsOf: 0).rows
        let texts = rows.map { String(decoding: $0.written, as: UTF8.self) }
        guard index < rows.count, rows[index].written.count <= Self.headerBytesMax else {
            self.preamble = texts
            return
        }
        self.preamble = Array(texts[..<index])
        self.header = texts[index]
        self.rows = Array(texts[(index + 1)...])
    }

    /// The delimiter, and the index of the header among the rows.
    package static func layout(of reader: CSVReader) -> (delimiter: UInt8, header: Int) {
        let shapes = reader.delimiters.map {
            (delimiter: $0, shape: Self.shape(of: reader.rows(delimiter: $0, bytesMax: Self.sampleBytes).rows))
        }
        let (delimiter, (_, columns)) = shapes.max(by: { $0.shape < $1.shape }) ?? (0, (0, 1))
        // The header of a column of row names is often empty.
        let header = reader.headerCandidates(delimiter: delimiter).first { candidate in
            let filled = candidate.row.cells.count { !$0.isEmpty }
            return 2 * filled > columns || filled == columns - 1 && candidate.row.written.first == delimiter
        }
        return (delimiter, header?.index ?? 0)
    }

    /// Each passage is the header and whole rows. Only a row that does not fit alone is cut.
    func passages(_ chunker: Chunker) -> [String] {
        var passages = chunker.chunks(of: self.preamble.joined(separator: "\n"))
        guard !self.rows.isEmpty else { return passages + chunker.chunks(of: self.header) }
        // A header that is wider than a passage must not split every row.
        let width = self.header.unicodeScalars.count + 1
        let room = 2 * width <= chunker.size ? chunker.size - width : chunker.size
        var used = room
        for row in self.rows {
            let length = row.unicodeScalars.count
            if used + 1 + length <= room {
                passages[passages.count - 1] += "\n" + row
                used += 1 + length
            } else {
                let pieces = length <= room ? [row] : Chunker(size: room).chunks(of: row)
                passages += pieces.map { self.header + "\n" + $0 }
                used = min(length, room)
            }
        }
        return passages
    }

    /// The passages of a workbook's text, in which a sheet's name is a paragraph before its rows.
    static func passages(ofSheets text: String, _ chunker: Chunker) -> [String] {
        let blocks = text.split(separator: "\n", omittingEmptySubsequences: false).split(separator: "")
        return blocks.indices.flatMap { index -> [String] in
            let isName = { blocks.indices.dropLast().contains($0) && blocks[$0].count == 1 && blocks[$0 + 1].count > 1 }
            let name = isName(index - 1) ? blocks[index - 1].joined() + "\n" : ""
            let table = Self("sep=|\n" + blocks[index].joined(separator: "\n"))
            return isName(index) ? [] : table.passages(chunker).map { name + $0 }
        }
    }

    /// The most frequent number of fields above one, and how many rows have it.
    private static func shape(of rows: [CSVReader.Row]) -> (rows: Int, columns: Int) {
        let counts = Dictionary(rows.filter { $0.cells.count > 1 }.map { ($0.cells.count, 1) }, uniquingKeysWith: +)
        return counts.map { (rows: $0.value, columns: $0.key) }.max { $0 < $1 } ?? (0, 1)
    }
}
