internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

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
                self.step = key
                self.isOpen = true
                self.text = data.string
                return (data, false)
            case .reset where key == self.step:
                self.isOpen = false
                self.text = ""
                return ("", false)
            case .reset: self.skipped.remove(key)
            case .step where key == self.step && data.member("ended") != nil: self.isOpen = false
            default: break
            }
            return nil
        }
    }

    enum Purpose {
        /// The sender of a message must answer a question that is already open.
        case message
        /// A subscriber waits for that answer.
        case subscription
        /// Nothing is sent until it is known whether one message can stand for the task.
        case directReply
    }

    let agent: A2AAgent
    let snapshot: A2ATask
    let historyLength: Int?
    let purpose: Purpose

    private var version: A2AVersion { self.agent.version }

    func write(_ send: (JSONValue) async throws -> Void) async throws {
        var task = self.snapshot
        var draft = Draft()
        if self.purpose == .directReply {
            let reply: JSONValue?
            (task, reply) = try await self.directReply()
            if let reply { return try await send(reply) }
        }
        try await send(self.firstEvent(of: task))
        var isFollowing = self.purpose == .subscription || !task.isSettled
        while isFollowing {
            try await self.follow(task, draft: &draft, send)
            task = try await inOwnTask { [agent, task] in try await agent.task(task.id) }
            isFollowing = !task.isSettled
            if isFollowing { draft = Draft() }
        }
        try await self.finish(task, draft: draft, send)
    }

    // Inlined, the temporaries of the next three would stay in the frame of `write` while a stream is open.
    @inline(never)
    private func directReply() async throws -> (A2ATask, reply: JSONValue?) {
        let task = try await self.agent.settled(self.snapshot)
        guard task.run.status == .completed else { return (task, nil) }
        let event = try await self.version.event(replyOf: task.withFiles(from: self.agent.service))
        return (task, event)
    }

    @inline(never)
    private func firstEvent(of task: A2ATask) -> JSONValue {
        var first = task
        // A client sees the same kinds of events, however quick the run is.
        if task.run.status.isFinal { (first.run.status, first.run.output) = (.running, nil) }
        return self.version.event(task: self.version.task(first, historyLength: self.historyLength))
    }

    @inline(never)
    private func finish(_ settled: A2ATask, draft: Draft, _ send: (JSONValue) async throws -> Void) async throws {
        var task = settled
        if task.run.status.isFinal {
            task = try await task.withFiles(from: self.agent.service)
            if let output = task.run.output.flatMap({ $0 == .null ? nil : $0 }) ?? draft.text.map({ _ in "" }) {
                let isSent = draft.text.map(JSONValue.string) == output
                let artifact = self.version.artifact(isSent ? "" : output)
                try await send(self.version.event(artifact: artifact, of: task, appends: isSent, isLast: true))
            }
            for artifact in self.version.artifacts(ofFilesIn: task) {
                try await send(self.version.event(artifact: artifact, of: task, appends: false, isLast: true))
            }
        }
        try await send(self.version.event(statusOf: task, isLast: true))
    }

    /// Returns when the task's current run has ended or has asked a new question.
    private func follow(_ start: A2ATask, draft: inout Draft, _ send: (JSONValue) async throws -> Void) async throws {
        var task = start
        let (run, cursor) = start.position
        try await self.agent.service.follow(run, after: cursor) { event in
            let data = event.body.data
            let isOwn = event.body.run == run
            if event.kind == .step, data.member("ended") != nil, let answered = data["question"]?["id"]?.string {
                task.run.questions.removeAll { $0.id == answered }
            }
            if isOwn, event.kind == .inputRequired || event.isHandover { return false }
            let isActive = event.kind == .step || event.kind == .chunk
            if isActive, task.run.status != .running, task.run.questions.isEmpty {
                task.run.status = .running
                try await send(self.version.event(statusOf: task, isLast: false))
            }
            if isOwn, let (content, appends) = draft.add(event) {
                let artifact = self.version.artifact(content)
                try await send(self.version.event(artifact: artifact, of: task, appends: appends, isLast: false))
            }
            return true
        }
    }
}
