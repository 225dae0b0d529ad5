internal import MeshAPI
package import MeshJournal
internal import MeshRunActors
package import MeshRuns
package import MeshStore
internal import Synchronization

/// What a node knows about providers. It lets a call to one that has no trouble pass without a turn.
struct MeshCapacity: ProviderCapacity, MeshService {
    struct Budget {
        var needsPermits = false
        var traffic = ProviderBudget.Traffic()
    }

    struct State {
        var budgets: [String: Budget] = [:]
        /// When this node has last recorded that an address answers.
        var answered: [String: ContinuousClock.Instant] = [:]
    }

    static let name = ProviderActor.service
    private static let entriesMax = 4_096
    /// A node records at most this often that an address answers.
    private static let answerNotePeriod = Duration.seconds(86_400)

    let engine: Engine

    var name: String { Self.name }

    func answer(_ request: [UInt8]) async -> [UInt8] { [] }

    func receive(notice: [UInt8]) { self.change(String(decoding: notice, as: UTF8.self)) { $0.needsPermits = true } }

    func call(_ request: ProviderRequest) -> any ProviderCall { PacedCall(request, in: self) }

    func count(_ usage: Usage, of model: String, isPriced: Bool) {
        let caller = ModelCaller.current
        let name = model.clipped(to: AgentLimits.modelNameLengthMax)
        var row = UsageRow(agent: caller.agent, model: name, key: caller.key, usage: usage)
        row.namespace = caller.namespace
        if !isPriced { row.unpriced = true }
        self.engine.settings.telemetry?.usage.add([row])
    }

    func change<Result: Sendable>(_ budget: String, _ body: (inout Budget) -> Result) -> Result {
        self.engine.providers.withLock { state in
            if state.budgets.count + state.answered.count >= Self.entriesMax { state = State() }
            return body(&state.budgets[budget, default: Budget()])
        }
    }

    /// Hands over the node's traffic if the budget has trouble, which is when it needs it.
    func ask(_ budget: String, _ command: (ProviderBudget.Traffic?) -> ProviderActor.Command) async throws
        -> ProviderActor.Answer
    {
        let traffic = self.change(budget) {
            $0.needsPermits ? exchange(&$0.traffic, with: ProviderBudget.Traffic()) : nil
        }
        let answer: ProviderActor.Answer = try await self.engine.actors.call(
            SystemPath.provider(budget), command(traffic)
        ).answer
        self.change(budget) { $0.needsPermits = !answer.isFree }
        return answer
    }

    func noteAnswer(of address: String) {
        let isNews = self.engine.providers.withLock { state in
            if let last = state.answered[address], .now - last < Self.answerNotePeriod { return false }
            state.answered[address] = .now
            return true
        }
        guard isNews else { return }
        self.engine.tasks.spawn {
            _ = try? await self.engine.actors.persistent.call(
                SystemPath.provider(address), ProviderActor.Command.noteAnswer, as: Ignored.self)
        }
    }

    func hasAnswered(_ address: String) async throws -> Bool {
        if self.engine.providers.withLock({ $0.answered[address] != nil }) { return true }
        return try await self.engine.actors.call(SystemPath.provider(address), ProviderActor.Command.hasAnswered).answer
    }
}

extension Engine {
    package var capacity: any ProviderCapacity { MeshCapacity(engine: self) }
}

extension ModelCaller {
    init(_ record: RunRecord) {
        self.init()
        self.agent = record.agent
        self.key = record.tags?.payer?.id ?? record.owner
        self.namespace = record.tags?.namespace
        self.priority = record.tags?.priority ?? 0
        self.failsFast = record.tags?.failsFast == true
        // Children have a lane of their own, so that a batch does not hold up its owner's other runs.
        self.lane = "\(record.parent != nil) \(record.owner ?? "")"
    }

    /// For a request outside a run.
    package init(_ caller: Caller, priority: Int = 0) {
        self.init()
        self.key = caller.id
        self.namespace = caller.namespace
        self.priority = priority
        self.lane = "false \(caller.id ?? "")"
    }
}

extension ProviderWaits {
    /// For a reader. A run records its reason when it joins the queue, and an outage may have begun since.
    package static func addOutage(to record: inout RunRecord, through actors: ActorClient) async {
        guard let (key, call) = record.open?.providers?.oldest else { return }
        let client = ActorClient(mesh: actors.mesh, timeout: .seconds(1))
        let path = SystemPath.provider(call.budget)
        let outage = try? await client.call(path, ProviderActor.Command.readOutage, as: String?.self)
        if let reason = outage?.answer { record.open?.providers?.calls[key]?.reason = reason }
        let trouble = try? await client.call(path, ProviderActor.Command.readTrouble, as: ProviderTrouble?.self)
        if let words = trouble?.answer?.words(for: record) { record.open?.providers?.calls[key]?.words = words }
    }
}
