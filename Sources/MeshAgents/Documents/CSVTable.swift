/// The rows of a CSV file as they are written, and which of them is the header. Line ends are line feeds.
struct CSVTable {
    private struct Row {
        var range: Range<Int>
        var fields = 1
        /// The fields that are not empty.
        var filled = 0
    }

    private static let delimiters = Array(",;\t|".utf8)
    private static let sampleBytes = 64 << 10
    /// Titles and notes may stand above the header.
    private static let preambleRowsMax = 20
    /// A longer first row is not repeated.
    private static let headerBytesMax = 8_000

    private(set) var preamble: [String] = []
    private(set) var header = ""
    private(set) var rows: [String] = []

    init(_ text: String) {
        var bytes = Array(text.utf8)
        var delimiters = Self.delimiters
        // Excel's way to name the delimiter.
        if bytes.starts(with: "sep=".utf8), bytes.count > 5, bytes[5] == 0x0A {
            delimiters = [bytes[4]]
            bytes.removeFirst(6)
        }
        let sample = Array(bytes.prefix(Self.sampleBytes))
        let shapes = delimiters.map { (delimiter: $0, shape: Self.shape(of: Self.rows(in: sample, delimiter: $0))) }
        guard let (delimiter, (_, columns)) = shapes.max(by: { $0.shape < $1.shape }) else { return }
        let rows = Self.rows(in: bytes, delimiter: delimiter)
        let texts = rows.map { String(decoding: bytes[$0.range], as: UTF8.self) }
        // The header of a column of row names is often empty.
        let first = rows.prefix(Self.preambleRowsMax).firstIndex {
            2 * $0.filled > columns || $0.filled == columns - 1 && bytes[$0.range.lowerBound] == delimiter
        }
        let index = first ?? 0
        guard index < rows.count, rows[index].range.count <= Self.headerBytesMax else {
            self.preamble = texts
            return
        }
        (self.preamble, self.header, self.rows) = (Array(texts[..<index]), texts[index], Array(texts[(index + 1)...]))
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

    /// The most frequent number of fields above one, and how many rows have it.
    private static func shape(of rows: [Row]) -> (rows: Int, columns: Int) {
        let counts = Dictionary(rows.filter { $0.fields > 1 }.map { ($0.fields, 1) }, uniquingKeysWith: +)
        return counts.map { (rows: $0.value, columns: $0.key) }.max { $0 < $1 } ?? (0, 1)
    }

    /// Without the empty ones. A quote opens a field only at its start, so that `5" disk` is plain text.
    private static func rows(in bytes: [UInt8], delimiter: UInt8) -> [Row] {
        var (rows, row, index) = ([Row](), Row(range: 0..<0), 0)
        var (isQuoted, wasQuoted, isFilled) = (false, false, false)
        while index <= bytes.count {
            let byte = index < bytes.count ? bytes[index] : 0x0A
            if byte == 0x22, wasQuoted || !isFilled {
                (isQuoted, wasQuoted) = (!isQuoted, true)
            } else if isQuoted && index < bytes.count || byte != delimiter && byte != 0x0A {
                isFilled = isFilled || byte != 0x20
            } else {
                if isFilled { row.filled += 1 }
                (wasQuoted, isFilled) = (false, false)
                if byte == delimiter {
                    row.fields += 1
                } else {
                    row.range = row.range.lowerBound..<index
                    if row.filled > 0 { rows.append(row) }
                    row = Row(range: index + 1..<index + 1)
                }
            }
            index += 1
        }
        return rows
    }
}
