internal import FoundationEssentials
package import MeshAPI
internal import Synchronization

/// What an agent's function sees of its run, in one branch.
///
/// After a crash the function starts again from the top, and each step that was recorded returns its result at once. So
/// everything that touches the outside, the clock or chance must be a step.
public final class RunContext: Sendable {
    /// A step that has ended without an error.
    package struct Recorded<Value: Sendable>: Sendable {
        /// Names the step within its run.
        package var key: String
        /// The step's result.
        package var value: Value
        /// What the step streamed.
        package var text: String

        package init(key: String, value: Value, text: String = "") {
            self.key = key
            self.value = value
            self.text = text
        }
    }

    /// What ends a race.
    public enum RaceEnd: Sendable {
        /// The first branch that succeeds wins. If all fail, the first error is thrown.
        case firstSuccess
        /// The first branch that ends wins, even with an error.
        case firstOutcome
    }

    /// The run's id.
    public var id: String { self.host.id }
    /// The name of the run's agent.
    public var agent: String { self.host.agent }
    /// The session that the run belongs to.
    public var session: String? { self.host.session }
    /// The run's input, as JSON.
    package var input: JSONValue { self.replacedInput ?? self.host.input }
    /// The request's `context`.
    package var variables: [String: JSONValue] { self.replacedVariables ?? self.host.variables }

    package let host: any RunHost
    private let replacedInput: JSONValue?
    private let replacedVariables: [String: JSONValue]?
    /// The start of the keys of this branch's steps.
    private let scope: String
    private let counts = Mutex<[String: Int]>([:])

    package init(
        _ host: any RunHost, scope: String = "", input: JSONValue? = nil, variables: [String: JSONValue]? = nil
    ) {
        self.host = host
        self.replacedInput = input
        self.replacedVariables = variables
        self.scope = scope
    }

    // MARK: Steps

    /// Executes `body` at least once, and records its result or its error once.
    ///
    /// - Parameters:
    ///   - kind: says what the step does, such as `search`.
    ///   - name: is shown beside the kind.
    ///   - key: replaces the key made of the branch, `kind` and a count.
    ///   - input: if a replay passes another value, the run stalls instead of using the recorded result.
    ///   - once: after a crash during `body`, the step fails with `outcome_unknown` instead of executing again.
    ///   - body: the work. It must not take steps itself, since a replay skips it.
    // The library's `step` returns the value alone, and takes precedence where both are visible.
    @_disfavoredOverload
    package func step<Value: Codable & Sendable>(
        _ kind: String, name: String? = nil, key: String? = nil, input: JSONValue? = nil, once: Bool = false,
        _ body: (RunStep) async throws -> Value
    ) async throws -> Recorded<Value> {
        try await self.host.step(self.start(kind, name: name, key: key, input: input), once: once, body)
    }

    /// Runs the agent with this name as a child, and returns its output. The run parks if that takes long.
    ///
    /// `timeout` applies to the child if it is shorter than the child's own.
    @_disfavoredOverload
    package func call(
        _ agent: String, _ input: JSONValue, variables: [String: JSONValue] = [:], session: String? = nil,
        timeout: Duration? = nil, isTimeoutDefault: Bool = false, budget: Budget? = nil, key: String? = nil,
        isForModel: Bool = false, earlierTries: [String]? = nil
    ) async throws -> JSONValue {
        let step = self.start("agent", name: agent, key: key, input: input)
        let child = ChildCall(
            agent: agent, input: input, variables: variables, session: session, timeout: timeout, budget: budget,
            isForModel: isForModel, isTimeoutDefault: isTimeoutDefault,
            earlierTries: earlierTries ?? step.earlierTries)
        return try await self.host.call(child, as: step)
    }

    /// Waits for up to a year. On a mesh, the run holds no worker meanwhile.
    public func sleep(for duration: Duration, key: String? = nil) async throws {
        try await self.host.sleep(for: duration, as: self.start("sleep", key: key))
    }

    /// Waits for a person's answer that matches `schema`. After `timeout` it throws `question_expired`.
    ///
    /// - Parameter accepted: the schema to enforce, if `schema` is only to be shown.
    @_disfavoredOverload
    package func ask(
        _ prompt: String, schema: JSONValue = [:], accepting accepted: JSONValue? = nil, timeout: Duration? = nil,
        approvers: Approvers? = nil,
        approving tool: String? = nil, key: String? = nil
    ) async throws -> Answer {
        // The prompt has no digest, since a release may reword it. A worker's replay compares its text instead.
        var step = self.start("question", key: key, input: schema)
        step.approvedTool = tool
        let stored = Question.schema(schema, accepting: accepted)
        return try await self.host.ask(prompt, schema: stored, timeout: timeout, approvers: approvers, as: step)
    }

    /// The recorded time, in milliseconds since 1970.
    public func now() async throws -> UInt64 { try await self.step("now") { _ in wallClock() }.value }

    /// A recorded random number from 0 up to 1.
    public func random() async throws -> Double {
        try await self.step("random") { _ in Double.random(in: 0..<1) }.value
    }

    /// A recorded random UUID.
    public func uuid() async throws -> String {
        try await self.step("uuid") { _ in UUID().uuidString.lowercased() }.value
    }

    // MARK: Branches

    private typealias BranchEnd<Value> = (index: Int, result: Result<Value, any Error>)

    /// Runs one branch for each element, concurrently. The first error cancels the other branches.
    public func all<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> [Value] {
        let contexts = elements.map { _ in self.branch() }
        // A worker's canceled branches stop at once, so a replay could see another error first unless that is recorded.
        let host = contexts.count > 1 ? self.host.replaying : nil
        // In a branch of its own, the step can be added to a journal that has gone past the failure without it.
        var failure: StepIdentity { self.start("sequence", key: "\(contexts[0].scope)failed/branch") }
        if let host, let index = try await host.recordedResult(of: failure.key)?.integer {
            if elements.indices.contains(index) {
                let result = try await self.replay(failure, for: index, of: elements, contexts, body) { $0.isFailure }
                if !result.isCancellation || Task.isCancelled { _ = try result.get() }
            }
            let reason = "branch \(index) was recorded as failed, and does not fail now"
            try await host.stall(at: failure.key, because: reason)
            // Running the branch once more would repeat its steps under new keys.
            throw AgentError(.unsupported, reason)
        }
        let results = await self.branches(elements, contexts, body) { $0.result.isFailure }.sorted {
            $0.index < $1.index
        }
        // On a replay a canceled branch may end first, so the cause is looked for among all of them.
        let causes = results.filter { $0.result.isFailure && !$0.result.isCancellation }
        if case (let index, .failure(let error))? = await self.earliest(of: causes, contexts) {
            if let host, host.mayAddSteps, results.count(where: \.result.isFailure) > 1 {
                _ = try await host.step(failure, once: false) { _ in index }
            }
            throw error
        }
        return try results.map { try $0.result.get() }
    }

    /// Runs `body` for each element, in up to `concurrency` branches. The first error cancels the other branches.
    public func all<Element: Sendable, Value: Sendable>(
        _ elements: [Element], concurrency: Int, _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> [Value] {
        // Each lane takes fixed elements, so that their steps have the same keys in a replay.
        let lanes = max(1, min(concurrency, elements.count))
        let outputs: [[Value]] = try await self.all(Array(0..<lanes)) { lane, branch in
            var values: [Value] = []
            for index in stride(from: lane, to: elements.count, by: lanes) {
                values.append(try await body(elements[index], branch))
            }
            return values
        }
        return elements.indices.map { outputs[$0 % lanes][$0 / lanes] }
    }

    /// Runs one branch for each element, and returns or throws the winner's outcome once the others have been canceled.
    ///
    /// The winner is recorded, and the others give back the signals that they have received. A race
    /// without elements throws `invalid_argument`.
    public func race<Element: Sendable, Value: Sendable>(
        _ elements: [Element], until end: RaceEnd = .firstSuccess,
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> Value {
        try await self.race(elements, until: end, keepsSignals: false, body)
    }

    /// - Parameter keepsSignals: a loser gives its signals back only if it has returned a value.
    /// - Parameter isRetried: a further try may follow a failure, and must know the losers' steps also in a replay.
    package func race<Element: Sendable, Value: Sendable>(
        _ elements: [Element], until end: RaceEnd, keepsSignals: Bool, isRetried: Bool = false,
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> Value {
        guard !elements.isEmpty else { throw AgentError(.invalidArgument, "a race needs at least one branch") }
        let start = self.start("race")
        let contexts = elements.map { _ in self.branch() }
        func wins(_ result: Result<Value, any Error>) -> Bool {
            if case .success = result { true } else { end == .firstOutcome && !result.isCancellation }
        }
        if let winner = try await self.host.recordedResult(of: start.key)?.integer {
            if elements.indices.contains(winner) {
                do {
                    return try await self.replay(start, for: winner, of: elements, contexts, body, decides: wins).get()
                } catch let error as AgentError where isRetried && self.host.node != nil {
                    await self.replayCanceled(elements, except: winner, contexts, body)
                    throw error
                }
            }
            try await self.host.replaying?
                .stall(at: start.key, because: "branch \(winner) has won the race, and no longer exists")
        }
        let results = await self.branches(elements, contexts, body) { wins($0.result) }
        let winners = results.filter { wins($0.result) }
        let candidates = winners.isEmpty ? results.filter { !$0.result.isCancellation } : winners
        guard let first = await self.earliest(of: candidates, contexts) else { throw CancellationError() }
        let losers = results.filter { $0.index != first.index && !(keepsSignals && $0.result.isFailure) }
        await self.host.returnSignals(below: losers.map { contexts[$0.index].scope })
        _ = try await self.host.step(start, once: false) { _ in first.index }
        return try first.result.get()
    }

    private func earliest<Value>(of ends: [BranchEnd<Value>], _ contexts: [RunContext]) async -> BranchEnd<Value>? {
        ends.count > 1 ? ends[await self.host.earliest(of: ends.map { contexts[$0.index].scope })] : ends.first
    }

    /// The outcome of the branch that a recorded decision names.
    private func replay<Element: Sendable, Value: Sendable>(
        _ decision: StepIdentity, for index: Int, of elements: [Element], _ contexts: [RunContext],
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value,
        decides: (Result<Value, any Error>) -> Bool
    ) async throws -> Result<Value, any Error> {
        guard let host = self.host.replaying, host.keepsOrder(until: decision.key) else {
            for (element, context) in zip(elements, contexts) where context !== contexts[index] {
                await self.host.replaying?.collectUndos(below: context.scope) { _ = try? await body(element, context) }
                context.skipRest()
            }
            return .success(try await body(elements[index], contexts[index]))
        }
        var hasDecided = false
        let results = await self.branches(elements, contexts, body) { ended in
            guard ended.index == index else { return decision.kind == .sequence && decides(ended.result) }
            // Either all branches fail, which they have by the decision's turn, or the code has changed.
            if !decides(ended.result) {
                hasDecided = (try? await host.step(decision, once: false) { _ in index }) != nil
            }
            return true
        }
        if !hasDecided { _ = try await host.step(decision, once: false) { _ in index } }
        return results.first { $0.index == index }?.result ?? .failure(CancellationError())
    }

    /// A canceled branch gets the ends of its recorded steps, and begins no other.
    private func replayCanceled<Element: Sendable, Value: Sendable>(
        _ elements: [Element], except winner: Int, _ contexts: [RunContext],
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async {
        await withTaskGroup(of: Void.self) { group in
            group.cancelAll()
            for index in elements.indices where index != winner {
                group.addTask { _ = try? await body(elements[index], contexts[index]) }
            }
        }
    }

    /// Tells a host that checks replays that this branch takes no further steps.
    package func skipRest() { self.host.replaying?.skip(self.scope) }

    /// The outcomes of all branches, in the order in which they ended.
    private func branches<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ contexts: [RunContext],
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value,
        cancelsOthers: (BranchEnd<Value>) async -> Bool
    ) async -> [BranchEnd<Value>] {
        await withTaskGroup(of: BranchEnd<Value>.self) { group in
            // The new branches replace this one.
            var added = max(0, elements.count - 1)
            self.host.addBranches(added)
            defer { self.host.addBranches(-added) }
            for (index, (element, context)) in zip(elements, contexts).enumerated() {
                group.addTask {
                    do {
                        let value = try await body(element, context)
                        return (index, .success(value))
                    } catch {
                        return (index, .failure(error))
                    }
                }
            }
            var results: [BranchEnd<Value>] = []
            for await ended in group {
                results.append(ended)
                if group.isCancelled { contexts[ended.index].skipRest() }
                if await cancelsOthers(ended) { group.cancelAll() }
                // A branch that has canceled the others counts until they have ended, or the run could park on them.
                guard !group.isCancelled, added > 0 else { continue }
                added -= 1
                self.host.addBranches(-1)
            }
            return results
        }
    }

    // MARK: Keys

    private func count(_ name: String) -> Int {
        self.counts.withLock { counts in
            defer { counts[name, default: 0] += 1 }
            return counts[name] ?? 0
        }
    }

    /// The key that this branch's next step of a kind would get.
    package func key(_ kind: String) -> String { self.start(kind).key }

    /// A context whose steps have keys of their own. Create branches in an order that a replay repeats.
    package func branch(input: JSONValue? = nil) -> RunContext {
        RunContext(
            self.host, scope: "\(self.scope)\(self.count(""))/", input: input ?? self.replacedInput,
            variables: self.replacedVariables)
    }

    /// Each name has a count of its own, so a wait for another signal is another step.
    package func start(receiving name: String) -> StepIdentity {
        self.start("signal", name: name, key: self.key("receive:\(name)"))
    }

    package func start(_ kind: String, name: String? = nil, key: String? = nil, input: JSONValue? = nil) -> StepIdentity
    {
        var step = StepIdentity(
            key: key ?? "\(self.scope)\(kind)#\(self.count(kind))", kind: StepKind(kind), name: name, input: input)
        if key == nil { step.earlierTries = FlowTry.note(step.key, of: self) }
        return step
    }
}

extension Result {
    fileprivate var isFailure: Bool { if case .failure = self { true } else { false } }

    fileprivate var isCancellation: Bool {
        if case .failure(let error) = self { error is CancellationError } else { false }
    }
}
