public import MeshAPI
internal import MeshRuns

// MARK: One step after another

extension Flow {
    /// A flow whose output is the value of an expression, such as `input.items | length`.
    public static func expression(_ source: String) -> Flow { Flow { _ in .map(try FlowBuilder.expression(source)) } }

    /// Gives the output to the next agent or flow.
    public func then<Next>(_ next: some Agent<Output, Next>) -> Flow<Input, Next> {
        self.appending { try $0.node(next) }
    }

    /// Transforms the output with a closure. In the written form, it is an agent with this name.
    public func map<Next>(
        _ name: String, file: String = #fileID, line: Int = #line,
        _ transform: @escaping @Sendable (Output) async throws -> Next
    ) -> Flow<Input, Next> {
        self.then(
            FunctionAgent<Output, Next>(name, file: file, line: line) { output, _ in try await transform(output) })
    }

    /// Transforms the output with an expression, in which it is `input`.
    public func map<Next>(expression: String, to type: Next.Type = Next.self) -> Flow<Input, Next> {
        self.then(Flow<Output, Next>.expression(expression))
    }

    /// Passes the output on if the condition holds, and otherwise fails with `filter_rejected`.
    public func filter(_ condition: FlowCondition<Output>) -> Flow {
        self.appending { .filter(try $0.predicate(condition)) }
    }

    /// Gives the output to an agent for its effects, and then passes it on. That agent's error fails the flow.
    public func andThen<Ignored>(_ effect: some Agent<Output, Ignored>) -> Flow {
        self.appending { .andThen(try $0.node(effect)) }
    }

    /// Starts an agent or a named flow with the output, as a run of its own, and passes the output on at once.
    public func divert<Ignored>(to side: some Agent<Output, Ignored>, when condition: FlowCondition<Output>? = nil)
        -> Flow
    {
        self.appending { builder in
            try requireName(of: side)
            builder.callees.append(side)
            return .divert(.subflow(side.name), when: try condition.map { try builder.predicate($0) })
        }
    }

    /// Passes the output on after a pause.
    public func sleep(for duration: Duration) -> Flow { self.appending { _ in .sleep(duration) } }

    /// Passes the output on if a person approves, and otherwise fails with `rejected`. The prompt is a template.
    public func approval(_ prompt: String, timeout: Duration? = nil) -> Flow {
        self.appending { _ in .approval(try FlowBuilder.expression(prompt, isText: true), timeout: timeout) }
    }

    /// A flow that ignores its input, and returns that of the run's next signal with this name.
    ///
    /// After `timeout` it fails with `signal_timeout`.
    public static func receive(_ name: String, timeout: Duration? = nil) -> Flow {
        Flow { _ in .receive(name, timeout: timeout) }
    }

    private func appending<Next>(_ next: (inout FlowBuilder) throws -> FlowNode) -> Flow<Input, Next> {
        Flow<Input, Next> { try $0.steps(self, next) }
    }
}

// MARK: Branches and loops

extension Flow {
    /// Gives the output to one of two agents.
    public func branch<Next>(
        on condition: FlowCondition<Output>, then: some Agent<Output, Next>, otherwise: some Agent<Output, Next>
    ) -> Flow<Input, Next> {
        self.appending {
            .branchOn(try $0.predicate(condition), then: try $0.node(then), otherwise: try $0.node(otherwise))
        }
    }

    /// Gives the output to the case that an expression names, or that its member `type` names without one.
    ///
    /// Without a matching case and without `otherwise`, the flow fails with `no_branch`.
    public func branch<Next>(
        by expression: String? = nil, _ cases: [String: any Agent<Output, Next>],
        otherwise: (any Agent<Output, Next>)? = nil
    ) -> Flow<Input, Next> {
        self.appending { builder in
            .branch(
                try cases.mapValues { try builder.node($0) }, by: try expression.map { try FlowBuilder.expression($0) },
                otherwise: try otherwise.map { try builder.node($0) })
        }
    }

    /// Runs `body` until it returns `done`, and fails with `max_iterations` if it does not.
    public static func loop(maxIterations: Int = 10, _ body: some Agent<Input, LoopControl<Input, Output>>) -> Flow {
        Flow { .loop(try $0.node(body), iterationsMax: maxIterations) }
    }

    /// A loop whose body also takes and returns a state.
    public static func loop<State>(
        state: State, maxIterations: Int = 10,
        _ body: some Agent<Pair<Input, State>, Pair<LoopControl<Input, Output>, State>>
    ) -> Flow {
        Flow { .loop(try $0.node(body), iterationsMax: maxIterations, state: try ExactJSON(state, as: "the state")) }
    }
}

// MARK: Errors

extension Flow {
    /// If the flow fails, gives the error to `handler`. A cancellation is never caught.
    public func recover(with handler: some Agent<AgentError, Output>) -> Flow {
        Flow { .recover(try $0.node(self), handler: try $0.node(handler)) }
    }

    /// If the flow fails, gives its input to `other`.
    public func fallback(to other: some Agent<Input, Output>) -> Flow {
        Flow { .fallback(try $0.node(self), to: try $0.node(other)) }
    }

    /// Tries the flow up to `attempts` times. With `exponential`, each pause is twice as long as the last.
    ///
    /// A further try continues the failed one. With `fresh` it starts from the beginning, and repeats every effect.
    public func retry(attempts: Int = 3, delay: Duration = .seconds(1), exponential: Bool = false, fresh: Bool = false)
        -> Flow
    {
        let retry = FlowNode.Retry(attempts: attempts, delay: delay, isExponential: exponential, isFresh: fresh)
        return Flow { .retry(try $0.node(self), retry) }
    }
}

// MARK: Concurrency

extension Flow {
    /// Runs this flow and another concurrently, each on its half of a pair. An error of one cancels the other.
    public func zip<OtherInput, OtherOutput>(_ other: some Agent<OtherInput, OtherOutput>)
        -> Flow<Pair<Input, OtherInput>, Pair<Output, OtherOutput>>
    {
        .init { .zip(try $0.nodes([self, other])) }
    }

    /// Gives each of two or more agents its own element of a list.
    public static func zip<Item: Codable & Sendable, Value: Codable & Sendable>(_ agents: [any Agent<Item, Value>])
        -> Flow
    where Input == [Item], Output == [Value] {
        Flow { .zip(try $0.nodes(agents)) }
    }

    /// Gives the input to all agents. The first error cancels the others.
    public static func all<Value: Codable & Sendable>(_ agents: [any Agent<Input, Value>]) -> Flow
    where Output == [Value] {
        Flow { .all(try $0.nodes(agents)) }
    }

    /// Gives the input to two agents with different outputs.
    public static func all<First, Second>(_ first: some Agent<Input, First>, _ second: some Agent<Input, Second>)
        -> Flow
    where Output == Pair<First, Second> {
        Flow { .all(try $0.nodes([first, second])) }
    }

    /// Runs an agent for each element of a list.
    public static func each<Item: Codable & Sendable, Value: Codable & Sendable>(
        _ agent: some Agent<Item, Value>, concurrency: Int = 16
    ) -> Flow
    where Input == [Item], Output == [Value] {
        Flow { .each(try $0.node(agent), concurrency: concurrency) }
    }

    /// Gives the input to two or more agents, and takes the first outcome, even if it is an error.
    public static func race(_ agents: [any Agent<Input, Output>]) -> Flow { Flow { .race(try $0.nodes(agents)) } }

    /// Gives the input to all agents and waits for all. It fails with `quorum_failed` unless `count` have succeeded.
    public static func atLeast<Value>(_ count: Int, of agents: [any Agent<Input, Value>]) -> Flow
    where Output == Quorum<Value> {
        Flow { .atLeast(count, try $0.nodes(agents)) }
    }
}
