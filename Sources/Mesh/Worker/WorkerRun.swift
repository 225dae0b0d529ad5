internal import Logging
internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// One execution of a run in a worker. It asks the node about each step.
final class WorkerRun: AgentHost, StepOutput, Work {
    private struct State {
        /// The node's frames for each step in progress.
        var answers: [String: Inbox<Frame>] = [:]
        /// Nothing more may be sent about its steps, not even that they were canceled.
        var isStopped = false
        /// A chunk was lost, so the run must not complete.
        var failure: AgentError?
    }

    private static let body = "body"

    let id: String
    let agent: String
    let session: String?
    let input: ExactJSON
    let variables: [String: ExactJSON]
    private let number: ExactJSON
    private let writer: FrameWriter
    private let setup: WorkerSetup
    private let state = Mutex(State())

    init(_ frame: Frame, writer: FrameWriter, setup: WorkerSetup) {
        (self.id, self.agent) = (frame["run"]?.string ?? "", frame["agent"]?.string ?? "")
        (self.session, self.input) = (frame["session"]?.string, frame["input"] ?? .null)
        (self.variables, self.number) = (frame["context"]?.object?.dictionary ?? [:], frame["id"] ?? .null)
        (self.writer, self.setup) = (writer, setup)
    }

    var isOver: Bool { self.state.withLock { $0.isStopped } }

    func serve() async {
        var last: Frame = ["type": "finish", "id": self.number]
        do {
            guard let agent = self.setup.agents[self.agent] else {
                throw AgentError("not_found", "this worker has no agent '\(self.agent)'")
            }
            let output = try await agent.execute(converting: self.input, in: RunContext(self))
            if let failure = self.state.withLock({ $0.failure }) { throw failure }
            last["output"] = try Self.checked(output, as: "the output of \(self.agent)")
        } catch {
            last["error"] = ExactJSON(encoding: AgentError(thrown: error))
            if !self.isOver { self.setup.logger.warning("run \(self.id) of \(self.agent) failed: \(error)") }
        }
        let wasStopped = self.state.withLock { exchange(&$0.isStopped, with: true) }
        try? self.writer.send(wasStopped ? ["type": "stopped", "id": self.number] : last)
    }

    func stop() { self.state.withLock { $0.isStopped = true } }

    func receive(_ line: [UInt8], type: String) {
        guard let frame = try? JSON.decode(Frame.self, from: line), let key = frame["key"]?.string else { return }
        self.state.withLock { $0.answers[key] }?.add(frame)
    }

    // MARK: Steps

    func step<Value: Codable & Sendable>(_ step: StepIdentity, once: Bool, _ body: (RunStep) async throws -> Value)
        async throws -> RunContext.Recorded<Value>
    {
        let what = "the result of step \(step.key)"
        var start: Frame = ["kind": .string(step.kind), "once": .bool(once)]
        (start["name"], start["digest"]) = (step.name.map(ExactJSON.string), step.inputDigest.map(ExactJSON.string))
        let result = try await self.request("step", key: step.key, start) { answers in
            let answer = try await Self.answer(&answers)
            guard answer["type"] == "execute" else { return answer["value"] ?? .null }
            let running = RunStep(key: step.key, idempotencyKey: answer["idempotency_key"]?.string ?? "", output: self)
            var end: Frame = [:]
            do { end["value"] = try Self.checked(await body(running), as: what) } catch {
                try Task.checkCancellation()
                end["error"] = ExactJSON(encoding: AgentError(thrown: error))
            }
            end["usage"] = running.usage.map(Self.json)
            try self.send("end", key: step.key, end)
            _ = try await Self.answer(&answers)
            if let error = end["error"] { throw AgentError(json: error) }
            return end["value"] ?? .null
        }
        // The value always passes through JSON, so that the first execution sees what a replay will see.
        return RunContext.Recorded(key: step.key, value: try convert(result, code: "invalid_output", as: what))
    }

    func recordedResult(of key: String) async throws -> ExactJSON? {
        try await self.request("peek", key: key, [:]) { try await Self.answer(&$0)["value"] }
    }

    func sleep(for duration: Duration, as step: StepIdentity) async throws {
        _ = try await self.request("sleep", key: step.key, ["ms": duration.json]) { try await Self.answer(&$0) }
    }

    func ask(_ prompt: String, schema: ExactJSON, timeout: Duration?, as step: StepIdentity) async throws -> Answer {
        var question: Frame = ["prompt": .string(prompt), "schema": schema]
        question["timeout_ms"] = timeout?.json
        let answer = try await self.request("ask", key: step.key, question) { try await Self.answer(&$0) }
        return try convert(answer["value"] ?? .null, code: "invalid_response", as: "the answer")
    }

    // MARK: Children

    func ask<Child: Agent>(
        _ agent: Child, _ input: Child.Input, timeout: Duration?, chunks: ChunkReceiver?, in run: RunContext
    ) async throws -> Child.Output {
        let name = agent.name
        var call: Frame = ["agent": .string(name), "input": try Self.checked(input, as: "the input of \(name)")]
        call["timeout_ms"] = timeout?.json
        let output = try await self.call(call, key: run.key("agent"), chunks: chunks)
        return try convert(output, code: "invalid_output", as: "the output of \(name)")
    }

    func call(_ child: ChildCall, as step: StepIdentity) async throws -> ExactJSON {
        var call: Frame = [
            "agent": .string(child.agent), "input": try Self.checked(child.input, as: "the input of \(child.agent)"),
            "context": .object(child.variables),
        ]
        (call["session"], call["timeout_ms"]) = (child.session.map(ExactJSON.string), child.timeout?.json)
        call["budget"] = try child.budget.map { try ExactJSON($0, as: "the budget") }
        return try await self.call(call, key: step.key, chunks: nil)
    }

    private func call(_ call: Frame, key: String, chunks: ChunkReceiver?) async throws -> ExactJSON {
        try await self.request("call", key: key, call.merging(["stream": .bool(chunks != nil)]) { $1 }) { answers in
            var position = 0
            while true {
                let frame = try await Self.answer(&answers)
                if frame["type"] == "result" { return frame["value"] ?? .null }
                guard frame["step"]?.string == Self.body else { continue }
                if frame["type"] == "chunk" { try chunks?(frame["data"] ?? ExactJSON.null, position) }
                position = frame["type"] == "reset" ? 0 : position + 1
            }
        }
    }

    func detach(_ flow: FlowNode, _ input: ExactJSON, variables: [String: ExactJSON], id: String) async throws -> String
    {
        switch flow {
        case .agent(let name, _), .subflow(let name):
            return try await self.setup.client.start(
                name, body: ["input": input, "context": .object(variables)], key: id)
        default:
            throw AgentError(
                "unsupported", "in a worker, divert_to takes one agent or named flow", hint: "give that flow a name")
        }
    }

    // MARK: Events

    func yield(_ chunk: Payload) async throws {
        try self.send("chunk", key: Self.body, ["data": Self.checked(chunk, as: "a chunk of \(self.agent)")])
        try await self.writer.waitForRoom()
    }

    func report(progress: Payload) {
        if let value = try? ExactJSON(progress, as: "") { self.progress(value, key: Self.body) }
    }

    func chunk(_ text: String, key: String) {
        do { try self.send("chunk", key: key, ["data": .string(text)]) } catch {
            self.state.withLock { $0.failure = AgentError(thrown: error) }
        }
    }

    func reset(key: String) { try? self.send("reset", key: key, [:]) }

    func progress(_ value: ExactJSON, key: String) {
        if value.depth <= AgentLimits.valueDepthMax { try? self.send("progress", key: key, ["data": value]) }
    }

    // MARK: Frames

    /// Sends a frame, and gives `read` the node's answers. A step that is left early is canceled.
    private func request<Value>(
        _ type: String, key: String, _ fields: Frame, _ read: (inout Inbox<Frame>.Reader) async throws -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        let answers = Inbox<Frame>()
        // The node would end the whole worker for such a key.
        try self.state.withLock { state in
            guard 1...512 ~= key.utf8.count, key != Self.body, state.answers[key] == nil else {
                throw AgentError("invalid_argument", "the step key '\(key.prefix(64))' is too long or in use")
            }
            state.answers[key] = answers
        }
        defer { self.state.withLock { $0.answers[key] = nil } }
        try self.send(type, key: key, fields)
        var reader = Inbox.Reader(answers)
        do { return try await read(&reader) } catch {
            // The node ignores this for a step that has ended.
            try? self.send("cancel", key: key, [:])
            throw error
        }
    }

    /// The node's next frame about a step. Its `error` is thrown.
    private static func answer(_ answers: inout Inbox<Frame>.Reader) async throws -> Frame {
        guard let frame = try await answers.next() else { throw CancellationError() }
        if let error = frame["error"], error != .null { throw AgentError(json: error) }
        return frame
    }

    private func send(_ type: String, key: String, _ fields: Frame) throws {
        guard !self.isOver else { throw CancellationError() }
        try self.writer.send(fields.merging(["type": .string(type), "id": self.number, "key": .string(key)]) { $1 })
    }

    private static func checked(_ value: some Encodable, as what: String) throws -> ExactJSON {
        let json = try ExactJSON(value, as: what)
        try json.checkSize(as: what)
        return json
    }

    /// The node takes counts of up to 32 bits, and a finite cost.
    private static func json(_ usage: Usage) -> ExactJSON {
        let (tokensIn, tokensOut) = (UInt32(clamping: usage.tokensIn), UInt32(clamping: usage.tokensOut))
        let cost = usage.cost.isFinite ? usage.cost : 0
        return ["tokens_in": .integer(Int(tokensIn)), "tokens_out": .integer(Int(tokensOut)), "cost": .number(cost)]
    }
}

extension Duration {
    fileprivate var json: ExactJSON { .integer(Int(self.timerMilliseconds)) }
}
