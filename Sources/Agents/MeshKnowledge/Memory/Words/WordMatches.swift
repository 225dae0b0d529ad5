internal import Glibc

/// How well the words of each passage match a query.
struct WordMatches: Sendable {
    private typealias Wanted = (hash: Int, exactness: Float)

    private static let termsMax = 128
    /// Frequent in questions, but rare enough in tables and small collections to look significant.
    private static let stopWords = Set(
        Terms(
            "a about an and are as at be by can could did do does for from has have how i if in is it me my of on or our s "
                + "should t that the there this to us was we were what when where which who why will with would you your"
        ).all.map(\.hash))

    /// BM25, scaled so that a passage of average length that has each term once gets 1.
    private(set) var coverage: [Float]
    /// Up to 1 for each identifier of the query that the passage has, and less if many passages have it.
    private(set) var identifiers: [Float]

    init(_ query: SearchQuery, in indexes: [WordIndex]) {
        self.init(query.text, in: indexes)
        guard !query.context.isEmpty else { return }
        let context = WordMatches(query.context.joined(separator: "\n"), in: indexes)
        // A question that names an identifier itself is not about those of the conversation.
        let namesOwn = self.identifiers.contains { $0 > 0 }
        for index in self.coverage.indices {
            self.coverage[index] += SearchQuery.contextWeight * context.coverage[index]
            if !namesOwn { self.identifiers[index] = SearchQuery.contextWeight * context.identifiers[index] }
        }
    }

    init(_ query: String, in indexes: [WordIndex]) {
        let terms = Self.terms(of: query)
        var lengths = [Float]()
        var hits = terms.map { _ in [(passage: Int32, count: Float)]() }
        for index in indexes {
            let table = index.table
            let first = lengths.count
            for term in terms.indices {
                table.forEachPassage(with: terms[term].hash) { hits[term].append((Int32(first + $0), $1)) }
            }
            lengths += table.lengths
        }
        func rarity(_ passages: Int) -> Float { logf(Float(lengths.count + 1) / (Float(max(1, passages)) + 0.5)) }
        let average = lengths.reduce(0, +) / Float(lengths.count)
        let total = hits.reduce(0) { $0 + rarity($1.count) }
        self.coverage = [Float](repeating: 0, count: lengths.count)
        self.identifiers = self.coverage
        for (term, found) in zip(terms, hits) {
            let weight = rarity(found.count) / total
            let bonus = term.exactness * powf(rarity(found.count) / rarity(1), 2)
            for (passage, count) in found {
                // The usual constants of BM25: k1 is 1.2, and b is 0.75.
                let saturation: Float = count + 0.3 + 0.9 * lengths[Int(passage)] / average
                self.coverage[Int(passage)] += weight * 2.2 * count / saturation
                self.identifiers[Int(passage)] += bonus
            }
        }
    }

    /// Distinct, with the identifiers first, so that a long query keeps them.
    private static func terms(of query: String) -> [Wanted] {
        let bytes = Array(query.utf8)
        let all = Terms(query).all
        let telling = all.filter { !self.stopWords.contains($0.hash) }
        var seen: Set<Int> = []
        let terms = (telling.isEmpty ? all : telling).filter { seen.insert($0.hash).inserted }.map { term -> Wanted in
            (term.hash, self.exactness(of: String(decoding: bytes[term.start..<term.end], as: UTF8.self)))
        }
        return Array(terms.sorted { $0.exactness > $1.exactness }.prefix(self.termsMax))
    }

    /// How surely a term is an identifier: `A-10293` and `max_turns` are, and `404`, `ENOENT` and `os.path` may be.
    private static func exactness(of term: String) -> Float {
        let characters = term.unicodeScalars.map { Character(Terms.folded($0)) }
        let hasDigit = characters.contains(where: \.isNumber)
        guard characters.count >= 5 else { return hasDigit && characters.count >= 3 ? 0.3 : 0 }
        if hasDigit || characters.contains(where: "_@".contains) { return 1 }
        let isCode = characters.dropFirst().contains { $0.isUppercase || $0 == "." }
        return isCode || characters.count { "-/:".contains($0) } > 1 ? 0.3 : 0
    }
}
