package import MeshAPI
package import MeshRuns
internal import MeshStore

/// What a run's record says of its journal, so that a list or a page need not read all of that.
///
/// A stored format, like `JournalEntry`. A stored run may have none, and is then read from its journal.
package struct RunSummary: Codable, Sendable {
    package struct End: Codable, Sendable {
        var usage: Usage?
        var isUnpriced: Bool?
        /// Its `Preview`.
        package var output: JSONValue?
        package var error: AgentError?

        private enum CodingKeys: String, CodingKey { case usage, isUnpriced, output, error }
    }

    /// From this entry on, the run's attempts were on this node.
    package struct Move: Codable, Sendable {
        var index: Int
        var node: String

        private enum CodingKeys: String, CodingKey { case index, node }
    }

    private static let movesMax = 32

    /// The size of the run's entries with their blobs, and of its input's files.
    package var bytes = 0
    /// The number of the latest attempt that readers see.
    var attempt: Int?
    package var children: ChildCounts?
    /// The usage of the runs that it continues.
    @Boxed package var earlierUsage: Usage? = nil
    /// What the run and its descendants have begun, if its budget limits that.
    package var begun: StepCount?
    /// A first attempt that directly follows the input is not among them.
    var moves: [Move]?
    /// A part of the journal is not enough to show its steps: they have guardrails or network writes, or have moved too often.
    var needsWholeJournal: Bool?
    /// A step has findings or warnings, which every page of the run shows.
    package var hasFindings: Bool?
    @Boxed package var end: End? = nil

    package init(
        bytes: Int = 0, attempt: Int? = nil, children: ChildCounts? = nil, earlierUsage: Usage? = nil,
        begun: StepCount? = nil, moves: [Move]? = nil, needsWholeJournal: Bool? = nil, hasFindings: Bool? = nil,
        end: End? = nil
    ) {
        self.bytes = bytes
        self.attempt = attempt
        self.children = children
        self.earlierUsage = earlierUsage
        self.begun = begun
        self.moves = moves
        self.needsWholeJournal = needsWholeJournal
        self.hasFindings = hasFindings
        self.end = end
    }

    private enum CodingKeys: String, CodingKey {
        case bytes, attempt, children, earlierUsage, begun, moves, needsWholeJournal, hasFindings, end
    }

    package mutating func note(_ entry: JournalEntry, at index: Int, bytes: Int) {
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
            if end.hasWarnings { self.hasFindings = true }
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
    package mutating func countChild(endingWith error: AgentError?, hasRun: Bool) {
        self.children = self.children ?? ChildCounts()
        if !hasRun { self.children?.countStart() }
        self.children?.countEnd(with: error)
    }

    /// Without the usage of the runs that it continues.
    func usage(of costs: OpenRun.Costs) -> Usage { self.earlierUsage.map(costs.usage.subtracting) ?? costs.usage }

    /// - Parameter end: with its output, unless that is a blob.
    package mutating func close(with end: RunEnd, costs: OpenRun.Costs) {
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
