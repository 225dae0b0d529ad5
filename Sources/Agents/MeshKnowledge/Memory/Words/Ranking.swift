/// Chooses the results of a search in the mesh. `scripts/bench retrieval` measures the effect of its constants.
package struct Ranking: Sendable {
    package enum Mode: String, CaseIterable { case hybrid, vectors, words }

    package var mode = Mode.vectors
    package var limit: Int
    /// The least cosine of a result.
    package var threshold = -Double.infinity

    package init(mode: Mode = .vectors, limit: Int, threshold: Double = -.infinity) {
        self.mode = mode
        self.limit = limit
        self.threshold = threshold
    }

    /// The positions of the best passages, the best first. A cosine of NaN excludes a passage.
    func best(cosines: [Float], words: WordMatches?) -> [Int] {
        guard let words else { return self.highest(self.limit, cosines) { cosines[$0] } }
        let coverage = words.coverage
        let identifiers = words.identifiers
        func match(_ index: Int) -> Float { coverage[index] + identifiers[index] }
        let byWords = self.highest(self.limit + 1, cosines, by: match)
        guard self.mode == .hybrid else { return byWords.prefix(self.limit).filter { match($0) > 0 } }
        // Some models give even unrelated texts a high cosine, so words count in proportion to the range that remains.
        let range = max(0.05, 1 - cosines.reduce(0) { $1.isNaN ? $0 : $0 + $1 } / Float(max(1, cosines.count)))
        // The square keeps a word that a paraphrase shares by chance from displacing a passage with the right meaning.
        var best = self.highest(self.limit, cosines) { index in
            let bonus: Float = 0.3 * coverage[index] * coverage[index] + identifiers[index]
            return cosines[index] + range * bonus
        }
        // A passage whose words stand out may have a name or a language that the model does not know.
        if self.limit > 2, byWords.count > self.limit, match(byWords[0]) > 2 * match(byWords[self.limit]),
            !best.contains(byWords[0])
        {
            best[best.count - 1] = byWords[0]
        }
        return best
    }

    private func highest(_ count: Int, _ cosines: [Float], by value: (Int) -> Float) -> [Int] {
        var best = [Int]()
        var floor = -Float.infinity
        for index in cosines.indices where value(index) > floor && Double(cosines[index]) >= self.threshold {
            best.insert(index, at: best.firstIndex { value($0) < value(index) } ?? best.count)
            if best.count > count { floor = value(best.removeLast()) }
        }
        return best
    }
}
