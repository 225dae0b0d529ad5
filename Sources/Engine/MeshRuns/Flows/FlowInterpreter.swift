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

    static let timeoutDefault = Duration.seconds(30)

    private let callTool: ToolCaller
    private let counter = Counter()
    private var timeout: Duration?
    private var approvers: Approvers?

    /// An interpreter serves one execution of one run.
    public init(callTool: @escaping ToolCaller) { self.callTool = callTool }

    /// An interpreter that calls each tool as an agent.
    public init() { self.init { try await $2.call($0, $1) } }

    /// Returns the flow's output.
    public func run(_ flow: FlowNode, _ input: JSONValue, in run: RunContext) async throws -> JSONValue {
        try await self.count(in: run)
        switch flow {
        case .agent(let name, let timeout):
            let given = timeout ?? self.timeout
            return try await run.call(
                name, input, variables: run.variables, timeout: given ?? Self.timeoutDefault,
                isTimeoutDefault: given == nil)
        case .subflow(let name): return try await run.call(name, input, variables: run.variables)
        case .tool(let name): return try await self.callTool(name, input, run)
        case .map(let expression): return try expression.value(run.scope(of: input))
        case .steps(let flows):
            var value = input
            for flow in flows { value = try await self.run(flow, value, in: run) }
            return value
        case .zip(let flows):
            guard let inputs = input.array, inputs.count == flows.count else {
                throw AgentError.flow("zip takes a list of \(flows.count) values", got: input)
            }
            let values = try await run.all(Array(flows.indices)) { try await self.run(flows[$0], inputs[$0], in: $1) }
            return try Self.bounded(.array(values))
        case .all(let flows):
            return try Self.bounded(.array(try await run.all(flows) { try await self.run($0, input, in: $1) }))
        case .fields(let flows):
            let values = try await run.all(flow.parts) { try await self.run($0, input, in: $1) }
            return try Self.bounded(.object(Dictionary(uniqueKeysWithValues: Swift.zip(flows.keys.sorted(), values))))
        case .each(let body, let concurrency): return try await self.each(body, input, lanes: concurrency, in: run)
        case .race(let flows):
            return try await run.race(flows, until: .firstOutcome) { try await self.run($0, input, in: $1) }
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
            return try await self.run(chosen, input, in: run)
        case .branchOn(let test, let then, let otherwise):
            let chosen = try await self.holds(test, input, in: run) ? then : otherwise
            return try await self.run(chosen ?? .steps([]), input, in: run)
        case .filter(let test):
            if try await self.holds(test, input, in: run) { return input }
            throw AgentError(.filterRejected, "the filter rejected \(input.json.prefix(200))")
        case .recover(let body, let other), .fallback(let body, let other):
            let outcome = try await ChildCall.$failsFast.withValue(true) {
                try await self.outcome(of: body, input, in: run)
            }
            switch outcome {
            case .success(let value): return value
            case .failure(let error):
                let next = if case .recover = flow { error.json } else { input }
                return try await self.run(other, next, in: run)
            }
        case .retry(let body, let retry):
            return try await run.retrying(retry) { try await self.run(body, input, in: run) }
        case .divert(let side, let test):
            if let test, try await !self.holds(test, input, in: run) { return input }
            _ = try await run.step("divert", input: input) {
                try await run.host.detach(side, input, variables: run.variables, id: $0.idempotencyKey)
            }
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

    private func holds(_ test: FlowNode.Predicate, _ input: JSONValue, in run: RunContext) async throws -> Bool {
        switch test {
        case .expression(let expression): return try expression.holds(run.scope(of: input))
        case .agent(let name):
            let answer = try await self.run(.agent(name), input, in: run)
            guard answer.isYes || ["false", "no", "0"].contains(answer.word) else {
                throw AgentError.flow("\(name) is used as a condition, and must answer true or false", got: answer)
            }
            return answer.isYes
        }
    }

    private func each(_ body: FlowNode, _ input: JSONValue, lanes: Int, in run: RunContext) async throws -> JSONValue {
        guard let items = input.array else { throw AgentError.flow("each takes a list", got: input) }
        let outputs = try await run.all(items, concurrency: lanes) { try await self.run(body, $0, in: $1) }
        return try Self.bounded(.array(outputs))
    }

    private func loop(_ body: FlowNode, _ input: JSONValue, state: JSONValue?, limit: Int, in run: RunContext)
        async throws
        -> JSONValue
    {
        var value = input
        var state = state
        for _ in 0..<max(0, limit) {
            var control = try await self.run(body, state.map { JSONValue.array([value, $0]) } ?? value, in: run)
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
        let outcomes = try await run.all(flows) { try await self.outcome(of: $0, input, in: $1) }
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

    private func mixture(_ layers: [FlowNode.Layer], _ input: JSONValue, in run: RunContext) async throws -> JSONValue {
        var value = input
        var directive = JSONValue.null
        for layer in layers {
            var proposing = self
            proposing.timeout = layer.timeout
            let task: JSONValue = directive == .null ? value : ["input": value, "directive": directive]
            let quorum = try await proposing.quorum(layer.quorum, layer.proposers, task, in: run)
            var members = quorum.members
            members["input"] = value
            members["references"] = .string(quorum.references)
            let output = try await self.run(layer.aggregator, .object(members), in: run)
            let isDirected = output.object?.keys.sorted() == ["directive", "result"]
            value = isDirected ? output["result"] ?? .null : output
            directive = isDirected ? output["directive"] ?? .null : .null
        }
        return value
    }
}

extension RunContext {
    /// The error is recorded, because which of several concurrent branches fails first may differ in a replay.
    package func catching<Value>(_ body: () async throws -> Value) async throws -> Result<Value, AgentError> {
        do { return .success(try await body()) } catch let error as AgentError {
            var caught = AgentError(error.code, String(error.message.prefix(4_096)), hint: error.hint)
            if let pause = error.namedPause { caught.name(pause: pause) }
            return .failure(try await self.step("recover", name: error.code) { [caught] _ in caught }.value)
        }
    }

    /// Without a policy, `body` has one try.
    package func retrying<Value>(_ retry: FlowNode.Retry?, _ body: () async throws -> Value) async throws -> Value {
        guard let retry else { return try await body() }
        for attempt in 0..<max(0, retry.attempts - 1) {
            let pause = retry.delay * (retry.isExponential ? 1 << min(attempt, 20) : 1)
            switch try await self.catching(body) {
            case .success(let value): return value
            case .failure(let error): try await self.sleep(for: error.namedPause ?? pause)
            }
        }
        return try await body()
    }

    /// What an expression sees. As in a prompt, the members of an input object cannot replace the built-in names.
    package func scope(of input: JSONValue) -> [String: JSONValue] {
        (input.object?.dictionary ?? [:]).merging([
            "input": input, "flow_input": self.input, "context": .object(self.variables),
        ]) {
            $1
        }
    }
}
