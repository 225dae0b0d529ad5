internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns
internal import MeshSupport

extension RemoteAgent {
    /// The most questions in one call.
    private static let questionsMax = 16

    /// Starts a remote task and returns its result. Its questions become questions of `run`.
    ///
    /// Sending and waiting are separate steps, so after a crash the run waits for the same task.
    func call(_ tool: ToolSpec, _ arguments: JSONValue, key: String, in run: RunContext, using http: OutboundClient)
        async throws -> String
    {
        func step(_ suffix: String, once: Bool = false, _ body: @escaping @Sendable (String) async throws -> Reply)
            async throws -> Reply
        {
            try await run.step(
                suffix.isEmpty ? "tool" : "a2a", name: tool.name, key: key + suffix, input: arguments, once: once
            ) { step -> Reply in
                do {
                    return try await ToolSecrets.$ofTeam.withValue(.init(redactor: run.teamsRedactor)) {
                        try await StepFindings.recording(step, in: run) {
                            try await withTimeout(tool.timeout) { try await body(step.idempotencyKey) }
                        }
                    }
                } catch is TimedOut {
                    throw AgentError(
                        .toolTimeout, "\(self.subject) did not finish within \(tool.timeout)",
                        hint: "raise the tool's timeout"
                    ).warningOfEffect
                } catch let error as AgentError { throw error.warningOfEffect }
            }.value
        }
        let content = arguments.object?.count == 1 ? arguments["query"] ?? arguments : arguments
        var reply = try await step("", once: tool.once) {
            try await self.send(content, id: $0, to: self.interface(using: http), answering: nil, using: http)
        }
        var answered: String?
        do {
            for round in 0...Self.questionsMax {
                if reply.isWorking || reply.status == answered {
                    reply = try await step("/wait/\(round)") { [reply, answered] _ in
                        try await self.wait(for: reply, answered: answered, using: http)
                    }
                }
                guard reply.state == "input_required", round < Self.questionsMax else { break }
                let answer = try await run.ask(
                    "\(tool.name): \(reply.text)", schema: reply.schema ?? ["type": "string"],
                    timeout: tool.approvalTimeout, approvers: tool.approvers, key: "\(key)/question/\(round)")
                answered = reply.status
                reply = try await step("/answer/\(round)") { [reply] in
                    try await self.send(answer.input, id: $0, to: reply.interface, answering: reply, using: http)
                }
            }
        } catch {
            // An attempt is also cancelled when its run parks or moves, and then the task must go on.
            if error is AgentError || run.host.node?.isStopping == true { self.abandon(reply, using: http) }
            throw error
        }
        guard reply.state != "completed" else { return reply.text }
        if reply.state.hasSuffix("_required") { self.abandon(reply, using: http) }
        throw AgentError(
            .toolFailed,
            "the task of \(self.subject) is \(reply.state): \(excerpt(of: reply.text.utf8, hiding: nil))")
    }

    /// Those of a call's result, which any of its steps may have got.
    static func files(ofCall key: String, in run: RunContext) -> [ChatFile] {
        let later = (0...Self.questionsMax).flatMap { ["\(key)/wait/\($0)", "\(key)/answer/\($0)"] }
        return ([key] + later).flatMap { run.files(ofStep: $0) }
    }

    /// Polls, since every agent supports that. A task may still show the question that was just answered.
    private func wait(for start: Reply, answered: String?, using http: OutboundClient) async throws -> Reply {
        var reply = start
        var pause = Duration.milliseconds(20)
        while reply.isWorking || reply.status == answered {
            try await Task.sleep(for: pause)
            pause = min(pause * 1.5, .seconds(2))
            do { reply = try await self.refresh(reply, using: http) } catch let error as AgentError
                where error.has(.toolUnavailable)
            {}
        }
        return reply
    }

    /// One try, in a task of its own, because the caller's may be cancelled.
    private func abandon(_ reply: Reply, using http: OutboundClient) {
        Task { try? await withTimeout(.seconds(10)) { try await self.cancel(reply, using: http) } }
    }
}
