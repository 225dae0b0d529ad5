internal import Logging
internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// One execution of a run in a worker. It tells the node of each step, and asks it unless it has a grant.
final class WorkerRun: AgentHost, StepOutput, Work {
    struct State {
        /// The node's frames for each step in progress.
        var answers: [String: Inbox<NodeFrame.Answer>] = [:]
        /// Those of the steps in progress, for the node's `describe`.
        var inputs: [String: ExactJSON] = [:]
        /// Nothing more may be sent about its steps, not even that they were canceled.
        var isStopped = false
        /// A chunk was lost or a late step was refused, so the run must not complete.
        var failure: AgentError?
        /// Gives each request that is no step a key of its own.
        var requests = 0
        var changes = StateChanges()
        /// The waits whose values other code may have recorded, until these are decoded.
        var replayed: Set<String> = []
        var patches: [String: (task: Task<Void, Never>, answer: Result<Bool, any Error>?)] = [:]
        /// The steps to undo that the function has not passed yet.
        var unpassed: Set<String> = []
        var undos: [String: Undo] = [:]
        /// The keys of the steps that have received a signal, in order.
        var received: [String] = []
        /// The keys of the journal's steps that the function has asked for, and canceled.
        var abandoned: [String] = []
        /// The keys of the steps whose closures have neither returned nor been canceled.
        var executing: Set<String> = []
        var grant = HeldGrant()
    }

    let start: NodeFrame.Run
    let setup: WorkerSetup
    let state = Mutex(State())
    /// Fires when a patch has its answer, or a step to undo has been passed.
    let progressed = Signal(period: .seconds(60))
    /// Nil if the node gives no order, because the run is ephemeral or has continued without one.
    let sequencer: Sequencer?
    private let derivesKeys: Bool
    private let number: Int
    private let writer: any FrameSink

    init(
        _ number: Int, _ frame: NodeFrame.Run, derivesKeys: Bool = false, writer: any FrameSink,
        setup: WorkerSetup
    ) {
        self.start = frame
        self.number = number
        self.derivesKeys = derivesKeys
        self.writer = writer
        self.setup = setup
        // Unchanged code only waits for something outside its steps. Changed code may never ask for the step.
        let seconds = frame.changed == true || setup.checks != nil ? 2 : 8
        self.sequencer = frame.order.map { Sequencer($0, replaySeconds: seconds) { try? writer.send($0, id: number) } }
    }

    var id: String { self.start.run }
    var agent: String { self.start.agent }
    var session: String? { self.start.session }
    var input: ExactJSON { self.start.input }
    /// Without the note that Python sends beside an input.
    var variables: [String: ExactJSON] { self.start.context.filter { $0.key != "$exact" } }
    var worker: WorkerRun? { self }
    var isOver: Bool { self.state.withLock { $0.isStopped } }

    func serve() async {
        var last = WorkerFrame.Outcome()
        do {
            if let keys = self.start.undo {
                try await self.undo(keys) { _ = try? await self.outcome() }
            } else {
                last = try await self.outcome()
            }
        } catch {
            let failure = AgentError(thrown: error)
            last.error = FrameFailure(failure)
            last.step = failure.step
            if !self.isOver, self.setup.checks == nil {
                self.setup.logger.warning("run \(self.id) of \(self.agent) failed: \(error)")
            }
        }
        // The node may not have matched these steps yet, and would stall a run that ends without them.
        for key in self.state.withLock({ $0.abandoned }) { self.skip(key) }
        let wasStopped = self.state.withLock { exchange(&$0.isStopped, with: true) }
        last.clock = HeldGrant.clock
        try? self.writer.send(wasStopped ? .stopped : .finish(last), id: self.number)
        for task in self.state.withLock({ $0.patches.values.map(\.task) }) {
            task.cancel()
            await task.value
        }
    }

    private func outcome() async throws -> WorkerFrame.Outcome {
        guard let agent = self.setup.agents[self.agent] else {
            throw AgentError(.notFound, "this worker has no agent '\(self.agent)'")
        }
        var outcome = WorkerFrame.Outcome()
        do {
            func function() async throws -> Payload {
                try await ClientCalls.recording(in: self) {
                    try await agent.execute(converting: self.input, in: RunContext(self))
                }
            }
            let output =
                if let sequencer = self.sequencer { try await sequencer.run(function) } else { try await function() }
            outcome.output = try Self.checked(output, as: "the output of \(self.agent)")
        } catch let next as ContinueAsNew {
            outcome.next = .init(input: try Self.checked(next.input, as: "the next input of \(self.agent)"))
        }
        if let failure = self.state.withLock({ $0.failure }) { throw failure }
        outcome.files = self.state.withLock { $0.changes.files.isEmpty ? nil : $0.changes.files }
        return outcome
    }

    func stop() { self.state.withLock { $0.isStopped = true } }

    func receive(_ line: [UInt8], type: String) {
        guard let frame = try? JSON.decode(NodeFrame.self, from: line) else { return }
        self.sequencer?.receive(frame)
        if case .describe(let key, let wantsInput) = frame { self.describe(key, withInput: wantsInput) }
        guard case .answer(let key, let answer) = frame else { return }
        self.state.withLock { state in
            if self.start.changed == true, case .result(let result) = answer, result.replayed == true {
                state.replayed.insert(key)
            }
            if case .result(let result) = answer, let files = result.files { state.changes.replay(files) }
            return state.answers[key]
        }?.add(answer)
    }

    /// The node waits for the answer, so it gets one also without an input.
    private func describe(_ key: String, withInput: Bool) {
        let input = self.state.withLock { withInput ? $0.inputs[key] : nil }.flatMap { try? Self.checked($0, as: "") }
        let fields: ExactJSON = ["input": input ?? .null]
        guard let description = try? convert(fields, to: WorkerFrame.Description.self, code: .invalidValue, as: "")
        else { return }
        try? self.send(.described(key: key, description))
    }

    // MARK: Steps

    func step<Value: Codable & Sendable>(
        _ step: StepIdentity, options: StepOptions, _ body: (RunStep) async throws -> Value
    )
        async throws -> RunContext.Recorded<Value>
    {
        let what = "the result of step \(step.key)"
        var start = WorkerFrame.Step(step, once: options.once)
        start.of = options.firstTry
        // Only the node knows what the earlier tries have sent.
        start.eager = start.of != nil && self.start.keepsAnswers == true ? true : nil
        start.undo = options.isUndoable ? true : nil
        if step.key.hasPrefix(ClientCalls.prefix) { start.eager = true }
        if let earlier = self.start.earlier, let text = step.input?.canonical, text.contains(self.id.prefix(8)) {
            start.earlier = earlier.map { step.inputDigest(of: text.replacing(run: self.id, with: $0)) }
        }
        if let input = step.input { self.state.withLock { $0.inputs[step.key] = input } }
        defer { if step.input != nil { self.state.withLock { $0.inputs[step.key] = nil } } }
        let value: Value = try await self.request(.step(key: step.key, start), key: step.key) { answers in
            let answer = try await Self.answer(&answers)
            guard case .execute(let order) = answer else {
                // A result is recorded only if it decodes, so the type has changed if it does not now.
                self.state.withLock { _ = $0.replayed.insert(step.key) }
                return try await self.decode(answer.value ?? .null, of: step.key, code: .invalidOutput, as: what)
            }
            // Another task of the function may have blocked this one until after the stop.
            guard !self.isOver else { throw CancellationError() }
            let running = RunStep(key: step.key, idempotencyKey: order.idempotencyKey, output: self)
            let earlier = order.requests
            let origin = ["step", earlier?.run ?? self.id, earlier?.key ?? step.key, order.idempotencyKey]
            let keys = DerivedKeys(passing: earlier?.failed ?? []) { [derives = self.derivesKeys] in
                derives ? origin : nil
            }
            var end = WorkerFrame.Outcome()
            let result: Result<Value, AgentError>
            do {
                // The value passes through JSON, so that the first execution sees what a replay will see.
                let value = try await self.callClosure(of: running) {
                    try await keys.deriving {
                        guard self.sequencer != nil else { return try await body(running) }
                        return try await withExecutor(globalConcurrentExecutor) { try await body(running) }
                    }
                }
                let json = try Self.checked(ExactJSON(unchecked: value, as: what), as: what)
                let read: Value = try convert(json, code: .invalidOutput, as: what)
                try readBack(value, as: what) { _ in read }
                result = .success(read)
                end.value = json
            } catch {
                try Task.checkCancellation()
                let failure = AgentError(thrownInStep: error)
                result = .failure(failure)
                end.error = FrameFailure(failure)
                // The person who settles the step needs to see what it has worked on.
                if options.once, failure.exactDetails?["outcome"] == "unknown" {
                    end.input = step.input.flatMap { try? Self.checked($0, as: "") }
                }
            }
            end.files = running.files.withLock { $0 }.map { files in
                self.state.withLock { $0.changes.record(files.keys) }
            }
            let isOutermost = StateChanges.step == nil
            let reads = self.state.withLock { $0.changes.recordReads(isOutermost: isOutermost) }
            if !reads.isEmpty { end.files = reads.merging(end.files ?? [:]) { $1 } }
            end.usage = running.usage.map(FrameUsage.init)
            end.keyed = running.hasReadKey ? true : nil
            end.failedRequests = self.start.keepsAnswers == true ? keys.failedRequests : nil
            end.clock = HeldGrant.clock
            try self.send(.end(key: step.key, end))
            _ = try await Self.answer(&answers)
            return try result.get()
        }
        return RunContext.Recorded(key: step.key, value: value)
    }

    func recordedResult(of key: String) async throws -> ExactJSON? {
        // It takes a turn in either case, so that tasks interleave as they will in a replay.
        guard self.sequencer?.ended.contains(key) != false else { return try await self.lookUp { nil } }
        return try await self.request(.request(key: key, .peek), key: key) { answers in
            guard case .result(let result)? = try await answers.next() else { return nil }
            if let failure = result.error { throw failure.error }
            return result.value ?? .null
        }
    }

    func receive(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> ExactJSON {
        let input = try await self.result(of: .receive(WorkerFrame.Receive(name, timeout: timeout)), key: step.key)
        self.state.withLock { $0.received.append(step.key) }
        return input ?? .null
    }

    /// Without an order, each goes to the front of the queue, so the newest goes first. The node gives none back twice.
    func returnSignals(below scopes: [String]) async {
        let keys = self.state.withLock { $0.received }.filter { scopes.contains(where: $0.hasPrefix) }
        for key in self.sequencer == nil ? keys.reversed() : keys {
            try? self.send(.cancel(key: key))
        }
    }

    func sleep(for duration: Duration, as step: StepIdentity) async throws {
        _ = try await self.result(of: .sleep(milliseconds: duration.timerMilliseconds), key: step.key)
    }

    func ask(_ prompt: String, schema: ExactJSON, timeout: Duration?, approvers: Approvers?, as step: StepIdentity)
        async throws -> Answer
    {
        var frame = WorkerFrame.Ask(prompt, schema: schema, timeout: timeout)
        frame.isForEndUser = approvers?.endUser
        frame.approvers = approvers?.names
        frame.excludesOwner = approvers?.excludesOwner == true ? true : nil
        let answer = try await self.result(of: .ask(frame), key: step.key)
        return try convert(answer ?? .null, code: .invalidResponse, as: "the answer")
    }

    func requestKey(_ kind: String) -> String {
        "\(kind):\(self.state.withLock { exchange(&$0.requests, with: $0.requests + 1) })"
    }

    func files() async throws -> [InputFile] {
        var files: [InputFile] = []
        for (index, file) in (self.start.files ?? []).enumerated() {
            let content = try await self.result(of: .file(index: index), key: self.requestKey("file"))
            guard let bytes = content?.string.flatMap(Base64.decode) else {
                throw AgentError(.invalidResponse, "the node has not sent the file \(file.name)")
            }
            files.append(InputFile(name: file.name, bytes: bytes, mediaType: file.mediaType))
        }
        return files
    }

    // MARK: Children

    func become(_ name: String, _ input: some Encodable & Sendable, in run: RunContext) -> Payload? { nil }

    func ask<Child: Agent>(
        _ agent: Child, _ input: Child.Input, timeout: Duration?, chunks: ChunkReceiver?, in run: RunContext
    ) async throws -> Child.Output {
        let name = agent.name
        let what = "the input of \(name)"
        let json = try Self.checked(ExactJSON(unchecked: input, as: what), as: what)
        let call = WorkerFrame.Call(name, input: json, timeout: timeout)
        let key = run.key("agent")
        if self.isNew(key) { try json.check(isFormOf: input, as: what) }
        let output = try await self.call(call, key: key, chunks: chunks)
        return try await self.decode(output, of: key, code: .invalidOutput, as: "the output of \(name)")
    }

    func call(_ child: ChildCall, as step: StepIdentity) async throws -> ExactJSON {
        var call = WorkerFrame.Call(
            child.agent, input: try Self.checked(child.input, as: "the input of \(child.agent)"), timeout: child.timeout
        )
        call.context = child.variables
        call.session = child.session
        call.budget = child.budget
        call.earlierTries = child.earlierTries.isEmpty ? nil : child.earlierTries
        // A cost that is not finite cannot be sent.
        _ = try child.budget.map { try ExactJSON(unchecked: $0, as: "the budget") }
        return try await self.call(call, key: step.key, chunks: nil)
    }

    func warn(_ message: String, at step: String?) async { try? self.send(.warn(key: step, message: message)) }

    private func call(_ call: WorkerFrame.Call, key: String, chunks: ChunkReceiver?) async throws -> ExactJSON {
        var call = call
        // The chunks of a child that the function has got past are in the notes, or in its output.
        call.stream = chunks != nil && self.start.order.map { $0.ended.prefix($0.seen).contains(key) } != true
        let sequencer = self.taskSequencer?.isExact == true ? self.sequencer : nil
        return try await self.request(.request(key: key, .call(call)), key: key, chunks: chunks) { answers in
            // Each run that continues the child has a body of its own.
            var position = 0
            var starts = [String: Int]()
            func isBody(_ step: String) -> Bool { step == WorkerFrame.body || step.hasSuffix(":" + WorkerFrame.body) }
            while true {
                switch try await Self.answer(&answers) {
                case .result(let result): return result.value ?? .null
                case .chunk(let step?, let data) where isBody(step):
                    starts[step] = starts[step] ?? position
                    if let sequencer {
                        sequencer.add(chunk: data, at: position, of: key)
                    } else {
                        try chunks?(data, position)
                    }
                    position += 1
                case .reset(let step?): position = starts[step] ?? position
                default: break
                }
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
                .unsupported, "in a worker, divert_to takes one agent or named flow", hint: "give that flow a name")
        }
    }

    // MARK: Events

    func yield(_ chunk: Payload) async throws {
        try self.send(.output(key: WorkerFrame.body, .chunk(Self.checked(chunk, as: "a chunk of \(self.agent)"))))
        try await self.writer.waitForRoom()
    }

    func report(progress: Payload) {
        if let value = try? ExactJSON(unchecked: progress, as: "") { self.progress(value, key: WorkerFrame.body) }
    }

    func chunk(_ text: String, key: String) {
        do { try self.send(.output(key: key, .chunk(.string(text)))) } catch {
            self.state.withLock { $0.failure = AgentError(thrown: error) }
        }
    }

    func reset(key: String) { try? self.send(.output(key: key, .reset)) }

    func progress(_ value: ExactJSON, key: String) {
        if value.depth <= AgentLimits.valueDepthMax { try? self.send(.output(key: key, .progress(value))) }
    }

    // MARK: Frames

    func result(of request: WorkerFrame.Request, key: String) async throws -> ExactJSON? {
        try await self.request(.request(key: key, request), key: key) { try await Self.answer(&$0).value }
    }

    /// Whether the journal is known to lack this step. A value that it has recorded is not refused in a replay.
    func isNew(_ key: String) -> Bool {
        self.sequencer.map { !$0.open.contains(key) && !$0.ended.contains(key) } ?? self.start.ephemeral
    }

    /// Nil in the closure of a step, which a replay skips.
    private var taskSequencer: Sequencer? { StateChanges.step == nil ? self.sequencer : nil }

    /// Reads something that has no position. The function sees no other outcome meanwhile.
    func lookUp<Value>(_ read: () async throws -> Value) async throws -> Value {
        try Task.checkCancellation()
        guard let sequencer = self.taskSequencer else { return try await read() }
        return try await sequencer.ordered(RequestQueue.Request(), read)
    }

    /// Sends a frame, and gives `read` the node's answers. A step that is left early is canceled.
    private func request<Value>(
        _ frame: WorkerFrame, key: String, chunks: ChunkReceiver? = nil,
        _ read: (inout Inbox<NodeFrame.Answer>.Reader) async throws -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        try self.checkOuterStep(of: frame, key: key)
        let answers = Inbox<NodeFrame.Answer>()
        // The node would end the whole worker for such a key.
        try self.state.withLock { state in
            guard 1...WorkerFrame.keyBytesMax ~= key.utf8.count, key != WorkerFrame.body, state.answers[key] == nil
            else {
                throw AgentError(.invalidArgument, "the step key '\(key.prefix(64))' is too long or in use")
            }
            state.answers[key] = answers
        }
        defer { self.state.withLock { $0.answers[key] = nil } }
        var isSent = false
        func answer() async throws -> Value {
            if case .step(_, let step) = frame { try self.begin(step, key: key, answers) } else { try self.send(frame) }
            isSent = true
            var reader = Inbox.Reader(answers)
            return try await read(&reader)
        }
        let receiver: ChunkReceiver = { chunk, index in
            do { try chunks?(chunk, index) } catch {
                answers.finish(throwing: error)
                throw error
            }
        }
        do {
            guard let sequencer = self.taskSequencer, !key.hasPrefix(ClientCalls.prefix) else {
                return try await answer()
            }
            switch frame {
            // `patched` takes the turn, in each branch that waits for the answer.
            case .request(_, .patch): return try await answer()
            case .request(_, .peek), .request(_, .file), .request(_, .history): return try await self.lookUp(answer)
            default: return try await sequencer.ordered(RequestQueue.Request(key: key, receiver: receiver), answer)
            }
        } catch {
            self.cancel(frame, key: key, isSent: isSent)
            throw (error as? AgentError)?.thrown(by: key) ?? error
        }
    }

    /// Sends a step's frame. Under a grant, it answers in place of the node.
    private func begin(_ step: WorkerFrame.Step, key: String, _ answers: Inbox<NodeFrame.Answer>) throws {
        if !self.isOver { self.sequencer?.sendNote() }
        let isNew = self.sequencer != nil && self.isNew(key)
        let notes = self.sequencer?.sentNotes ?? 0
        let order = self.state.withLock {
            isNew ? $0.grant.execute(step, key: key, of: self.start, open: $0.answers.count - 1, notes: notes) : nil
        }
        var step = step
        step.begun = order == nil ? nil : true
        step.clock = HeldGrant.clock
        try self.send(.step(key: key, step))
        if let order { answers.add(.execute(order)) }
    }

    /// The node ignores this for a step that has ended, except that it takes back a signal.
    private func cancel(_ frame: WorkerFrame, key: String, isSent: Bool) {
        let isKnown = self.sequencer.map { $0.open.contains(key) || $0.ended.contains(key) } ?? false
        guard isSent || isKnown else { return }
        // The node cancels a step of an earlier execution only once this one has asked for it.
        if !isSent { try? self.send(frame) }
        if isKnown, Task.isCancelled { self.state.withLock { $0.abandoned.append(key) } }
        try? self.send(.cancel(key: key))
    }

    /// The node's next frame about a step. Its `error` is thrown.
    private static func answer(_ answers: inout Inbox<NodeFrame.Answer>.Reader) async throws -> NodeFrame.Answer {
        while let answer = try await answers.next() {
            // The error or the winner that canceled the step is replayed too, and cancels it again.
            if case .canceled = answer { continue }
            // A retry has copied the step, and executes it anew.
            if case .absent = answer { continue }
            if case .result(let result) = answer, let failure = result.error { throw failure.error }
            return answer
        }
        throw CancellationError()
    }

    func send(_ frame: WorkerFrame) throws {
        guard !self.isOver else { throw CancellationError() }
        switch frame {
        case .step, .request, .cancel: self.sequencer?.sendNote()
        default: break
        }
        if case .cancel = frame { self.state.withLock { $0.grant.cancels += 1 } }
        try self.writer.send(frame, id: self.number)
    }

    private static func checked(_ value: some Encodable, as what: String) throws -> ExactJSON {
        let json = try ExactJSON(value, as: what)
        try json.checkSize(as: what)
        return json
    }
}

extension NodeFrame.Answer {
    /// Nil unless it is a result.
    fileprivate var value: ExactJSON? { if case .result(let result) = self { result.value ?? .null } else { nil } }
}
