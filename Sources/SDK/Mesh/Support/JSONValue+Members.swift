public import MeshAPI
public import MeshRuns

// The members of shared types that take or give JSON. Each has a `package` twin with `ExactJSON`. A property here hides
// its twin within this module, so the twin has a second name that begins with `exact`.

extension AgentError {
    /// Creates an error with details.
    public init(_ code: String, _ message: String, hint: String = "", details: JSONValue?) {
        self.init(code, message, hint: hint)
        self.details = details
    }

    /// Creates an error that names the pause before the next try, in place of that of the ``RetryPolicy``.
    public init(_ code: String, _ message: String, hint: String = "", retryAfter: Duration) {
        self.init(code, message, hint: hint)
        self.name(pause: retryAfter)
    }

    /// For an exception in a worker: its `type`, `traceback` and `node`.
    public var details: JSONValue? {
        get { self.exactDetails.map(JSONValue.init) }
        set { self.exactDetails = newValue?.exact }
    }
}

extension RunContext {
    /// The run's input, as JSON.
    public var input: JSONValue { JSONValue(self.exactInput) }
    /// The request's `context`.
    public var variables: [String: JSONValue] { self.exactVariables.mapValues(JSONValue.init) }

    /// Runs the agent with this name as a child, and returns its output. The run parks if that takes long.
    ///
    /// `timeout` applies to the child if it is shorter than the child's own.
    public func call(
        _ agent: String, _ input: JSONValue, variables: [String: JSONValue] = [:], session: String? = nil,
        timeout: Duration? = nil, budget: Budget? = nil, key: String? = nil
    ) async throws -> JSONValue {
        let output: ExactJSON = try await self.call(
            agent, input.exact, variables: variables.mapValues(\.exact), session: session, timeout: timeout,
            budget: budget, key: key)
        return JSONValue(output)
    }

    /// Waits for a person's answer that matches `schema`. After `timeout` it throws `question_expired`.
    public func ask(_ prompt: String, schema: JSONValue = [:], timeout: Duration? = nil, key: String? = nil)
        async throws -> Answer
    {
        try await self.ask(prompt, schema: schema.exact, timeout: timeout, key: key)
    }

    /// Waits for the answer of one of the `approvers`. `Answer.credential` says whose it is.
    public func ask(
        _ prompt: String, schema: JSONValue = [:], timeout: Duration? = nil, approvers: Approvers, key: String? = nil
    ) async throws -> Answer {
        try await self.ask(prompt, schema: schema.exact, timeout: timeout, approvers: approvers.checked(), key: key)
    }
}

extension Approvers {
    /// Optional, so that a call with it is one of the package's `ask`.
    func checked() throws(AgentError) -> Approvers? {
        guard let problem = self.problem else { return self }
        throw AgentError(.invalidArgument, "approvers \(problem)")
    }
}

extension RunStep {
    /// Streams a value to readers. It is not recorded.
    public func progress(_ value: JSONValue) { self.progress(value.exact) }
}

extension Question {
    /// The JSON Schema of the answer.
    public var schema: JSONValue {
        get { JSONValue(self.exactSchema) }
        set { self.exactSchema = newValue.exact }
    }

    /// The answer that a person means by a line of text.
    public func input(from text: String) -> JSONValue { JSONValue(self.input(from: text) as ExactJSON) }
}

extension Answer {
    /// Creates an answer.
    public init(_ input: JSONValue, by: String? = nil, comment: String? = nil) {
        self.init(input.exact, by: by, comment: comment)
    }

    /// The answer itself.
    public var input: JSONValue {
        get { JSONValue(self.exactInput) }
        set { self.exactInput = newValue.exact }
    }
}
