/// How much the reader of a list of effects needs one of its lines, if not all of them fit.
package enum EffectRank {
    case push, unknown, other

    /// Of a write's text, or of a call's line. Stored lists have only these texts.
    init(of line: String) {
        let isUnknown =
            [": outcome unknown", CallEntry.unknownOutcome].contains { line.contains($0) }
            || line.hasSuffix("-> unknown")
        let isPush = line.hasPrefix("push of ") || [NetworkWrite].note(in: line)?.contains(" push of ") == true
        self = isPush ? .push : isUnknown ? .unknown : .other
    }

    /// The places of the lines, the most important first. Pushes and unknown outcomes take turns, so that neither kind
    /// crowds out the other. Within a kind, later lines come first, but a push with an unknown outcome precedes all.
    static func order(of lines: [String]) -> [Int] {
        var counts = [EffectRank: Int]()
        return lines.indices.reversed().map { place -> (key: [Int], place: Int) in
            let rank = EffectRank(of: lines[place])
            counts[rank, default: 0] += 1
            let level = rank == .other ? 2 : rank == .push && lines[place].contains(": outcome unknown") ? 0 : 1
            return ([level, counts[rank, default: 0], -place], place)
        }.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.place)
    }

    /// The most important lines, in their own order.
    package static func select(_ count: Int, of lines: [String]) -> [String] {
        lines.count <= count ? lines : Self.order(of: lines).prefix(count).sorted().map { lines[$0] }
    }

    /// The places of the most important lines that fit together.
    static func places(in lines: [String], bytesMax: Int) -> [Int] {
        var bytes = 0
        return Self.order(of: lines).prefix { place in
            bytes += lines[place].utf8.count + "; ".utf8.count
            return bytes <= bytesMax
        }
    }
}
