internal import MeshAPI
internal import MeshRuns
internal import MeshStore

/// What a run's record says of its journal, so that a list or a page need not read all of that.
///
/// A stored format, like `JournalEntry`. A stored run may have none, and is then read from its journal.
struct RunSummary: Codable, Sendable {
    struct End: Codable, Sendable {
        var usage: Usage?
        var isUnpriced: Bool?
        /// Its `Preview`.
        var output: JSONValue?
        var error: AgentError?

        private enum CodingKeys: String, CodingKey { case usage, isUnpriced, output, error }
    }

    /// From this entry on, the run's attempts were on this node.
    struct Move: Codable, Sendable {
        var index: Int
        var node: String

        private enum CodingKeys: String, CodingKey { case index, node }
    }

    private static let movesMax = 32

    /// The size of the run's entries with their blobs, and of its input's files.
    var bytes = 0
    /// The number of the latest attempt that readers see.
    var attempt: Int?
    var children: ChildCounts?
    /// The usage of the runs that it continues.
    @Boxed var earlierUsage: Usage? = nil
    /// What the run and its descendants have begun, if its budget limits that.
    var begun: StepCount?
    /// A first attempt that directly follows the input is not among them.
    var moves: [Move]?
    /// A part of the journal is not enough to show its steps: they have guardrails or network writes, or have moved too often.
    var needsWholeJournal: Bool?
    var hasFindings: Bool?
    @Boxed var end: End? = nil

    private enum CodingKeys: String, CodingKey {
        case bytes, attempt, children, earlierUsage, begun, moves, needsWholeJournal, hasFindings, end
    }

    mutating func note(_ entry: JournalEntry, at index: Int, bytes: Int) {
        self.bytes += bytes + (entry.blob?.size ?? 0)
        switch entry {
        case .attempt(let attempt):
            self.attempt = attempt.number
            guard index > 1, attempt.node != self.moves?.last?.node, self.needsWholeJournal == nil else { return }
            self.moves = (self.moves ?? []) + [Move(index: index, node: attempt.node)]
            if self.moves?.count ?? 0 > Self.movesMax { (self.moves, self.needsWholeJournal) = (nil, true) }
        case .began(let start):
            if start.guardrails != nil { (self.moves, self.needsWholeJournal) = (nil, true) }
            guard start.kind == .agent, start.isWait == true else { return }
            self.children = self.children ?? ChildCounts()
            self.children?.countStart()
        case .ended(let end):
            guard let findings = end.findings else { return }
            self.hasFindings = true
            self.bytes += (findings.attachments?.files ?? []).reduce(0) { $0 + $1.size }
        // A step that begins again on a later page has the writes of its interrupted attempt.
        case .wrote: (self.moves, self.needsWholeJournal) = (nil, true)
        // An earlier page has the copies that it takes out.
        case .parted(let parting): if !parting.copies.isEmpty { (self.moves, self.needsWholeJournal) = (nil, true) }
        case .accepted, .asked, .settled, .earlier, .finished: break
        }
    }

    /// The step of a child has ended. One that has no run, since it was refused, has not been counted yet.
    mutating func countChild(endingWith error: AgentError?, hasRun: Bool) {
        self.children = self.children ?? ChildCounts()
        if !hasRun { self.children?.countStart() }
        self.children?.countEnd(with: error)
    }

    /// Without the usage of the runs that it continues.
    func usage(of costs: OpenRun.Costs) -> Usage { self.earlierUsage.map(costs.usage.subtracting) ?? costs.usage }

    /// - Parameter end: with its output, unless that is a blob.
    mutating func close(with end: RunEnd, costs: OpenRun.Costs) {
        let usage = self.usage(of: costs)
        let output = end.output.flatMap { $0.bytes == RawJSON.null.bytes ? nil : $0.value }
        self.end = End(
            usage: usage == Usage() ? nil : usage, isUnpriced: costs.isUnpriced, output: output.map(Preview.of),
            error: end.error.map(Preview.of))
        self.children?.cancelOpen()
        self.earlierUsage = nil
    }
}

extension Usage {
    fileprivate func subtracting(_ other: Usage) -> Usage {
        func rest(_ all: Int?, _ part: Int?) -> Int? { all.map { $0 &- (part ?? 0) } }
        var usage = Usage(
            tokensIn: self.tokensIn &- other.tokensIn, tokensOut: self.tokensOut &- other.tokensOut,
            cost: max(0, self.cost - other.cost))
        usage.tokensCached = rest(self.tokensCached, other.tokensCached)
        usage.tokensCacheWrite = rest(self.tokensCacheWrite, other.tokensCacheWrite)
        usage.tokensReasoning = rest(self.tokensReasoning, other.tokensReasoning)
        return usage
    }
}
