internal import MeshAPI
internal import MeshAgents

/// The events of a task: a snapshot, and then updates until the task ends or asks a question.
struct A2ATaskStream: Sendable {
    /// Decides which chunks go into the artifact. It has the text of one step at a time.
    private struct Draft {
        private var step: String?
        private var isOpen = false
        /// Steps that streamed while another one had the artifact.
        private var skipped: Set<String> = []
        /// The text in the artifact; nil if it has none, or has data.
        private(set) var text: String?

        /// Returns the content to send, and whether it is appended.
        mutating func add(_ event: RunEvent) -> (content: JSONValue, appends: Bool)? {
            guard let key = event.body.step else { return nil }
            let data = event.body.data
            switch event.kind {
            case .chunk where self.isOpen && key == self.step:
                if let more = data.string { self.text? += more } else { self.text = nil }
                return (data, true)
            case .chunk where self.isOpen || self.skipped.contains(key): self.skipped.insert(key)
            case .chunk:
                (self.step, self.isOpen, self.text) = (key, true, data.string)
                return (data, false)
            case .reset where key == self.step:
                (self.isOpen, self.text) = (false, "")
                return ("", false)
            case .reset: self.skipped.remove(key)
            case .step where key == self.step && data.member("ended") != nil: self.isOpen = false
            default: break
            }
            return nil
        }
    }

    let service: AgentService
    let version: A2AVersion
    let snapshot: RunHistory
    let historyLength: Int?
    /// A subscriber waits for the answer to a question that is already open. The sender of a message must give it.
    let isSubscription: Bool

    func write(_ send: (JSONValue) async throws -> Void) async throws {
        var run = self.snapshot.view
        var draft = Draft()
        var first = run
        // A client sees the same kinds of events, however quick the run is.
        if run.status.isFinal { (first.status, first.output) = (.running, nil) }
        try await send(self.version.event(task: self.version.task(first, historyLength: self.historyLength)))
        if !run.status.isFinal, self.isSubscription || run.status != .inputRequired {
            run = try await self.follow(run, draft: &draft, send)
        }
        if run.status.isFinal {
            let output = run.output.flatMap { $0 == .null ? nil : $0 } ?? draft.text.map { _ in "" }
            if let output {
                let isSent = draft.text.map(JSONValue.string) == output
                try await send(
                    self.version.event(
                        output: isSent ? "" : output, of: (run.id, run.contextID), appends: isSent, isLast: true))
            }
        }
        try await send(self.version.event(statusOf: run, isLast: true))
    }

    /// Returns the run when it has ended or has asked a new question.
    private func follow(
        _ start: RunView, draft: inout Draft, _ send: (JSONValue) async throws -> Void
    ) async throws -> RunView {
        var run = start
        try await self.service.follow(self.snapshot, id: run.id) { event in
            let (data, isOwn) = (event.body.data, event.body.run == run.id)
            if event.kind == .step, data.member("ended") != nil, let answered = data["question"]?["id"]?.string {
                run.questions.removeAll { $0.id == answered }
            }
            if isOwn, event.kind == .inputRequired { return false }
            let isActive = event.kind == .step || event.kind == .chunk
            if isActive, run.status != .running, run.questions.isEmpty {
                run.status = .running
                try await send(self.version.event(statusOf: run, isLast: false))
            }
            if isOwn, let (content, appends) = draft.add(event) {
                try await send(
                    self.version.event(output: content, of: (run.id, run.contextID), appends: appends, isLast: false))
            }
            return true
        }
        return try await self.service.endOrQuestion(of: run.id).view
    }
}
