internal import MeshAPI
public import MeshRuns
internal import Synchronization

// Steps and children with Swift's types. No function here returns or throws before its children have been canceled.
extension RunContext {
    /// Executes `body` at least once, and on a mesh records its result or its error once.
    ///
    /// - Parameters:
    ///   - name: says what the step does, such as `search`.
    ///   - input: what the step works on. A retry recognizes the step by it, and a replay stalls if it differs.
    ///   - once: after a crash during `body`, the step fails with `outcome_unknown` instead of executing again.
    ///   - body: the work. It must not use the run's context, since a replay skips it.
    @discardableResult
    public func step<Value: Codable & Sendable>(
        _ name: String, input: (any Encodable & Sendable)? = nil, once: Bool = false,
        _ body: (RunStep) async throws -> Value
    ) async throws -> Value {
        try await self.host.step(self.identity(of: self.stable(name), input: input), once: once, body).value
    }

    func identity(of name: String, input: Payload?) throws(AgentError) -> StepIdentity {
        guard let input else { return self.start(name) }
        return self.start(name, input: try ExactJSON(unchecked: input, as: "the input of the step \(name)"))
    }

    /// Sends a `progress` event to the run's readers. It is not recorded.
    public func progress(_ value: some Encodable & Sendable) { try? self.agentHost.report(progress: value) }

    /// Fetches the images and documents that came with the run's input. In one process there are none.
    public func files() async throws -> [InputFile] { try await self.worker?.files() ?? [] }

    /// Waits for a person's answer. After `timeout` it throws `question_expired`.
    public func askPerson<Value: Decodable>(
        _ prompt: String, for type: Value.Type = Value.self, timeout: Duration? = nil
    ) async throws -> Value {
        try await self.answer(to: prompt, as: type, timeout: timeout, from: nil)
    }

    /// Waits for the answer of one of the `approvers`. In one process, which has no credentials, any code may answer.
    public func askPerson<Value: Decodable>(
        _ prompt: String, for type: Value.Type = Value.self, timeout: Duration? = nil, approvers: Approvers
    ) async throws -> Value {
        try await self.answer(to: prompt, as: type, timeout: timeout, from: approvers.checked())
    }

    private func answer<Value: Decodable>(
        to prompt: String, as type: Value.Type, timeout: Duration?, from approvers: Approvers?
    ) async throws -> Value {
        let key = self.key("question")
        let answer = try await self.ask(
            prompt, schema: ExactJSON.schema(of: type), timeout: timeout, approvers: approvers, key: key)
        return try await self.agentHost.decode(answer.exactInput, of: key, code: .invalidInput, as: "the answer")
    }

    /// Runs an agent as a child, and returns its output.
    ///
    /// On a mesh the child is called by its name, so some worker must have registered it. `timeout` applies if it is
    /// shorter than the child's own.
    public func ask<Child: Agent>(_ agent: Child, _ input: Child.Input, timeout: Duration? = nil) async throws
        -> Child.Output
    {
        try await self.agentHost.ask(agent, input, timeout: timeout, chunks: nil, in: self)
    }

    /// Runs the calls concurrently, and returns their outputs in order. The first error cancels the others.
    public func sequence<Output>(_ calls: [AgentCall<Output>], concurrency: Int = 128) async throws -> [Output] {
        try await self.all(calls, concurrency: concurrency) { try await $0.run($1) }
    }

    /// Runs an agent for each input, as `sequence` does.
    public func traverse<Child: Agent>(_ inputs: [Child.Input], through agent: Child, concurrency: Int = 128)
        async throws -> [Child.Output]
    {
        try await self.all(inputs, concurrency: concurrency) { try await $1.ask(agent, $0) }
    }

    /// Returns the output of the call that succeeds first, and cancels the others.
    ///
    /// If all fail, it throws the first error. A race without calls throws `invalid_argument`.
    public func race<Output>(_ calls: [AgentCall<Output>], until end: RaceEnd = .firstSuccess) async throws -> Output {
        try await self.race(calls, until: end) { try await $0.run($1) }
    }

    /// Runs two calls concurrently. An error of one cancels the other.
    public func zip<First, Second>(_ first: AgentCall<First>, _ second: AgentCall<Second>) async throws
        -> (First, Second)
    {
        let halves: [(First?, Second?)] = try await self.all([true, false]) {
            (isFirst: Bool, branch: RunContext) -> (First?, Second?) in
            if isFirst { return (try await first.run(branch), nil) }
            let output = try await second.run(branch)
            return (nil, output)
        }
        guard let left = halves[0].0, let right = halves[1].1 else { preconditionFailure("a branch has no output") }
        return (left, right)
    }

    /// Runs a streaming agent as a child, and gives `body` its chunks as they arrive.
    ///
    /// The child is canceled if `body` ends before it. The child's error is thrown by the sequence.
    public func stream<Child: Agent, Chunk: Codable & Sendable, Value>(
        _ agent: Child, _ input: Child.Input, _ body: (ChunkSequence<Chunk>) async throws -> Value
    ) async throws -> Value where Child.Output == [Chunk] {
        let host = try self.agentHost
        let branch = self.branch()
        let chunks = ChunkBuffer<Chunk>()
        // A replay gets nothing from a canceled child, so the chunks up to that point are recorded.
        let early = branch.start("stream", name: agent.name)
        let failed = branch.start("failed_stream", name: agent.name)
        let what = "a chunk of \(agent.name)"
        if let recorded = try await host.recordedResult(of: early.key),
            host.replaying?.keepsOrder(until: early.key) != true
        {
            branch.skipRest()
            chunks.finish(with: try await host.decode(recorded, of: early.key, code: .invalidOutput, as: what))
            return try await body(ChunkSequence(inbox: chunks.inbox))
        }
        return try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                let receiver: AgentHost.ChunkReceiver = {
                    chunks.add(try convert($0, code: .invalidOutput, as: what), at: $1)
                }
                do {
                    chunks.finish(with: try await host.ask(agent, input, timeout: nil, chunks: receiver, in: branch))
                } catch {
                    // A replay gets only the error of a failed child, so its chunks are recorded too.
                    let seen: [Chunk] = chunks.unfinished ?? []
                    let recorded = try? await host.step(failed, once: false) { _ in seen }
                    chunks.finish(with: recorded?.value ?? [], throwing: error)
                }
            }
            defer {
                group.cancelAll()
                branch.skipRest()
            }
            let result: Result<Value, any Error>
            do { result = .success(try await body(ChunkSequence(inbox: chunks.inbox))) } catch {
                result = .failure(error)
            }
            if let seen = chunks.unfinished, !Task.isCancelled {
                _ = try await host.step(early, once: false) { _ in seen }
            }
            return try result.get()
        }
    }
}

/// The chunks of a child. Read it in one task, inside the closure that received it.
public struct ChunkSequence<Element: Sendable>: AsyncSequence, Sendable {
    /// Reads the chunks in order.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var reader: Inbox<Element>.Reader

        /// The next chunk, or nil after the last.
        public mutating func next() async throws -> Element? { try await self.reader.next() }
    }

    fileprivate let inbox: Inbox<Element>

    /// Starts reading.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(reader: Inbox.Reader(self.inbox)) }
}

/// Gives the reader each position of a child's stream once.
private final class ChunkBuffer<Chunk: Sendable>: Sendable {
    let inbox = Inbox<Chunk>()
    /// Nil once the child has ended.
    private let seen = Mutex<[Chunk]?>([])

    var unfinished: [Chunk]? { self.seen.withLock { $0 } }

    func add(_ chunk: Chunk, at position: Int) {
        let isNew = self.seen.withLock { seen in
            guard seen?.count == position else { return false }
            seen?.append(chunk)
            return true
        }
        if isNew { self.inbox.add(chunk) }
    }

    func finish(with output: [Chunk], throwing error: (any Error)? = nil) {
        for chunk in output.dropFirst(self.seen.withLock { $0.take()?.count ?? 0 }) { self.inbox.add(chunk) }
        self.inbox.finish(throwing: error)
    }
}
