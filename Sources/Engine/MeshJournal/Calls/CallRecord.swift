internal import MeshAPI
package import MeshRuns

/// A run's journal as rounds of tool calls. Sessions, retries and the accounts of children all read the calls from it.
package struct CallRecord {
    /// One reply of a model, with the calls that it asks for.
    package struct Round {
        /// The model's step. For a swarm's handoff it is the call's own step.
        package var answer: RunHistory.Step
        /// Nil for a supervisor or a swarm, whose model asks for the call in its text.
        package var reply: ModelStep.Reply?
        package var calls: [CallEntry]
    }

    /// A worker chooses its links, so they may form a cycle.
    private static let nestingMax = 16

    /// In the order of the journal.
    package private(set) var rounds: [Round] = []

    package var calls: [CallEntry] { self.rounds.flatMap(\.calls) }

    package init(_ history: RunHistory) {
        let steps = history.orderedSteps
        let served = Self.stepsByCall(steps, in: history)
        let undone = history.undoneSteps
        let lent = Self.lentTools(in: steps)
        for step in steps {
            guard let reply = step.reply, let requests = reply.calls else {
                if let round = Self.delegation(step, served, undone: undone, in: history) { self.rounds.append(round) }
                continue
            }
            let isWorkers = history.isWorkersChat(step.start)
            let calls = requests.enumerated().map { index, request in
                let id = CallID(step: step.start.key, index: index)
                let isRecall = reply.recall == true && request.name == ToolDescription.recall.name
                return CallEntry(
                    id, request, steps: Self.current(served[id] ?? [], for: request, id, of: step), undone: undone,
                    isWorkers: isWorkers && !isRecall && !lent.contains(request.name))
            }
            self.rounds.append(Round(answer: step, reply: reply, calls: calls))
        }
    }

    /// A tool may have a chat of its own, whose steps then serve the outer call too.
    private static func stepsByCall(_ steps: [RunHistory.Step], in history: RunHistory) -> [CallID: [RunHistory.Step]] {
        var served: [CallID: [RunHistory.Step]] = [:]
        for step in steps {
            guard let first = step.start.call?.id else { continue }
            let calls = sequence(first: first) {
                $0.step == step.start.key ? nil : history.steps[$0.step]?.start.call?.id
            }
            for id in Set(calls.prefix(Self.nestingMax)) { served[id, default: []].append(step) }
        }
        return served
    }

    /// The names of the tools that the node executes for a worker's chats.
    private static func lentTools(in steps: [RunHistory.Step]) -> Set<String> {
        let listings = steps.filter { $0.start.kind == .toolListing }.compactMap { $0.end?.result?.value }
        return Set(listings.flatMap { $0["tools"]?.array ?? $0.array ?? [] }.compactMap { $0["name"]?.string })
    }

    /// A retry that asks the model again has copies of the earlier answer's steps, until the new ones replace them.
    private static func current(
        _ steps: [RunHistory.Step], for request: ToolCall, _ id: CallID, of answer: RunHistory.Step
    ) -> [RunHistory.Step] {
        guard answer.start.copy == nil, steps.contains(where: { $0.start.copy != nil }) else { return steps }
        if let main = steps.last(where: { $0.start.call == CallLink(id) }), main.start.copy != nil {
            let input = main.end?.decodedRecord?.input
            let arguments = try? JSON.decode(JSONValue.self, from: request.arguments.utf8)
            // A child gets only the `query`.
            if input == nil || input == arguments || input == arguments?["query"] { return steps }
        }
        return steps.filter { $0.start.copy == nil }
    }

    private static func delegation(
        _ step: RunHistory.Step, _ served: [CallID: [RunHistory.Step]], undone: Set<String>, in history: RunHistory
    ) -> Round? {
        guard let link = step.start.call, link.isPart != true, let answer = history.steps[link.step],
            answer.reply?.calls == nil
        else { return nil }
        let request = ToolCall(
            id: "call_" + digest(history.record.identity(of: history.id), step.start.key).prefix(16),
            name: step.start.name ?? "tool", arguments: step.end?.decodedRecord?.input?.json ?? "{}")
        let call = CallEntry(link.id, request, steps: served[link.id] ?? [], undone: undone, isWorkers: false)
        return Round(answer: answer, reply: nil, calls: [call])
    }
}

extension RunHistory {
    /// The keys of the steps that were undone.
    package var undoneSteps: Set<String> {
        var keys = Set<String>()
        for step in self.steps.values where step.end != nil {
            if step.end?.effects == .undone { keys.insert(step.start.key) }
            guard step.start.kind == .undo, step.end?.error == nil else { continue }
            keys.insert(String((step.start.of ?? step.start.key).dropFirst(WorkerFrame.undoPrefix.count)))
        }
        return keys
    }

    /// Whether a worker executes its function.
    package var isWorkers: Bool { self.record.code != nil || self.record.open?.needsWorker == true }

    /// Whether a worker has asked for this step of a model. Those of agents in the daemon have no digest.
    func isWorkersChat(_ start: StepStart) -> Bool { start.digest != nil || self.isWorkers }

    /// The call that a step executes, as the model has written it. The step need not be in the journal yet.
    package func request(of start: StepStart) -> ToolCall? {
        guard let link = start.call ?? self.guess.link(of: start, in: self), link.isPart != true,
            let calls = self.steps[link.step]?.reply?.calls, calls.indices.contains(link.index)
        else { return nil }
        return calls[link.index]
    }
}
