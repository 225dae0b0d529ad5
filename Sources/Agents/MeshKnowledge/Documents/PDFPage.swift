/// Puts the cells of a page's tables into rows, and leaves its columns of prose in the reading order of `pdftotext`.
///
/// `pdftotext` alone reads a table column by column, and with `-layout` it mixes the lines of adjacent columns of prose.
struct PDFPage {
    /// A line of prose, a cell, or a whole row. Distances are measured in `size`, the height of its first line.
    private struct Piece {
        var left, top, right, bottom, size: Double
        var order = 0
        var block = 0
        var text = ""
        var isLong = false
        var followsLong = false

        mutating func append(_ other: Piece, after separator: String) {
            self.text += separator + other.text
            (self.left, self.right) = (min(self.left, other.left), max(self.right, other.right))
            (self.bottom, self.isLong) = (max(self.bottom, other.bottom), self.isLong || other.isLong)
        }

        func isAbove(_ other: Piece, within lines: Double) -> Bool {
            other.top - self.bottom < lines * self.size && self.left < other.right && other.left < self.right
        }
    }

    private static let piecesMax = 10_000
    /// How many earlier rows are searched for the one above a piece.
    private static let rowsNear = 6
    private static let entities: KeyValuePairs = [
        "&lt;": "<", "&gt;": ">", "&quot;": "\"", "&apos;": "'", "&amp;": "&",
    ]

    private var pieces: [Piece] = []

    private static func unescaped(_ word: [UInt8]) -> String {
        let entities = word.contains(UInt8(ascii: "&")) ? Self.entities : [:]
        let bytes = entities.reduce(word) { $0.replacing($1.key.utf8, with: $1.value.utf8) }
        return String(decoding: bytes.filter { $0 >= 0x20 }, as: UTF8.self)
    }

    /// Reads the output of `pdftotext -bbox-layout`, which has one element on each line.
    static func pages(in boxes: [UInt8]) -> [PDFPage] {
        var pages = [PDFPage]()
        var block = 0
        var words = [Piece]()
        for line in boxes.split(separator: 0x0A).lazy.map({ $0.drop { $0 == 0x20 } }) {
            if line.starts(with: "<word ".utf8) {
                let fields = line.split(separator: 0x22, maxSplits: 8)
                guard fields.count == 9 else { continue }
                let box = [1, 3, 5, 7].map { Double(String(decoding: fields[$0], as: UTF8.self)) ?? 0 }
                words.append(Piece(left: box[0], top: box[1], right: box[2], bottom: box[3], size: box[3] - box[1]))
                words[words.count - 1].text = Self.unescaped(Array(fields[8].dropFirst().dropLast("</word>".count)))
            } else if line.starts(with: "</line".utf8), var piece = words.first, !pages.isEmpty {
                for word in words.dropFirst() {
                    piece.append(word, after: abs(word.left - piece.right) > piece.size / 20 ? " " : "")
                }
                let previous = pages[pages.count - 1].pieces.last
                piece.isLong = piece.right - piece.left > (words.count > 3 ? 10 : 16) * piece.size
                piece.followsLong = previous.map { $0.isLong && $0.isAbove(piece, within: 0.7) } ?? false
                piece.order = (previous?.order ?? 0) + 1
                piece.block = block
                words = []
                pages[pages.count - 1].pieces.append(piece)
            } else if line.starts(with: "<page ".utf8) {
                pages.append(PDFPage())
            } else if line.starts(with: "<block ".utf8) {
                block += 1
            }
        }
        return pages
    }

    /// False if the text runs from right to left or is turned, since its boxes are then not in reading order.
    var isSupported: Bool {
        let isReversed = { (scalar: Unicode.Scalar) in 0x590...0x8FF ~= scalar.value || 0xFB1D...0xFEFC ~= scalar.value
        }
        return self.pieces.count <= Self.piecesMax
            && 2 * self.pieces.count { $0.text.count > 3 && $0.bottom - $0.top > $0.right - $0.left }
                <= self.pieces.count
            && !self.pieces.contains { $0.text.unicodeScalars.contains(where: isReversed) }
    }

    /// Nil if nothing had to be joined.
    var text: String? {
        var lines = [Piece]()
        var tables = [Piece]()
        var columns = [Piece]()
        let rows = self.rows()
        guard rows.count < self.pieces.count else { return nil }
        for row in rows {
            var line = row.dropFirst().reduce(into: row[0]) { $0.append($1, after: " | ") }
            // A table stays together at the place of its first cell, with the single cells between its rows.
            if let table = tables.suffix(Self.rowsNear).last(where: { $0.isAbove(line, within: 2) }),
                row.count > 1 || line.left > table.left + table.size || !line.isLong
            {
                line.order = table.order
                line.block = table.block
                // An empty cell keeps its place, or a credit would read as a debit.
                let places = row.compactMap { cell in columns.firstIndex { $0.isAbove(cell, within: .infinity) } }
                if row.count > 1, columns.count < 100, Set(places).count == row.count {
                    line.text = columns.indices.map { places.firstIndex(of: $0).map { row[$0].text } ?? "" }.joined(
                        separator: " | ")
                }
                if row.count >= columns.count { columns = row }
            } else if row.count > 1 {
                columns = row
            }
            if row.count > 1 { tables.append(line) }
            lines.append(line)
        }
        var text = ""
        var block = Int?.none
        for line in lines.sorted(by: { $0.order < $1.order }) {
            if line.followsLong, line.text.first?.isLowercase == true, text.last == "-" {
                text.removeLast()
            } else if block != nil {
                text += line.block == block || line.followsLong ? "\n" : "\n\n"
            }
            text += line.text
            block = line.block
        }
        return text + "\n\n"
    }

    /// The pieces at each height, from the left. The number of a clause is joined to its text.
    private func bands() -> [[Piece]] {
        var bands: [[Piece]] = []
        for piece in self.pieces.sorted(by: { $0.bottom < $1.bottom }) {
            let isLevel = bands.last.map { piece.bottom - $0[0].bottom < 0.4 * min(piece.size, $0[0].size) } ?? false
            if isLevel { bands[bands.count - 1].append(piece) } else { bands.append([piece]) }
        }
        return bands.map { band in
            band.sorted { $0.left < $1.left }.reduce(into: []) { band, piece in
                guard let last = band.last, piece.left - last.right < 3 * piece.size else { return band.append(piece) }
                let isNumber =
                    piece.isLong && last.text.count < 7 && last.text.count(where: \.isLetter) < 2
                    && band.dropLast().last?.isLong != false
                // The wide spaces of justified prose also split a line.
                guard isNumber || last.block == piece.block && last.followsLong else { return band.append(piece) }
                band[band.count - 1].append(piece, after: " ")
                band[band.count - 1].isLong = true
                (band[band.count - 1].order, band[band.count - 1].block) = (piece.order, piece.block)
            }
        }
    }

    /// From the top. A row of one piece is not part of a table.
    private func rows() -> [[Piece]] {
        let bands = self.bands()
        // Columns of prose begin where long lines stand side by side, with no short cell at their height.
        let long = bands.filter { $0.allSatisfy(\.isLong) }.joined()
        let edges = zip(long, long.dropFirst()).filter { $1.top < $0.bottom && !$0.isAbove($1, within: 1) }
            .prefix(200).flatMap { [$0.left, $1.left] }
        func isInColumn(_ piece: Piece) -> Bool { edges.count { abs($0 - piece.left) < 2.5 * piece.size } > 1 }
        var rows: [[Piece]] = []
        for band in bands {
            let cells = band.filter { !$0.isLong && !($0.followsLong && isInColumn($0)) }
            let hasNumber = cells.contains { $0.text.contains(where: \.isNumber) }
            let hasTable = !cells.allSatisfy(isInColumn)
            func isProse(_ piece: Piece) -> Bool {
                guard hasTable else { return true }
                if cells[0].left < piece.left, piece.left < cells[cells.count - 1].left { return false }
                if isInColumn(piece) { return piece.isLong || piece.followsLong }
                return piece.isLong && piece.followsLong && !hasNumber && piece.text.first?.isLowercase == true
            }
            for group in band.split(whereSeparator: isProse).map(Array.init) + band.filter(isProse).map({ [$0] }) {
                if group.count > 1 || !Self.continueCell(with: group[0], in: &rows) { rows.append(group) }
            }
        }
        return rows
    }

    /// Returns false unless the piece is a further line of exactly one cell.
    private static func continueCell(with piece: Piece, in rows: inout [[Piece]]) -> Bool {
        for row in rows.indices.suffix(self.rowsNear).reversed() where rows[row].count > 1 {
            let above = rows[row].indices.filter { rows[row][$0].isAbove(piece, within: .infinity) }
            guard above.count == 1, rows[row][above[0]].isAbove(piece, within: 0.45) else { continue }
            rows[row][above[0]].append(piece, after: " ")
            return true
        }
        return false
    }
}
