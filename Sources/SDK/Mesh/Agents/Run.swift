internal import MeshAPI
public import MeshRuns

/// A run that has been started, in this process or on a mesh. As a sequence, it is the events of its whole call tree.
///
/// The sequence ends with the run, and then throws the run's error if it has one. A slow reader does not slow the run.
/// In one process, each event can be read once.
public struct Run<Output: Codable & Sendable>: AsyncSequence, Sendable {
    /// Reads the events in order.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var source: any EventSource
        fileprivate var batch = [AgentEvent]().makeIterator()

        /// The next event, or nil after the last.
        public mutating func next() async throws -> AgentEvent? {
            if let event = self.batch.next() { return event }
            self.batch = try await self.source.take().makeIterator()
            return self.batch.next()
        }
    }

    let handle: any RunHandle
    /// The keys of the completed steps that the run does not keep, if `retry` has returned it.
    public internal(set) var discards: [String] = []

    /// The run's id.
    public var id: String { self.handle.id }

    /// Waits for the run's end. It throws the run's `AgentError`, which has the code `canceled` after an abort.
    ///
    /// After `continueAsNew` it is the output of the last run. Canceling the waiting task aborts a run in this
    /// process. A run on a mesh continues.
    public var output: Output {
        get async throws {
            try convert(try await self.handle.output(), code: .invalidOutput, as: "the output of run \(self.id)")
        }
    }

    /// The run's state at this moment. After `continueAsNew` it is that of the latest run.
    public var status: RunStatus { get async throws { try await self.handle.state().status } }

    /// The open questions of the run and its descendants.
    public var questions: [Question] { get async throws { try await self.handle.state().questions } }

    /// The same run, whose events go on after `continueAsNew`. In one process they always do.
    public var following: Run {
        guard var remote = self.handle as? RemoteRun else { return self }
        remote.follows = true
        return Run(handle: remote, discards: self.discards)
    }

    /// Starts reading the events.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: self.handle.events()) }

    /// Cancels the run with all its children, and waits until it has ended. A run that has ended stays as it is.
    public func abort() async throws { try await self.handle.abort() }

    /// Answers a question. Its id may be left out while only one is open.
    public func resume(with answer: some Encodable, question: String? = nil, by: String? = nil, comment: String? = nil)
        async throws
    {
        let answer = Answer(try ExactJSON(answer, as: "the answer"), by: by, comment: comment)
        try await self.handle.resume(answer, question: question)
    }

    /// Sends a signal, which is kept until the run receives it. A run that has ended throws `conflict`.
    public func signal(_ name: String, with input: some Encodable) async throws {
        try checkName(name, of: "a signal")
        try await self.handle.signal(name, input: ExactJSON(input, as: "the input of the signal"))
    }
}

/// Where a `Run` executes.
protocol RunHandle: Sendable {
    var id: String { get }
    func events() -> any EventSource
    func output() async throws -> Payload
    func state() async throws -> (status: RunStatus, questions: [Question])
    func abort() async throws
    func resume(_ answer: Answer, question: String?) async throws
    func signal(_ name: String, input: ExactJSON) async throws
}

protocol EventSource {
    /// Waits for events. After the last one it returns none, or throws.
    mutating func take() async throws -> [AgentEvent]
}

extension Inbox<AgentEvent>: EventSource {}
