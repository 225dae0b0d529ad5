package import MeshAPI

/// How a text file is saved, as far as its start shows.
///
/// The *body* of a file is what follows its byte order mark, converted to UTF-8. A file that should be UTF-8 is not
/// converted, so its body keeps the bytes that are not valid. Its text has U+FFFD for them.
package struct TextFormat: Sendable {
    /// How much of a file decides its format.
    package static let sampleBytes = 64 << 10
    /// Takes any bytes for text.
    package static let plain = TextFormat(encoding: .utf8)

    private static let binarySampleBytes = 8 << 10
    /// A text may have a few broken characters, but data that only begins like UTF-16 has many.
    private static let brokenCharactersMax = 2

    let encoding: TextEncoding
    /// The byte order mark, as it is saved.
    private(set) var mark: [UInt8] = []
    /// A carriage return alone ends a line, as on the classic Mac OS.
    private(set) var endsLinesWithReturns = false

    private init(encoding: TextEncoding) { self.encoding = encoding }

    /// Nil for binary data.
    package init?(ofFileStartingWith bytes: [UInt8], named: TextEncoding? = nil) {
        let mark = TextEncoding.mark(of: bytes)
        self.init(encoding: mark?.encoding ?? named ?? .utf8)
        self.mark = mark?.bytes ?? []
        var sample = Array(bytes.prefix(Self.sampleBytes).dropFirst(self.mark.count))
        let body = self.takeBody(from: &sample)
        let start = body.prefix(Self.binarySampleBytes)
        guard !start.contains(0) else { return nil }
        if self.encoding != .utf8, mark != nil {
            let broken = String(decoding: start, as: UTF8.self).unicodeScalars.count { $0 == "\u{FFFD}" }
            guard broken <= Self.brokenCharactersMax else { return nil }
        }
        self.endsLinesWithReturns = body.dropLast().contains(0x0D) && !body.contains(0x0A)
    }

    /// Removes the complete characters from `bytes`, and returns them as a part of the body.
    func takeBody(from bytes: inout [UInt8]) -> [UInt8] {
        // Without a converter, the bytes are shown like those of a file that is not valid.
        (try? self.encoding.takeUTF8(from: &bytes, isLossy: true)) ?? exchange(&bytes, with: [])
    }

    /// `body` must begin at the start of a line.
    func lines(of body: [UInt8]) -> SavedLines {
        SavedLines(body: body, endsLinesWithReturns: self.endsLinesWithReturns)
    }

    /// The body with line feeds, unless it keeps its line ends.
    func text(of body: [UInt8], keepingLineEnds: Bool) -> [UInt8] {
        guard !keepingLineEnds, body.contains(0x0D) else { return body }
        var text: [UInt8] = []
        for line in self.lines(of: body) {
            text += line.bytes
            if !line.end.isEmpty { text.append(0x0A) }
        }
        return text
    }
}
