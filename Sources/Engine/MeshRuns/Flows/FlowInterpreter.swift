public import MeshAPI
internal import Synchronization

/// Runs a flow in a run. Calls, waits and caught errors are steps; expressions are evaluated again by a replay.
public struct FlowInterpreter: Sendable {
    /// Executes a `tool` node.
    public typealias ToolCaller =
        @Sendable (_ name: String, _ arguments: JSONValue, RunContext) async throws -> JSONValue

    /// Nested loops of expressions take no steps, so nothing else would end them.
    private final class Counter: Sendable {
        static let nodesMax = 1_000_000
        let nodes = Atomic(0)
    }

    private let callTool: ToolCaller
    private let counter = Counter()
    private var timeout: Duration?
    private var approvers: Approvers?
    /// Nil outside a `retry`.
    private var tried: FlowTry?

    /// An interpreter serves one execution of one run.
    public init(callTool: @escaping ToolCaller) { self.callTool = callTool }

    /// An interpreter that calls each tool as an agent.
    public init() { self.init { try await $2.call($0, $1) } }

    /// Returns the flow's output.
    public func run(_ flow: FlowNode, _ input: JSONValue, in run: RunContext) async throws -> JSONValue {
        try await self.count(in: run)
        guard let tried = self.tried else { return try await self.evaluate(flow, input, in: run) }
        switch flow {
        case .agent, .subflow, .tool, .approval, .ask, .receive:
            return try await tried.output(for: input, isCall: flow.callee != nil, in: run) { run in
                try await tried.noteSteps { try await self.evaluate(flow, input, in: run) }
            }
        // These have passed over failures or losers, which must not execute beside what took their place.
        case .race, .atLeast, .recover, .fallback:
            return try await tried.output(for: input, in: run) { try await self.evaluate(flow, input, in: $0) }
        default: return try await self.evaluate(flow, input, in: run)
        }
    }

    /// The interpreter for a part of the current node. Each part has a name that is the same in every try.
    private func part(_ name: some CustomStringConvertible) -> FlowInterpreter {
        var part = self
        part.tried = self.tried?.part(name.description)
        return part
    }

    private func evaluate(_ flow: FlowNode, _ input: JSONValue, in run: RunContext) async throws -> JSONValue {
        switch flow {
        case .agent(let name, let timeout):
            return try await run.call(name, input, variables: run.variables, timeout: timeout ?? self.timeout)
        case .subflow(let name): return try await run.call(name, input, variables: run.variables)
        case .tool(let name): return try await self.callTool(name, input, run)
        case .map(let expression): return try expression.value(run.scope(of: input))
        case .steps(let flows):
            var value = input
            for (index, flow) in flows.enumerated() { value = try await self.part(index).run(flow, value, in: run) }
            return value
        case .zip(let flows):
            guard let inputs = input.array, inputs.count == flows.count else {
                throw AgentError.flow("zip takes a list of \(flows.count) values", got: input)
            }
            let values = try await run.all(Array(flows.indices)) {
                try await self.part($0).run(flows[$0], inputs[$0], in: $1)
            }
            return try Self.bounded(.array(values))
        case .all(let flows): return try Self.bounded(.array(try await self.all(flows, input, in: run)))
        case .fields(let flows):
            let values = try await self.all(flow.parts, input, in: run)
            return try Self.bounded(.object(Dictionary(uniqueKeysWithValues: Swift.zip(flows.keys.sorted(), values))))
        case .each(let body, let concurrency): return try await self.each(body, input, lanes: concurrency, in: run)
        case .race(let flows):
            let indices = Array(flows.indices)
            return try await run.race(indices, until: .firstOutcome, keepsSignals: false, isRetried: self.tried != nil)
            {
                try await self.part($0).run(flows[$0], input, in: $1)
            }
        case .atLeast(let count, let flows):
            return try Self.bounded(.object(try await self.quorum(count, flows, input, in: run).members))
        case .branch(let cases, let key, let otherwise):
            let name = try key?.value(run.scope(of: input)).plainText ?? input["type"]?.string ?? input.kindName
            guard let chosen = cases[name] ?? otherwise ?? (key == nil ? cases[input.kindName] : nil) else {
                let fix = key == nil && name == "object" ? "name a case in the value's member 'type', or " : ""
                throw AgentError(
                    .noBranch, "branch has no case '\(name.prefix(64))'",
                    hint: fix + "add 'otherwise'; the cases are: \(cases.keys.sorted().joined(separator: ", "))")
            }
            return try await self.part("case " + name).run(chosen, input, in: run)
        case .branchOn(let test, let then, let otherwise):
            let holds = try await self.holds(test, input, in: run)
            return try await self.part(holds).run(holds ? then : otherwise ?? .steps([]), input, in: run)
        case .filter(let test):
            if try await self.holds(test, input, in: run) { return input }
            throw AgentError(.filterRejected, "the filter rejected \(input.json.prefix(200))")
        case .recover(let body, let other), .fallback(let body, let other):
            switch try await self.outcome(ofGuarded: body, input, in: run) {
            case .success(let value): return value
            case .failure(let error):
                self.tried?.note(caught: error)
                let next = if case .recover = flow { error.json } else { input }
                let output = try await self.part(TriedNode.fallback).run(other, next, in: run)
                await run.warnOfFallback(for: body.callee, after: error)
                return output
            }
        case .retry(let body, let retry):
            return try await run.retrying(retry, within: self.tried) { tried in
                var trying = self
                trying.tried = tried
                return try await trying.run(body, input, in: run)
            }
        case .divert(let side, let test):
            if let test, try await !self.holds(test, input, in: run) { return input }
            try await self.divert(input, to: side, in: run)
        case .andThen(let effect): _ = try await self.run(effect, input, in: run)
        case .loop(let body, let limit, let state):
            return try await self.loop(body, input, state: state, limit: limit, in: run)
        case .mixture(let layers): return try await self.mixture(layers, input, in: run)
        case .sleep(let duration): try await run.sleep(for: duration)
        case .approval(let prompt, let timeout):
            let answer = try await run.ask(
                prompt.value(run.scope(of: input)).text, schema: ["type": "boolean"], timeout: timeout,
                approvers: self.approvers)
            guard answer.input == true else {
                let reason = answer.comment.map { ": \($0)" } ?? ""
                throw AgentError(.rejected, "\(answer.by ?? "a person") did not approve\(reason)")
            }
        case .ask(let prompt, let schema, let timeout):
            var answer = try await run.ask(
                prompt.value(run.scope(of: input)).text, schema: schema, timeout: timeout, approvers: self.approvers)
            // The next agent's contract may refuse a field that it does not know.
            if self.approvers == nil { answer.credential = nil }
            return JSONValue(encoding: answer)
        case .answeredBy(let approvers, let question):
            var restricted = self
            restricted.approvers = approvers
            return try await restricted.run(question, input, in: run)
        case .receive(let name, let timeout):
            return try await run.host.receive(name, timeout: timeout, as: run.start(receiving: name))
        case .fail(let message): throw AgentError(.flowFailed, try message.value(run.scope(of: input)).text)
        }
        return input
    }

    /// A loop of nodes that combine values would otherwise grow them without a limit.
    private static func bounded(_ value: JSONValue) throws -> JSONValue {
        try value.checkSize(as: "a value of the flow")
        return value
    }

    private func count(in run: RunContext) async throws {
        let nodes = self.counter.nodes.add(1, ordering: .relaxed).newValue
        guard nodes <= Counter.nodesMax else {
            throw AgentError(.tooManySteps, "a run evaluates at most \(Counter.nodesMax) nodes of its flow")
        }
        // The task's own cancellation does not count: a canceled branch must still replay up to its recorded error.
        if run.host.isOver { throw CancellationError() }
        if nodes.isMultiple(of: 64) { await Task.yield() }
    }

    private func outcome(of flow: FlowNode, _ input: JSONValue, in run: RunContext) async throws
        -> Result<JSONValue, AgentError>
    {
        try await run.catching { try await self.run(flow, input, in: run) }
    }

    /// The outcome of the flow that a `try` guards.
    private func outcome(ofGuarded flow: FlowNode, _ input: JSONValue, in run: RunContext) async throws
        -> Result<JSONValue, AgentError>
    {
        var standing = self.tried?.standingFailure
        if planted(.revivedFailure) { standing = nil }
        if let standing { return .failure(standing) }
        return try await ChildCall.$failsFast.withValue(true) {
            try await self.part("try").outcome(of: flow, input, in: run)
        }
    }

    private func all(_ flows: [FlowNode], _ input: JSONValue, in run: RunContext) async throws -> [JSONValue] {
        try await run.all(Array(flows.indices)) { try await self.part($0).run(flows[$0], input, in: $1) }
    }

    private func divert(_ input: JSONValue, to side: FlowNode, in run: RunContext) async throws {
        func start(in run: RunContext) async throws -> JSONValue {
            let started: RunContext.Recorded<String> = try await run.step("divert", input: input) { step in
                let id = step.idempotencyKey
                // If a cancel cut the start short, a further try could not know whether the run exists.
                return try await Task { try await run.host.detach(side, input, variables: run.variables, id: id) }.value
            }
            return .string(started.value)
        }
        if let tried = self.tried {
            _ = try await tried.output(for: input, in: run) { run in
                try await tried.noteSteps { try await start(in: run) }
            }
        } else {
            _ = try await start(in: run)
        }
    }

    private func holds(_ test: FlowNode.Predicate, _ input: JSONValue, in run: RunContext) async throws -> Bool {
        switch test {
        case .expression(let expression): return try expression.holds(run.scope(of: input))
        case .agent(let name):
            let answer = try await self.part("if").run(.agent(name), input, in: run)
            guard answer.isYes || ["false", "no", "0"].contains(answer.word) else {
                throw AgentError.flow("\(name) is used as a condition, and must answer true or false", got: answer)
            }
            return answer.isYes
        }
    }

    private func each(_ body: FlowNode, _ input: JSONValue, lanes: Int, in run: RunContext) async throws -> JSONValue {
        guard let items = input.array else { throw AgentError.flow("each takes a list", got: input) }
        let outputs = try await run.all(Array(items.indices), concurrency: lanes) {
            try await self.part($0).run(body, items[$0], in: $1)
        }
        return try Self.bounded(.array(outputs))
    }

    private func loop(_ body: FlowNode, _ input: JSONValue, state: JSONValue?, limit: Int, in run: RunContext)
        async throws
        -> JSONValue
    {
        var value = input
        var state = state
        for turn in 0..<max(0, limit) {
            let argument = state.map { JSONValue.array([value, $0]) } ?? value
            var control = try await self.part(turn).run(body, argument, in: run)
            if state != nil {
                guard let pair = control.array, pair.count == 2 else {
                    throw AgentError.flow("the body of loop_with_state must return [control, state]", got: control)
                }
                control = pair[0]
                state = pair[1]
            }
            guard control.object?.count == 1, let next = control["done"] ?? control["continue"] else {
                throw AgentError.flow("the body of a loop must return {continue: VALUE} or {done: VALUE}", got: control)
            }
            if control["done"] != nil { return next }
            value = next
        }
        throw AgentError(.maxIterations, "the loop was not done after \(limit) iterations", hint: "raise max_iter")
    }

    /// `references` lists the outputs as numbered lines, for a prompt.
    private func quorum(_ count: Int, _ flows: [FlowNode], _ input: JSONValue, in run: RunContext) async throws
        -> (members: [String: JSONValue], references: String)
    {
        var succeeded = [JSONValue]()
        var failed = [AgentError]()
        var lines = [String]()
        let outcomes = try await run.all(Array(flows.indices)) {
            try await self.part($0).outcome(of: flows[$0], input, in: $1)
        }
        for (index, outcome) in outcomes.enumerated() {
            switch outcome {
            case .success(let value):
                succeeded.append(value)
                lines.append("\(index + 1). \(value.text)")
            case .failure(let error): failed.append(error)
            }
        }
        guard succeeded.count >= count else {
            throw AgentError(
                .quorumFailed,
                "\(succeeded.count) succeeded, \(count) required: \(failed.map(\.message).joined(separator: "; "))")
        }
        return (["succeeded": .array(succeeded), "failed": .array(failed.map(\.json))], lines.joined(separator: "\n"))
    }

    private func proposals(of layer: FlowNode.Layer, _ task: JSONValue, in run: RunContext) async throws -> JSONValue {
        func propose(in run: RunContext) async throws -> JSONValue {
            let quorum = try await self.quorum(layer.quorum, layer.proposers, task, in: run)
            var members = quorum.members
            members["references"] = .string(quorum.references)
            return .object(members)
        }
        guard let tried = self.tried else { return try await propose(in: run) }
        return try await tried.output(for: task, in: run) { try await propose(in: $0) }
    }

    private func mixture(_ layers: [FlowNode.Layer], _ input: JSONValue, in run: RunContext) async throws -> JSONValue {
        var value = input
        var directive = JSONValue.null
        for (index, layer) in layers.enumerated() {
            var proposing = self.part("proposers \(index)")
            proposing.timeout = layer.timeout
            let task: JSONValue = directive == .null ? value : ["input": value, "directive": directive]
            var members = try await proposing.proposals(of: layer, task, in: run).object?.dictionary ?? [:]
            members["input"] = value
            let output = try await self.part(index).run(layer.aggregator, .object(members), in: run)
            let isDirected = output.object?.keys.sorted() == ["directive", "result"]
            value = isDirected ? output["result"] ?? .null : output
            directive = isDirected ? output["directive"] ?? .null : .null
        }
        return value
    }
}

extension RunContext {
    /// What an expression sees. As in a prompt, the members of an input object cannot replace the built-in names.
    package func scope(of input: JSONValue) -> FlowExpression.Scope {
        let builtIn: [String: JSONValue] = [
            "input": input, "flow_input": self.input, "context": .object(self.variables),
        ]
        return FlowExpression.Scope(
            (input.object?.dictionary ?? [:]).merging(builtIn) { $1 },
            sortsMappings: self.host.node?.sortsMappings == true)
    }
}
