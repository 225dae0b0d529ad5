internal import MeshAPI
internal import MeshClient
internal import MeshRuns
internal import MeshSupport

/// A run on a mesh (docs/reference/agent-api.md).
struct RemoteRun: RunHandle {
    let id: String
    let cursor: String?
    let client: NodeClient
    /// The events go on with the runs that continue this one.
    var follows = false
    /// It was started without a key of the caller's, so the next try of a step that has met its failure retries it.
    var isRetriedWithStep = false

    fileprivate var stepKeys: DerivedKeys? { self.isRetriedWithStep ? DerivedKeys.current : nil }
    fileprivate var path: String { NodeAPI.path(ofRun: self.id) }

    func events() -> any EventSource { RemoteEvents(of: self) }

    /// Outside a step it is recorded, so that a replay sees the same end after the run was retried or has expired.
    func output() async throws -> Payload {
        try await ClientCalls.once("output", path: self.path, body: nil) { () async throws -> ExactJSON in
            var id = self.id
            while true {
                let outcome = try await self.outcome(ofChainFrom: id)
                guard case .failure = outcome, let keys = self.stepKeys else { return try outcome.get() }
                let last = try await self.client.lastTry(of: id, by: keys)
                guard exchange(&id, with: last) == last else { continue }
                try await self.client.noteEnd(of: id, in: keys)
                return try outcome.get()
            }
        }
    }

    /// Waits for the end of the last run that continues this one.
    private func outcome(ofChainFrom id: String) async throws -> Result<ExactJSON, AgentError> {
        var run = RemoteRun(id: id, cursor: id == self.id ? self.cursor : nil, client: self.client)
        while true {
            var events = RemoteEvents(of: run)
            do { while try await !events.take().isEmpty {} } catch {
                guard let outcome = events.outcome else { throw error }
                return outcome
            }
            guard let next = events.successor else { return events.outcome ?? .success(.null) }
            run = RemoteRun(id: next, cursor: nil, client: self.client)
        }
    }

    /// The JSON of the last run that continues this one.
    fileprivate func current() async throws -> ExactJSON {
        var id = self.id
        while true {
            let run = try await self.client.send(.init("GET", NodeAPI.path(ofRun: id)))
            guard let next = run["latest"]?.string ?? run["continued_as"]?.string else { return run }
            id = next
        }
    }

    func state() async throws -> (status: RunStatus, questions: [Question]) {
        struct State: Decodable {
            var status: RunStatus
            var questions: [Question]
        }
        let state: State = try convert(
            await self.current(), code: .invalidResponse, as: "the run")
        return (state.status, state.questions)
    }

    func abort() async throws { _ = try await self.client.send(.init("POST", self.path + "/cancel")) }

    /// Without an id, a repeat could answer the run's next question.
    func resume(_ answer: Answer, question: String?) async throws {
        var body = ["input": answer.exactInput]
        for (name, text) in ["question": question, "by": answer.by, "comment": answer.comment] {
            body[name] = text.map(ExactJSON.string)
        }
        _ = try await self.client.send(
            .init(post: .object(body), to: self.path + "/resume"), isRepeatable: question != nil)
    }

    func signal(_ name: String, input: ExactJSON) async throws {
        try await self.client.signal(self.id, name, with: input)
    }

    /// Nil unless the JSON is that of a run that has ended.
    fileprivate func outcome(of run: ExactJSON) -> Result<ExactJSON, AgentError>? {
        switch run["status"]?.string.flatMap(RunStatus.init) {
        case .completed: .success(run["output"] ?? .null)
        case .failed: .failure(AgentError(json: run["error"] ?? .null))
        case .canceled where run["error"]?["code"]?.string == AgentError.Code.undoFailed.rawValue:
            .failure(AgentError(json: run["error"] ?? .null))
        case .canceled: .failure(.aborted(self.id))
        default: nil
        }
    }
}

/// Reads a run's server-sent events until it has ended.
private struct RemoteEvents: EventSource {
    let run: RemoteRun
    private(set) var outcome: Result<ExactJSON, AgentError>?
    /// The latest run that is known to continue it. Those between may have expired.
    private(set) var successor: String?
    private var stream: ResumableEvents
    /// The JSON of the run, if it had ended before the connection began.
    private var endedRun: ExactJSON?

    init(of run: RemoteRun) {
        self.run = run
        self.stream = ResumableEvents(
            run.path + (run.follows ? "/events?follow=true" : "/events"), after: run.cursor ?? "",
            from: run.client.failover, retryTime: NodeClient.retryTime, outageMax: NodeClient.retryTime)
    }

    mutating func take() async throws -> [AgentEvent] {
        guard (self.run.cursor ?? "").utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw AgentError(.invalidArgument, "the cursor is not that of an event")
        }
        while true {
            if let outcome = self.outcome {
                await self.stream.close()
                if case .failure = outcome, let keys = self.run.stepKeys {
                    try await self.run.client.noteEnd(of: self.run.id, in: keys)
                }
                return try outcome.map { _ in [] }.get()
            }
            guard let received = try await self.stream.next() else {
                if !self.stream.hasAdvanced { try await self.checkForEnd() }
                continue
            }
            var events: [AgentEvent] = []
            for event in received { if let event = try self.convert(event) { events.append(event) } }
            if !events.isEmpty { return events }
        }
    }

    /// A stream has no event if the cursor is that of the run's last one.
    ///
    /// A stopping node also ends a stream without an event, so only a stream that began after the run's end proves it.
    private mutating func checkForEnd() async throws {
        if let ended = self.endedRun { return self.note(ended) }
        do {
            let run = self.run
            let json = try await run.follows ? run.current() : run.client.send(.init("GET", run.path))
            if run.outcome(of: json) != nil { self.endedRun = json }
        } catch let error as AgentError where error.has(.connectionFailed) {}
    }

    private mutating func note(_ run: ExactJSON) {
        if self.run.follows, run["continued_as"]?.string != nil { return }
        self.outcome = self.run.outcome(of: run)
        self.successor = run["latest"]?.string ?? run["continued_as"]?.string
    }

    private mutating func convert(_ event: EventParser.Event) throws -> AgentEvent? {
        guard let kind = AgentEvent.Kind(rawValue: event.kind) else { return nil }
        guard let body = try? JSON.decode(ExactJSON.self, from: event.data), let id = body["run"]?.string else {
            throw AgentError(.invalidResponse, "the node sent an event without a run")
        }
        let data = body["data"] ?? .null
        let payload: ExactJSON? =
            switch kind {
            case .started: data["input"]
            case .completed: data["output"]
            case .failed: data["error"]
            case .canceled: nil
            default: data
            }
        if id == self.run.id || event.id.hasPrefix(id + ":"), [.completed, .failed, .canceled].contains(kind) {
            self.note(data)
        }
        let origin = AgentEvent.Origin(
            run: id, agent: body["agent"]?.string ?? "", parentRun: body["parent_run"]?.string,
            parentAgent: body["parent_agent"]?.string)
        return AgentEvent(
            kind: kind, step: body["step"]?.string, cursor: event.id.isEmpty ? nil : event.id, origin: origin,
            payload: payload ?? ExactJSON.null)
    }
}
