/// Answers where the next mark in a Markdown text is, without reading any part of it many times.
struct MarkupIndex {
    private let bytes: [UInt8]
    /// All places of each text that has been searched for, in order.
    private var places: [String: [Int]] = [:]
    /// The place of the `]` that matches each `[` within its paragraph.
    private(set) var closing: [Int: Int] = [:]
    /// Whether a line could separate the head of a table from its body.
    let hasTable: Bool

    init(_ bytes: [UInt8]) {
        self.bytes = bytes
        self.hasTable = bytes.split(separator: 0x0A).contains { line in
            line.contains(UInt8(ascii: "-")) && line.contains { "|:".utf8.contains($0) }
                && line.allSatisfy(" \t>|:-".utf8.contains)
        }
        var open: [Int] = []
        var isEscaped = false
        for (place, byte) in bytes.enumerated() {
            defer { isEscaped = byte == UInt8(ascii: "\\") && !isEscaped }
            if byte == 0x0A, place > 0, bytes[place - 1] == 0x0A { open = [] }
            if byte == UInt8(ascii: "["), !isEscaped { open.append(place) }
            if byte == UInt8(ascii: "]"), !isEscaped, let start = open.popLast() { self.closing[start] = place }
        }
    }

    /// The first place of a text, which is given in lower case.
    mutating func find(_ text: String, from start: Int) -> Int? {
        let places = self.places[text] ?? self.allPlaces(of: Array(text.utf8))
        self.places[text] = places
        var (low, high) = (0, places.count)
        while low < high {
            let middle = (low + high) / 2
            if places[middle] < start { low = middle + 1 } else { high = middle }
        }
        return low < places.count ? places[low] : nil
    }

    /// No mark begins with a letter.
    private func allPlaces(of wanted: [UInt8]) -> [Int] {
        self.bytes.indices.filter { index in
            self.bytes[index] == wanted[0]
                && self.bytes[index...].starts(with: wanted) { ((0x41...0x5A).contains($0) ? $0 | 0x20 : $0) == $1 }
        }
    }
}
