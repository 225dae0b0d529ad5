internal import MeshAPI
internal import MeshEngine
package import MeshJournal
internal import MeshRuns

// The inbox is the list of runs that wait for an answer. It has every question that its reader may answer.
extension Questions {
    /// The most pages that one listing reads while their runs have only questions for others.
    private static let pagesMax = 32
    /// Begins a cursor that is past the runs that the caller sees whole.
    private static let othersMark = "asked."

    /// Like `runs`. An approver gets only those with a question that it may answer. In another caller's inbox, such
    /// runs follow those that it sees whole, so that no number of other people's questions can delay its own.
    ///
    /// - Parameter callers: all that the request's credential stands for.
    package func listing(
        _ filter: RunFilter, answeringAs callers: [Caller], after cursor: String?, limit: Int, isBrief: Bool = false
    )
        async throws -> RunList
    {
        let answerers = callers.filter { $0.role != .observer }
        if self.caller.role == .approver {
            return try await self.listing(filter, ofApprovers: answerers, after: cursor, limit: limit)
        }
        let seesAll = self.caller.seesOthers && self.caller.namespace == nil && self.caller.agents == nil
        guard filter.status == .inputRequired, filter.words == nil, !filter.isRevealing, !answerers.isEmpty, !seesAll
        else { return try await self.service.search.runs(filter, after: cursor, limit: limit, isBrief: isBrief) }
        var list = RunList(runs: [], next: nil)
        var position = String?.none
        if let cursor, cursor.hasPrefix(Self.othersMark) {
            position = cursor == Self.othersMark ? nil : String(cursor.dropFirst(Self.othersMark.count))
        } else {
            list = try await self.service.search.runs(filter, after: cursor, limit: limit)
            guard list.next == nil else { return list }
        }
        // A full page gets a next one only if there may be more.
        let room = limit - list.runs.count
        let others = try await self.runs(
            asking: answerers, filter, in: self.observing, after: position, limit: room > 0 ? room : limit)
        guard room > 0 else {
            return RunList(runs: list.runs, next: others.runs.isEmpty && others.next == nil ? nil : Self.othersMark)
        }
        return RunList(runs: list.runs + others.runs, next: others.next.map { Self.othersMark + $0 })
    }

    private func listing(_ filter: RunFilter, ofApprovers approvers: [Caller], after cursor: String?, limit: Int)
        async throws -> RunList
    {
        guard filter.words == nil, filter.status ?? .inputRequired == .inputRequired else {
            throw AccessError(
                .forbidden, "the role approver lists only runs that wait for an answer", hint: "leave out q and status")
        }
        var filter = filter
        var service = self.observing
        filter.status = .inputRequired
        if filter.isRevealing { service.caller.namespace = self.caller.namespace }
        return try await self.runs(asking: approvers, filter, in: service, after: cursor, limit: limit)
    }

    /// The runs that the caller does not see whole, with only the questions that one of `callers` may answer.
    private func runs(
        asking callers: [Caller], _ filter: RunFilter, in service: AgentService, after cursor: String?, limit: Int
    ) async throws -> RunList {
        let answerers = callers.map { self.engine.service(for: $0).questions }
        var list = RunList(runs: [], next: cursor)
        for _ in 0..<Self.pagesMax {
            let page = try await service.search.runs(filter, after: list.next, limit: limit)
            for view in page.runs {
                let asked = answerers.filter { $0.isAsked(by: view) }
                guard !asked.isEmpty, let run = try await service.find(view.id, detail: .none),
                    self.caller.role == .approver || !self.service.permissions.maySee(run.record)
                else { continue }
                list.runs += [Self.questionsOnly(of: run, for: asked)].filter { !$0.questions.isEmpty }
            }
            list.next = page.next
            if list.next == nil || !list.runs.isEmpty { break }
        }
        return list
    }

    /// A first test, which needs no record. `mayAnswerAsOutsider` decides.
    private func isAsked(by run: RunView) -> Bool {
        self.caller.mayUse(run.agent)
            && run.questions.contains {
                self.refusal(toAnswer: $0, owner: run.owner, tags: nil, isOutsider: true) == nil
            }
    }
}

extension RunFilter {
    /// Whether a match would tell something that an outsider does not see of a run.
    fileprivate var isRevealing: Bool {
        self.user ?? self.session ?? self.namespace ?? self.parent != nil || self.labels != nil
    }
}
