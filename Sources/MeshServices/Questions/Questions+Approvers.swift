internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshRuns

// Who may answer a question, and what a caller sees of a run that it may only answer.
extension Questions {
    /// The run, or only its questions if the caller may do no more than answer them. `text` may be a prefix of the id.
    ///
    /// - Parameter page: makes the page of steps that the view has, or nil for all of them.
    package func view(
        ofRun text: String, follows: Bool = false, page: (RunRecord) throws -> JournalPage? = { _ in nil }
    )
        async throws -> RunView
    {
        func resolve(_ id: String) async throws -> String {
            follows ? try await self.service.continuations.currentID(of: id) : id
        }
        guard self.caller.role != .approver,
            case (var run, let page)? = try await self.service.reader.outline(
                of: resolve(self.service.search.runID(for: text)), detail: .shown, page: page)
        else { return Self.questionsOnly(of: try await self.outsidersRun(text, resolve), for: [self]) }
        await ProviderWaits.addOutage(to: &run.record, through: self.service.actors)
        var view = page.map { run.view(ofStepsIn: $0.range) } ?? run.view
        view.page = page.map(RunView.Page.init)
        await self.service.reader.addHolders(to: &view, of: run.record)
        if view.stalled != nil, StepAudience(self.service, reading: run.record) == .operators {
            view.stalled = run.record.stall?.shown
        }
        return view
    }

    /// Like `resume`, also for a caller that may only answer.
    package func answer(_ text: String, with answer: Answer, to questionID: String?) async throws -> RunView {
        try self.caller.checkMayAnswer()
        let (run, isWhole) = try await self.runToAnswer(text) { try await self.asker(of: questionID, from: $0) }
        let answered = try await self.record(answer, to: questionID, of: run, isOutsider: !isWhole)
        return isWhole ? answered.view : Self.questionsOnly(of: answered, for: [self])
    }

    /// Nil if the caller may answer. An outsider is neither the run's owner nor an admin.
    func refusal(toAnswer question: Question, owner: String?, tags: RunTags?, isOutsider: Bool) -> AccessError? {
        guard self.caller.browser == nil else {
            guard question.isForEndUser != true else { return nil }
            return AccessError(
                .forbidden, "question \(question.id) is not for the end user",
                hint: "an approver answers it; a browser may answer only questions with end_user")
        }
        let name = self.caller.credential
        let allowed = question.approvers.map { "only \($0.joined(separator: ", ")) may" }
        // A schedule starts its runs for the caller that has applied it.
        let applier = tags?.labels?[ScheduledRun.nameLabel] == nil ? nil : tags?.firstPayer ?? tags?.payer?.id
        let owners = [owner, applier ?? owner].map { Caller(id: $0, role: .invoker).credential }
        if question.excludesOwner == true, owners.contains(name) || name == tags?.starter {
            return AccessError(
                .forbidden, "\(name) has started the run, so it may not answer question \(question.id)",
                hint: allowed ?? "use another key, such as one with the role approver")
        }
        let isNamed = question.approvers?.contains { Caller.matches(name, $0) }
        guard !(isNamed ?? (!isOutsider || self.caller.role == .approver)) else { return nil }
        return AccessError(.forbidden, "\(name) may not answer question \(question.id)", hint: allowed ?? "")
    }

    /// A fork executes again what an answer has allowed once, so it takes the right to give that answer.
    func checkMayReuseAnswers(of steps: [RunHistory.Step], in run: RunHistory) async throws {
        func check(_ question: Question, at key: String) throws(AccessError) {
            guard !self.mayAnswer(question, of: run.record) else { return }
            throw AccessError(
                .forbidden, "\(self.caller.credential) may not reuse the answer to question \(question.id)",
                hint: "retry from the step \(key), which asks again")
        }
        for step in steps where step.end?.result != nil {
            if let question = run.question(at: step.start.key) { try check(question, at: step.start.key) }
        }
        // The rows of a batch do not depend on each other.
        var children = steps.filter { $0.start.kind == .agent && run.record.rows == nil }
        var asker = Optional(run)
        // The questions of a copied step's child are in the journal of the run that has started it.
        for _ in 0..<Lineage.hopsMax {
            guard let first = children.first?.start.key else { return }
            guard let earlier = asker else {
                guard self.caller.id != nil else { return }
                throw AccessError(
                    .forbidden, "the run that has executed step \(first) was deleted, and with it who had to approve",
                    hint: "retry from the step \(first), or with the admin token")
            }
            for question in earlier.asked.values
            where question.run != earlier.id && !self.mayAnswer(question, of: run.record) {
                let key = try await self.step(of: earlier.id, above: question.run) ?? first
                if children.contains(where: { $0.start.key == key }) { try check(question, at: key) }
            }
            children.removeAll { earlier.steps[$0.start.key]?.start.copy == nil }
            guard let id = earlier.record.lineage?.forkedFrom, !children.isEmpty else { return }
            asker = try await self.actors.history(of: id, detail: .none)
        }
    }

    /// The key of the step that leads to a descendant. Nil if a run between them was deleted.
    private func step(of run: String, above descendant: String) async throws -> String? {
        var parent = try await self.actors.record(of: descendant)?.parent
        while let id = parent?.run, id != run { parent = try await self.actors.record(of: id)?.parent }
        return parent?.step
    }

    /// Sees every run within the caller's patterns. `reaches` says which questions its namespace admits.
    var observing: AgentService {
        var service = self.service
        service.caller.role = .observer
        service.caller.namespace = nil
        return service
    }

    /// The runs of a shared agent are in its callers' namespaces, and the approvers that it names may be in another.
    private func reaches(_ question: Question, of run: RunRecord) -> Bool {
        guard let own = self.caller.namespace, own != run.tags?.namespace else { return true }
        let names = question.approvers ?? []
        let name = self.caller.credential
        let namespaces = self.service.namespaces
        return [question.agent, run.agent].map(AgentCatalog.key).allSatisfy { key in
            guard let definition = namespaces.mesh.definition(named: key), !run.isDraft else { return false }
            // A pattern is meant for the keys of the agent's own team.
            if definition.namespace == own { return names.contains { Caller.matches(name, $0) } }
            return names.contains(name) && (definition.team == nil || namespaces.isOpen(key, to: own))
        }
    }

    private func runToAnswer(_ text: String, _ resolve: (String) async throws -> String) async throws -> (
        run: RunHistory, isWhole: Bool
    ) {
        if self.caller.role != .approver,
            let run = try await self.service.find(resolve(self.service.search.runID(for: text)))
        {
            return (run, true)
        }
        return (try await self.outsidersRun(text, resolve), false)
    }

    /// A run of which the caller may answer a question, and may see nothing else.
    private func outsidersRun(_ text: String, _ resolve: (String) async throws -> String) async throws -> RunHistory {
        let service = self.observing
        guard self.caller.browser == nil, let id = try? await service.search.runID(for: text),
            let run = try await service.find(resolve(id)),
            run.asked.values.contains(where: { self.mayAnswerAsOutsider($0, of: run.record) })
        else { throw MeshError.noRun(text) }
        return run
    }

    func mayAnswerAsOutsider(_ question: Question, of run: RunRecord) -> Bool {
        self.refusal(toAnswer: question, owner: run.owner, tags: run.tags, isOutsider: true) == nil
            && self.reaches(question, of: run)
    }

    private func mayAnswer(_ question: Question, of run: RunRecord) -> Bool {
        self.refusal(toAnswer: question, owner: run.owner, tags: run.tags, isOutsider: false) == nil
    }

    /// Whether the question's approvers admit the caller, which can see the run.
    package func mayAnswer(_ question: Question, of run: RunView) -> Bool {
        self.refusal(toAnswer: question, owner: run.owner, tags: nil, isOutsider: false) == nil
    }

    /// What these callers, which are one person, see of a run together.
    static func questionsOnly(of run: RunHistory, for answerers: [Questions]) -> RunView {
        var view = run.view.showingOnly { question in
            answerers.contains { $0.mayAnswerAsOutsider(question, of: run.record) }
        }
        if !answerers.contains(where: { $0.caller.sees(namespace: run.record.tags?.namespace) }) {
            view.labels = [:]
            view.user = nil
            view.ticket = nil
        }
        return view
    }
}
