/// Finds the lines that two texts have in common, with the algorithm of Myers (1986).
enum CommonLines {
    typealias Pair = (old: Int, new: Int)

    /// The search needs memory for the square of this number.
    private static let editsMax = 2_000
    private static let comparisonsMax = 100_000_000

    /// The indexes of equal lines, in order. Where the texts differ too much, it finds only some of them.
    static func pairs(of old: ArraySlice<ArraySlice<UInt8>>, and new: ArraySlice<ArraySlice<UInt8>>) -> [Pair] {
        // A line that only one side has is a change for certain, and needs no search.
        let numbers = Dictionary(zip(old, old.indices)) { first, _ in first }
        let right = new.indices.compactMap { index in numbers[new[index]].map { (index: index, number: $0) } }
        let shared = Set(right.map(\.number))
        let left = old.indices.map { (index: $0, number: numbers[old[$0]] ?? $0) }.filter { shared.contains($0.number) }
        return Self.search(left.map(\.number), right.map(\.number)).map { (left[$0.old].index, right[$0.new].index) }
    }

    private static func search(_ old: [Int], _ new: [Int]) -> [Pair] {
        // `rows[edits][removals]` is how far in `old` one gets with so many edits, of which so many remove a line.
        var rows: [[Int]] = []
        var comparisons = 0
        for edits in 0...Self.editsMax where comparisons < Self.comparisonsMax {
            var row: [Int] = []
            for removals in 0...edits {
                let shift = edits - 2 * removals
                var index = rows.last.map { Self.step(to: removals, after: $0).start } ?? 0
                while index < old.count, index + shift < new.count, old[index] == new[index + shift] {
                    index += 1
                    comparisons += 1
                }
                row.append(index)
                if index >= old.count, index + shift >= new.count { return Self.path(rows + [row], removals: removals) }
            }
            rows.append(row)
        }
        return zip(old, new).prefix(while: ==).indices.map { ($0, $0) }
    }

    /// The better of the two edits that lead to `removals`: the count before it, and the index in the old text after it.
    private static func step(to removals: Int, after row: [Int]) -> (removals: Int, start: Int) {
        let removes = removals == row.count || removals > 0 && row[removals - 1] >= row[removals]
        return removes ? (removals - 1, row[removals - 1] + 1) : (removals, row[removals])
    }

    private static func path(_ rows: [[Int]], removals: Int) -> [Pair] {
        var pairs: [Pair] = []
        var removals = removals
        for edits in rows.indices.reversed() {
            let step = edits == 0 ? (removals: 0, start: 0) : Self.step(to: removals, after: rows[edits - 1])
            let shift = edits - 2 * removals
            for index in (step.start..<rows[edits][removals]).reversed() { pairs.append((index, index + shift)) }
            removals = step.removals
        }
        return pairs.reversed()
    }
}
