import MeshRuns
import Testing

@testable import MeshJournal
@testable import MeshRunActors

struct ProviderBudgetTests {
    private static func limited(seed: UInt64) -> ProviderSimulation {
        var simulation = ProviderSimulation(seed: seed)
        simulation.limiter = ProviderSimulation.Limiter.allCases[Int(seed % 3)]
        simulation.namesPause = seed % 2 == 0
        (simulation.requests, simulation.window) = [(20, 2_000), (20, 10_000)][Int(seed / 6 % 2)]
        return simulation
    }

    private static func limits(requests: Int? = nil, tokens: Int? = nil, concurrency: Int? = nil)
        -> ProviderRequest.Limits
    {
        var limits = ProviderRequest.Limits(namespace: "team")
        (limits.requests, limits.tokens, limits.concurrency) = (requests, tokens, concurrency)
        return limits
    }

    @Test("the pace finds a provider's rate", arguments: 0..<6 as Range<UInt64>)
    func learns(seed: UInt64) {
        var simulation = Self.limited(seed: seed)
        simulation.run(rows: 1_000)
        #expect(simulation.lost.isEmpty)
        #expect(simulation.use > 0.9)
        #expect(simulation.refusals < 0.05)
    }

    @Test(
        "configured limits are never exceeded, unless nodes keep budgets of their own",
        arguments: 0..<12 as Range<UInt64>, [1, 2])
    func obeys(seed: UInt64, budgets: Int) {
        var simulation = Self.limited(seed: seed)
        simulation.limits = Self.limits(requests: Int(simulation.requests * 60_000 / simulation.window))
        simulation.budgets = budgets
        simulation.run(rows: 100)
        #expect((simulation.refused == 0) == (budgets == 1))
    }

    @Test("an outage and a gradual recovery fail no call, and cost few probes", arguments: 0..<8 as Range<UInt64>)
    func outlasts(seed: UInt64) {
        var simulation = ProviderSimulation(seed: seed)
        simulation.errors = { $1 < 1_000 ? 0 : min(1, (120_000 - $1) / 60_000) }
        simulation.run(rows: 150)
        #expect(simulation.lost.isEmpty)
        #expect(simulation.refused < 300)
    }

    @Test("the pace survives an outage")
    func resumes() {
        var simulation = Self.limited(seed: 2)
        (simulation.requests, simulation.window) = (75, 3_000)
        simulation.errors = { (40_000..<340_000).contains($1) ? 1 : 0 }
        simulation.run(rows: 4_000)
        #expect(160_000 / (simulation.now - 300_000) > 0.9)
    }

    @Test("only the requests that always fail do so, and soon", arguments: 0..<8 as Range<UInt64>)
    func blames(seed: UInt64) {
        var simulation = ProviderSimulation(seed: seed)
        simulation.errors = { row, _ in row % 20 == 3 ? 1 : 0 }
        simulation.run(rows: 100)
        #expect(simulation.lost == [3, 23, 43, 63, 83])
        #expect(simulation.now < 60_000)
    }

    @Test("lanes take turns, and one namespace's limits delay no other")
    func fairness() {
        var budget = ProviderBudget()
        func wait(_ id: String, lane: String, _ limits: ProviderRequest.Limits?) -> Double? {
            let call = ProviderBudget.Call(id: id, node: "", lane: lane, wait: 1, limits: limits)
            guard case .ask(_, let expected, _) = budget.admit(call, .init(since: 0), within: .infinity, at: 0) else {
                return 0
            }
            return expected
        }
        var limits = Self.limits(requests: 63)
        #expect((0..<10).map { wait("\($0)", lane: "batch", limits) }.last == 9_000)
        #expect(wait("a", lane: "person", limits) == 2_000)
        #expect(wait("b", lane: "batch", nil) == 0)
        limits.namespace = "other"
        #expect(wait("c", lane: "batch", limits) == 0)
    }

    @Test("a wait counts from the first failure, and an old failure ends none")
    func deadline() {
        var outage = Outage()
        let trouble = ProviderTrouble(.unavailable, code: "", cause: "", pause: nil)
        _ = outage.fail("a", .init(since: 0), trouble, sent: 90_000, at: 90_000)
        #expect(!outage.hasLasted(60_000, since: 0, at: 90_000))
        #expect(!outage.hasLasted(60_000, since: 0, at: 150_000))
        _ = outage.fail("b", .init(since: 0), trouble, sent: 150_000, at: 150_000)
        #expect(outage.hasLasted(60_000, since: 0, at: 150_000))
    }

    @Test("calls that give way to a fallback leave the limits to the others")
    func givingWay() {
        var budget = ProviderBudget()
        var sent = 0
        for time in stride(from: 0.0, to: 10_000, by: 100) {
            let call = ProviderBudget.Call(
                id: "\(time)", node: "", lane: "", wait: 0, limits: Self.limits(requests: 63))
            if case .send = budget.admit(call, .init(since: time), within: 300, at: time) { sent += 1 }
        }
        #expect(sent == 11)
    }

    @Test("tokens count as they were used, and a lost request's slot becomes free")
    func tokensAndSlots() {
        var meter = LimitMeter()
        var call = ProviderBudget.Call(
            id: "a", node: "", lane: "", wait: 0, limits: Self.limits(tokens: 1_000), tokens: 50, outputTokens: 50)
        let counted = meter.send(call, at: 0)
        #expect(meter.earliest(for: call) == 6_300)
        meter.correct(counted, to: 400, of: call)
        #expect(meter.earliest(for: call) == 31_500)

        var budget = ProviderBudget()
        call.limits = Self.limits(concurrency: 1)
        let sends = [0, 1_000, LimitMeter.lease].map { time -> Bool in
            call.id = "\(time)"
            if case .send = budget.admit(call, .init(since: 0), within: 0, at: time) { return true }
            return false
        }
        #expect(sends == [true, false, true])
    }
}
