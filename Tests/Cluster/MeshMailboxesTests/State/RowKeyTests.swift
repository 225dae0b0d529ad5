import MeshCore
import MeshMailboxes
import MeshRaft
import Testing

@Suite("Keys of rows")
struct RowKeyTests {
    private static func key(_ texts: String...) -> RowKey { RowKey(texts.map { .text(Array($0.utf8)) }) }

    private static let integers = [RowKey.integers.lowerBound, -256, -1, 0, 1, 255, 256, RowKey.integers.upperBound]
    /// U+FFFF comes before U+10000, which UTF-16 would put first.
    private static let texts = [
        "", "\0", "\0\0", "\u{1}", "a", "a\0", "ab", "e\u{301}", "\u{E9}", "\u{FFFF}", "\u{10000}", "\u{10FFFF}",
    ]
    private static let ascending: [[RowKey]] = [
        integers.map { RowKey([.integer($0)]) },
        texts.map { key($0) },
        texts.flatMap { first in texts.map { key(first, $0) } },
        texts.flatMap { text in integers.map { RowKey([.text(Array(text.utf8)), .integer($0)]) } },
    ]

    @Test("sort as their parts do, and decode to themselves", arguments: 0..<4)
    func order(kind: Int) throws {
        let keys = Self.ascending[kind]
        for (lower, higher) in zip(keys, keys.dropFirst()) {
            #expect(lower.encoded().lexicographicallyPrecedes(higher.encoded()), "\(lower) and \(higher)")
        }
        #expect(try keys.map { try RowKey(decoding: $0.encoded()) } == keys)
        #expect(keys.allSatisfy { RowKey.all(isReversed: false).contains($0.encoded()) })
    }

    @Test("are selected by whole leading parts, or by the beginning of a text")
    func ranges() {
        let keys = [Self.key("", "a"), Self.key("a", "\u{10FFFF}"), Self.key("a\u{10FFFF}", ""), Self.key("b", "")]
        func selected(by range: KeyRange) -> [Int] { keys.indices.filter { range.contains(keys[$0].encoded()) } }
        #expect(selected(by: Self.key("a").extensions()) == [1])
        #expect(selected(by: Self.key("a").extensions(isPartial: true)) == [1, 2])
        #expect(selected(by: Self.key("").extensions(isPartial: true)) == [0, 1, 2, 3])
    }
}
