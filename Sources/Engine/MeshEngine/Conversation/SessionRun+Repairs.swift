internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

// How a turn repairs a request that a provider has refused, and hands the repair to its session.
extension SessionRun {
    /// A run whose first request was refused, and the state of its session then.
    private struct RefusedStart {
        var conversation: String
        var run: String
    }

    private static let refusedStartsMax = 1_024
    /// Such a run adds nothing to its session, so only the node remembers it.
    private static let refusedStarts = Mutex<[RefusedStart]>([])

    /// Asks the model, and again without what it refuses. The reply records what a repair that has worked leaves out.
    ///
    /// If no repair works, this throws the first refusal, and the transcript stays as it is.
    func ask(
        _ model: any ChatModel, _ template: ChatRequest, about transcript: Transcript, in view: Transcript.View,
        _ step: ModelStep
    ) async throws -> (request: ChatRequest, answer: ChatReply, repair: Repair?) {
        var omissions: [Omission] = []
        var search: RepairSearch?
        var cause: AgentError?
        while true {
            let repaired = transcript.omitting(omissions)
            let request = repaired.request(template, in: view)
            do {
                let answer = try await step.ask(model, request)
                if let cause { await self.warn(about: omissions, in: transcript, after: cause) }
                if answer.hasLostReasoning, answer.staleReasoningEnd == nil {
                    await self.warn(
                        "the conversation has changed, so the model's reasoning since that place is left out")
                }
                omissions += await self.staleReasoning(in: repaired, view: view, before: answer.staleReasoningEnd)
                let repair = Repair(omissions: omissions, sessionEnd: transcript.session.upperBound)
                return (request, answer, omissions.isEmpty ? nil : repair)
            } catch let error as AgentError {
                guard let refusal = error.refusal else { throw error }
                if cause == nil, refusal.cause != .unknown || self.isRefusedAgain(transcript) {
                    search = RepairSearch(
                        in: transcript, view: view, effects: try await self.effects(),
                        hasWorkspace: self.notes.hasWorkspace)
                }
                guard let next = search?.next(after: refusal) else { throw cause ?? error }
                cause = cause ?? error
                omissions = next
                step.withdraw(because: "the request is sent again without a part of the conversation: \(error.message)")
            }
        }
    }

    /// Makes a repair hold for the transcript, and for the run's other branches.
    func apply(_ repair: Repair, to transcript: inout Transcript) {
        transcript.omit(repair.omissions)
        if repair.omissions.contains(where: { $0.part == .cut }), let cut = transcript.cut {
            self.apply(cut, to: &transcript)
        }
        self.note { $0.repairs.append(repair) }
    }

    /// What the run's repairs leave out of earlier exchanges.
    var sharedOmissions: [Omission] { self.notes.repairs.flatMap { $0.omissions(beside: []) } }

    /// What the run's exchange stores of its repairs. An attempt that only closes the run has them in the journal.
    func omissions(beside messages: [ExchangeMessage], in history: RunHistory) -> [Omission]? {
        let repairs = history.orderedSteps.compactMap { $0.reply?.repair } + self.notes.repairs
        var seen = Set<Omission>()
        let omissions = repairs.flatMap { $0.omissions(beside: messages) }.filter { seen.insert($0).inserted }
        return omissions.isEmpty ? nil : omissions
    }

    /// A refusal that names no cause is blamed on the conversation only if the session's previous run was refused too.
    private func isRefusedAgain(_ transcript: Transcript) -> Bool {
        guard !transcript.hasReply, self.attempt.record.lineage?.forkedFrom == nil, let path = self.path else {
            return false
        }
        if transcript.followsRefusal { return true }
        let start = RefusedStart(conversation: "\(path) \(transcript.position)", run: self.attempt.id)
        return Self.refusedStarts.withLock { starts in
            if let first = starts.first(where: { $0.conversation == start.conversation }) {
                return first.run != start.run
            }
            starts = starts.suffix(Self.refusedStartsMax - 1) + [start]
            return false
        }
    }

    /// Reasoning that a provider has called stale stays so, and would be refused in every later request.
    private func staleReasoning(in transcript: Transcript, view: Transcript.View, before end: Int?) async -> [Omission]
    {
        guard let end else { return [] }
        let stale = Set(transcript.layout(in: view).prefix(end).filter { $0.chat.reasoning != nil }.map(\.place))
        await self.warn("the provider has refused the model's earlier reasoning as stale, so it is left out")
        return transcript.shownMessages.filter { stale.contains($0.place) }.map {
            Omission(part: .reasoning, place: $0.place, call: $0.callReference)
        }
    }

    private func warn(about omissions: [Omission], in transcript: Transcript, after cause: AgentError) async {
        var what = "\(omissions.count) parts of the conversation"
        if omissions.count == 1, let only = omissions.first {
            let tool = transcript.shownMessages.first { $0.place == only.place }?.chat.toolName
            let message = tool.map { "a result of '\($0.prefix(64))'" } ?? "an earlier message"
            switch only.part {
            case .file: what = "a file of \(tool == nil ? "a message" : message)"
            case .cut: what = "the summary of the conversation"
            case .recalled: what = "the recalled memory"
            case .content, .details, .reasoning: what = message
            }
        }
        let warning = "the provider has refused a request (\(cause.code)), so the model does not get \(what)"
        StepActivity.current?.warn("\(warning): \(cause.message)")
        await self.warn(warning)
    }
}
