/// What one or several partitions have found in an index.
package struct IndexPage<Match: Codable & Sendable>: Codable, Sendable {
    /// In order.
    package var matches: [Match] = []
    /// There are no other matches up to this position. Nil if there are none at all.
    package var horizon: String?

    /// - Parameter limit: an answer must fit into one message between nodes.
    static func merging(_ pages: [Self], by position: (Match) -> String, limit: Int) -> Self {
        let horizon = pages.compactMap(\.horizon).min()
        let matches = pages.flatMap(\.matches).filter { position($0) <= horizon ?? position($0) }
            .sorted { position($0) < position($1) }
        let kept = matches.prefix(limit)
        return Self(matches: Array(kept), horizon: kept.count < matches.count ? kept.last.map(position) : horizon)
    }
}
