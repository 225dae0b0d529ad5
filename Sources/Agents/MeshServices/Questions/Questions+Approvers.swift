internal import MeshAPI
internal import MeshCore
internal import MeshEngine
package import MeshJournal
package import MeshRuns

// Who may answer a question, and what a caller sees of a run that it may only answer.
extension Questions {
    /// The run, or only its questions if the caller may do no more than answer them. `text` may be a prefix of the id.
    ///
    /// - Parameters:
    ///   - isExact: the view has the note of the output.
    ///   - rereadsLeft: how often it follows a run that has continued while it was being read.
    ///   - makePage: makes the page of steps that the view has, or nil for all of them.
    package func view(
        ofRun text: String, follows: Bool = false, isExact: Bool = false, rereadsLeft: Int = 16,
        page makePage: (RunRecord) throws -> JournalPage? = { _ in nil }
    )
        async throws -> RunView
    {
        func resolve(_ id: String) async throws -> String {
            follows ? try await self.service.continuations.currentID(of: id) : id
        }
        guard self.caller.role != .approver,
            case (var run, let page)? = try await self.service.reader.outline(
                of: resolve(self.service.search.runID(for: text)), detail: .shown, page: makePage)
        else { return Self.questionsOnly(of: try await self.outsidersRun(text, resolve), for: [self]) }
        if follows, run.record.continuation != nil, rereadsLeft > 0 {
            return try await self.view(
                ofRun: text, follows: true, isExact: isExact, rereadsLeft: rereadsLeft - 1, page: makePage)
        }
        await ProviderWaits.addOutage(to: &run.record, through: self.service.actors)
        var view = page.map { run.view(ofStepsIn: $0.range) } ?? run.view
        if isExact { view.exact = run.outputNote }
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
        let owners = [owner, applier ?? owner, tags?.turnCaller?.id ?? owner].map {
            Caller(id: $0, role: .invoker).credential
        }
        if question.excludesOwner == true, owners.contains(name) || name == tags?.starter {
            return AccessError(
                .forbidden, "\(name) has started the run, so it may not answer question \(question.id)",
                hint: allowed ?? "use another key, such as one with the role approver")
        }
        let isNamed = question.approvers?.contains { Caller.matches(name, $0) }
        guard !(isNamed ?? (!isOutsider || self.caller.role == .approver)) else { return nil }
        return AccessError(.forbidden, "\(name) may not answer question \(question.id)", hint: allowed ?? "")
    }

    /// An application passes on its users' messages under its own key, so owning the run gives them no right to approve.
    /// A question that names approvers is left to `refusal(toAnswer:)`.
    static func refusal(inChatOf question: Question, answer: JSONValue?) -> AccessError? {
        let schemas: [JSONValue] = [question.schema] + (question.schema["anyOf"]?.array ?? [])
        let asksYesOrNo = schemas.contains { $0["type"]?.string == "boolean" }
        // Such a question may have no schema, as an interrupt of LangGraph does.
        let getsYesOrNo = question.schema["type"] == nil && answer?.bool != nil
        guard asksYesOrNo || getsYesOrNo, question.isForEndUser != true, question.approvers == nil else { return nil }
        return AccessError(
            .forbidden, "question \(question.id) is an approval, and is not for the end user",
            hint: "an approver answers it with 'meshnode runs resume'; to let a chat answer it, set end_user")
    }

    /// A fork executes again what an answer has allowed once, and a settlement decides in place of an answer. So both
    /// take the right to give that answer.
    func checkMayAnswer(for steps: [RunHistory.Step], in run: RunHistory, _ use: Retries.AnswerUse) async throws {
        // The rows of a batch do not depend on each other.
        let steps = steps.filter {
            use == .settlement || ($0.start.kind == .agent ? run.record.rows == nil : $0.end?.result != nil)
        }
        let finding = try await Descendants(readingWith: self.service).question(among: steps, of: run) {
            !self.mayAnswer($0, of: run.record)
        }
        switch finding {
        case .question(let question, let key):
            let deed = use == .fork ? "reuse the answer to" : "settle a step that depends on"
            throw AccessError(
                .forbidden, "\(self.caller.credential) may not \(deed) question \(question.id)",
                hint: "retry from the step \(key), which asks again")
        case .lost(let key) where self.caller.id != nil:
            throw AccessError(
                .forbidden, "the run that has executed step \(key) was deleted, and with it who had to approve",
                hint: "retry from the step \(key), or with the admin token")
        case .lost, nil: break
        }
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

    /// Whether the caller, which can see the run, may answer the question in a chat.
    package func mayAnswerInChat(_ question: Question, of run: RunView) -> Bool {
        self.refusal(toAnswer: question, owner: run.owner, tags: nil, isOutsider: false) == nil
            && Self.refusal(inChatOf: question, answer: nil) == nil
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
