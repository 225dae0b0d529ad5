/// Whole lines of a text, in UTF-8 with line feeds.
package struct TextBlock: Sendable {
    package let bytes: [UInt8]
    /// The numbers of its lines, counted from 1.
    package let numbers: Range<Int>
    /// Some of its lines were not UTF-8, and have U+FFFD in place of what was not valid.
    package let isRepaired: Bool
    /// The text just before and after it, as far as its reader was asked for that.
    package internal(set) var margins: (before: [UInt8], after: [UInt8]) = ([], [])

    init(body: [UInt8], in format: TextFormat, firstNumber: Int) {
        let text = format.text(of: body, keepingLineEnds: false)
        self.isRepaired = String(validating: text, as: UTF8.self) == nil
        let bytes = self.isRepaired ? Array(String(decoding: text, as: UTF8.self).utf8) : text
        let count = bytes.count { $0 == 0x0A } + (bytes.isEmpty || bytes.last == 0x0A ? 0 : 1)
        self.bytes = bytes
        self.numbers = firstNumber..<firstNumber + count
    }

    package init(_ text: String) { self.init(body: Array(text.utf8), in: .plain, firstNumber: 1) }

    /// Those of its lines that have these numbers, without their ends.
    package func lines(_ wanted: Range<Int>) -> [ArraySlice<UInt8>] {
        guard wanted.overlaps(self.numbers) else { return [] }
        var lines: [ArraySlice<UInt8>] = []
        var start = 0
        for number in self.numbers.lowerBound..<min(wanted.upperBound, self.numbers.upperBound) {
            let end = self.bytes[start...].firstIndex(of: 0x0A) ?? self.bytes.count
            if number >= wanted.lowerBound { lines.append(self.bytes[start..<end]) }
            start = end + 1
        }
        return lines
    }

    /// The line that contains an offset, without its end.
    package func line(at offset: Int) -> (number: Int, range: Range<Int>) {
        let start = self.bytes[..<offset].lastIndex(of: 0x0A).map { $0 + 1 } ?? 0
        let end = self.bytes[offset...].firstIndex(of: 0x0A) ?? self.bytes.count
        return (self.numbers.lowerBound + self.bytes[..<start].count { $0 == 0x0A }, start..<end)
    }
}
