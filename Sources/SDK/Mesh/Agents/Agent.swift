internal import MeshAPI
public import MeshRuns

/// A named function with typed input and output.
///
/// ```swift
/// struct Shout: Agent {
///     func execute(_ text: String, in run: RunContext) -> String { text.uppercased() }
/// }
/// ```
///
/// An ``AgentSystem`` runs agents in this process. A ``MeshWorker`` attaches them to a mesh, where `execute` starts again
/// from the top after a crash and gets the results of its recorded steps back. Callers receive any error as an
/// `AgentError`.
public protocol Agent<Input, Output>: Sendable {
    /// What the agent takes.
    associatedtype Input: Codable & Sendable
    /// What the agent returns.
    associatedtype Output: Codable & Sendable

    /// Up to 63 letters, digits and `_.-`. The default is the name of the type.
    var name: String { get }
    /// What callers can know of the agent.
    var card: AgentCard { get }
    /// How long a run may take. The default is no limit.
    var timeout: Duration? { get }
    /// Its rate and concurrency on a mesh. The default is no limit.
    var runLimits: RunLimits { get }
    /// Whether a run is also undone when it fails, together with its completed children. The default is false.
    var undoesOnFailure: Bool { get }
    /// The agents that this one calls. They are registered together with it.
    var callees: [any Agent] { get }

    /// Does the work of one run.
    func execute(_ input: Input, in run: RunContext) async throws -> Output
}

extension Agent {
    /// The name of the type.
    public var name: String { "\(Self.self)" }
    /// A card without a description.
    public var card: AgentCard { AgentCard() }
    /// No limit.
    public var timeout: Duration? { nil }
    /// No limit.
    public var runLimits: RunLimits { RunLimits() }
    /// False.
    public var undoesOnFailure: Bool { false }
    /// None.
    public var callees: [any Agent] { [] }

    /// Pairs the agent with an input, for `sequence`, `race` and `zip`. Nothing runs yet.
    public func callAsFunction(_ input: Input) -> AgentCall<Output> {
        AgentCall { try await $0.ask(self, input) }
    }

    /// For a caller that knows only the agent's name.
    func execute(converting input: some Encodable, in run: RunContext) async throws -> Payload {
        try await self.execute(convert(input, code: .invalidInput, as: "the input of \(self.name)"), in: run)
    }
}

/// An agent whose `execute` returns a stream. Each element becomes a `chunk` event, and the output is the list of them.
public protocol StreamingAgent: Agent where Output == [Chunks.Element] {
    /// What the agent takes.
    associatedtype Input
    /// The stream that `execute` returns.
    associatedtype Chunks: AsyncSequence where Chunks.Element: Codable & Sendable

    /// Returns the chunks of one run.
    func execute(_ input: Input, in run: RunContext) async throws -> Chunks
}

extension StreamingAgent {
    /// Passes the stream's elements on to the run's readers, and returns all of them.
    @_disfavoredOverload
    public func execute(_ input: Input, in run: RunContext) async throws -> [Chunks.Element] {
        let host = try run.agentHost
        var output: Output = []
        let chunks: Chunks = try await self.execute(input, in: run)
        for try await chunk in chunks {
            try Task.checkCancellation()
            try await host.yield(chunk)
            output.append(chunk)
            // A stream that never suspends would keep its readers from running.
            if output.count.isMultiple(of: 1_024) { await Task.yield() }
        }
        // Most streams end without an error when their task is canceled.
        try Task.checkCancellation()
        return output
    }
}

/// An agent that is a closure.
public struct FunctionAgent<Input: Codable & Sendable, Output: Codable & Sendable>: Agent {
    /// The name by which others call it.
    public let name: String
    /// What callers can know of it.
    public let card: AgentCard
    /// Whether a run is also undone when it fails, together with its completed children.
    public var undoesOnFailure = false
    /// Its rate and concurrency on a mesh.
    public var runLimits = RunLimits()
    private let body: @Sendable (Input, RunContext) async throws -> Output
    /// Tells two closures with the same name apart.
    private let place: String

    /// Creates an agent from a closure.
    public init(
        _ name: String, card: AgentCard = AgentCard(), file: String = #fileID, line: Int = #line,
        body: @escaping @Sendable (Input, RunContext) async throws -> Output
    ) {
        self.name = name
        self.card = card
        self.body = body
        self.place = "\(file):\(line)"
    }

    /// Calls the closure.
    public func execute(_ input: Input, in run: RunContext) async throws -> Output { try await self.body(input, run) }
}

/// Stands for an agent that is defined elsewhere: in YAML, in Python, or among the agents of an ``AgentSystem``.
public struct AgentReference<Input: Codable & Sendable, Output: Codable & Sendable>: Agent, Reference {
    /// The name of the agent that it stands for.
    public let name: String

    /// Refers to the agent with this name. Its input and output are converted through JSON.
    public init(_ name: String) { self.name = name }

    /// Runs the agent that it stands for.
    public func execute(_ input: Input, in run: RunContext) async throws -> Output {
        guard let output = try await run.agentHost.become(self.name, input, in: run) else {
            return try await run.ask(self, input)
        }
        return try convert(output, code: .invalidOutput, as: "the output of \(self.name)")
    }
}

/// An agent that has no code here, and is therefore never registered.
protocol Reference {}

/// An agent with its input. Write it as `agent(input)`.
public struct AgentCall<Output: Sendable>: Sendable {
    let run: @Sendable (RunContext) async throws -> Output
}

/// What callers can know of an agent.
public struct AgentCard: Hashable, Sendable {
    /// What the agent does, for people and models.
    public var description: String
    /// Words to find it by, such as its skills.
    public var tags: [String]
    /// The JSON Schema that a mesh checks inputs against. Nil derives it from strings, numbers and their lists.
    public var inputSchema: JSONValue?
    /// The JSON Schema of the output, with the same default.
    public var outputSchema: JSONValue?

    /// Creates a card.
    public init(
        description: String = "", tags: [String] = [], inputSchema: JSONValue? = nil, outputSchema: JSONValue? = nil
    ) {
        self.description = description
        self.tags = tags
        self.inputSchema = inputSchema
        self.outputSchema = outputSchema
    }
}
