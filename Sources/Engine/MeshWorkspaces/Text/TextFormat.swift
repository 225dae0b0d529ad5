internal import MeshAPI

/// How a text file is saved, as far as its start shows.
///
/// The *body* of a file is what follows its byte order mark, with UTF-16 and UTF-32 converted to UTF-8. Each line of a
/// body is either UTF-8 or Windows-1252, since one pasted line must not garble a file that is UTF-8 otherwise.
package struct TextFormat: Sendable {
    /// How much of a file decides its format.
    package static let sampleBytes = 64 << 10
    /// Takes any bytes for text.
    package static let plain = TextFormat(encoding: .utf8)

    private static let binarySampleBytes = 8 << 10
    /// A text may have a few broken characters, but data that only begins like UTF-16 has many.
    private static let brokenCharactersMax = 2

    private let encoding: TextEncoding
    /// The byte order mark, as it is saved.
    private(set) var mark: [UInt8] = []
    /// A carriage return alone ends a line, as on the classic Mac OS.
    private(set) var endsLinesWithReturns = false

    private init(encoding: TextEncoding) { self.encoding = encoding }

    /// Nil for binary data.
    package init?(ofFileStartingWith bytes: [UInt8]) {
        self.init(encoding: TextEncoding(detecting: bytes))
        let mark = self.encode(body: TextEncoding.byteOrderMark)
        if bytes.starts(with: mark) { self.mark = mark }
        var sample = Array(bytes.prefix(Self.sampleBytes).dropFirst(self.mark.count))
        let body = self.takeBody(from: &sample, isAtEnd: false)
        let start = body.prefix(Self.binarySampleBytes)
        guard !start.contains(0) else { return nil }
        if self.encoding != .utf8 {
            let broken = String(decoding: start, as: UTF8.self).unicodeScalars.count { $0 == "\u{FFFD}" }
            guard broken <= Self.brokenCharactersMax else { return nil }
        }
        self.endsLinesWithReturns = body.dropLast().contains(0x0D) && !body.contains(0x0A)
    }

    /// Removes the complete characters from `bytes`, and returns them as a part of the body.
    func takeBody(from bytes: inout [UInt8], isAtEnd: Bool) -> [UInt8] {
        guard case .wide(let size, let isBigEndian) = self.encoding else { return exchange(&bytes, with: []) }
        var units: [UInt32] = []
        for start in stride(from: 0, through: bytes.count - size, by: size) {
            var unit: UInt32 = 0
            for index in 0..<size { unit = unit << 8 | UInt32(bytes[start + (isBigEndian ? index : size - 1 - index)]) }
            units.append(unit)
        }
        // The other half of this surrogate pair is still to come.
        if !isAtEnd, let last = units.last, 0xD800..<0xDC00 ~= last { units.removeLast() }
        bytes.removeFirst(units.count * size)
        var body: [UInt8] = []
        if size == 2 {
            let halves = units.lazy.map { UInt16($0) }.makeIterator()
            _ = transcode(halves, from: UTF16.self, to: UTF8.self, stoppingOnError: false) { body.append($0) }
        } else {
            let scalars = units.makeIterator()
            _ = transcode(scalars, from: UTF32.self, to: UTF8.self, stoppingOnError: false) { body.append($0) }
        }
        return body
    }

    /// Without the byte order mark.
    func encode(body: [UInt8]) -> [UInt8] {
        guard case .wide(let size, let isBigEndian) = self.encoding else { return body }
        let text = String(decoding: body, as: UTF8.self)
        let units = size == 2 ? text.utf16.map { UInt32($0) } : text.unicodeScalars.map(\.value)
        var bytes: [UInt8] = []
        for unit in units {
            for index in 0..<size {
                bytes.append(UInt8(truncatingIfNeeded: unit >> (8 * (isBigEndian ? size - 1 - index : index))))
            }
        }
        return bytes
    }

    /// `body` must begin at the start of a line.
    func lines(of body: [UInt8]) -> SavedLines {
        SavedLines(body: body, endsLinesWithReturns: self.endsLinesWithReturns)
    }

    /// The text in UTF-8, and whether any line was not UTF-8.
    func decode(body: [UInt8], keepingLineEnds: Bool) -> (text: [UInt8], isGuessed: Bool) {
        if keepingLineEnds || !body.contains(0x0D), String(validating: body, as: UTF8.self) != nil {
            return (body, false)
        }
        var text: [UInt8] = []
        var isGuessed = false
        for line in self.lines(of: body) {
            text += line.text
            text += line.shownEnd(isKept: keepingLineEnds)
            isGuessed = isGuessed || line.encoding == .windows1252
        }
        return (text, isGuessed)
    }
}
