package import MeshDocuments

/// Cuts a text into passages of at most `size` Unicode scalars, in linear time.
package struct Chunker: Sendable {
    private static let sentenceEnds = [". ", "! ", "? ", "\n"]

    package var size = 512
    /// How much of a passage's end the next one repeats, at most.
    var overlap = 0
    /// A passage ends after the first of these that occurs in its second half. With none, it ends at `size`.
    var separators = [["\n\n"], ["\n"], [". "], [" "]]

    package init(size: Int) { self.size = size }

    package init(_ fields: FieldReader?) throws {
        self.size = try fields?.integer("chunk_size", in: 16...8_000) ?? 512
        self.overlap = try fields?.integer("overlap", in: 0...self.size / 2) ?? min(50, self.size / 4)
        let listed: [String]? = try fields?.optional("separators")
        if let fields, let listed, listed.count > 16 || listed.contains(where: { $0.utf8.count > 32 }) {
            throw fields.error("separators", "must list at most 16 texts of at most 32 bytes")
        }
        switch try fields?.choice("strategy", among: ["recursive", "fixed", "sentence"], unsupported: ["semantic"]) {
        case "fixed": self.separators = []
        case "sentence": self.separators = [Self.sentenceEnds, [" "]]
        default: self.separators = listed?.filter { !$0.isEmpty }.map { [$0] } ?? self.separators
        }
    }

    package func chunks(of text: String) -> [String] {
        let scalars = Array(text.unicodeScalars)
        let levels = self.separators.map { $0.map { Array($0.unicodeScalars) } }
        var chunks = [String]()
        var start = 0
        while start < scalars.count {
            let limit = start + self.size
            // Ending after the overlap guarantees progress.
            let ends = start + min(self.size, max(self.size / 2, 2 * self.overlap))...limit
            let end =
                limit >= scalars.count
                ? scalars.count
                : levels.lazy.compactMap { level in
                    level.compactMap { Self.lastEnd(of: $0, in: scalars, among: ends) }.max()
                }.first ?? limit
            var chunk = scalars[start..<end].drop(while: \.properties.isWhitespace)
            while chunk.last?.properties.isWhitespace == true { chunk.removeLast() }
            if !chunk.isEmpty { chunks.append(String(String.UnicodeScalarView(chunk))) }
            guard end < scalars.count else { break }
            // The overlap begins at a word.
            let repeated = end - self.overlap..<end
            start =
                levels.isEmpty ? repeated.lowerBound : repeated.first { scalars[$0 - 1].properties.isWhitespace } ?? end
        }
        return chunks
    }

    private static func lastEnd(
        of separator: [Unicode.Scalar], in scalars: [Unicode.Scalar], among ends: ClosedRange<Int>
    ) -> Int? {
        let last = separator[separator.count - 1].value
        var end = ends.upperBound
        while end >= ends.lowerBound {
            if scalars[end - 1].value == last, scalars[..<end].suffix(separator.count).elementsEqual(separator) {
                return end
            }
            end -= 1
        }
        return nil
    }
}
