import Mesh
import Testing

@Suite("Runs that outlast their code", WithNode(), .serialized, .timeLimit(.minutes(3)))
struct LongRunTests {
    func worker(_ agent: any Agent, _ version: String) -> MeshWorker {
        MeshWorker(agents: [agent], nodes: WithNode.nodes, logger: quiet).versioned(version)
    }

    /// Runs `body` while this version alone serves the agent.
    func serving<Value>(_ agent: any Agent, _ version: String, _ body: () async throws -> Value) async throws -> Value {
        try await WithNode.with(self.worker(agent, version), serving: agent.name) {
            try await eventually("only version \(version) is attached") {
                try await WithNode.client.versions.filter { $0.agent == agent.name && $0.workers > 0 }.map(\.version)
                    == [version]
            }
            return try await body()
        }
    }

    /// Starts a run on version 1, and takes its worker away once it waits for the signal `go`.
    func parked<Output>(_ agent: some Agent<Int, Output>) async throws -> Run<Output> {
        try await self.serving(agent, "1") {
            let run = try await WithNode.client.run(agent, 0)
            try await eventually("the run waits for its signal") {
                let steps = try await WithNode.client.info(of: run.id).json["steps"]?.array ?? []
                return steps.contains { $0["key"] == "receive:go#0" }
            }
            return run
        }
    }

    @Test("signals are kept in order, and last across continueAsNew", arguments: Place.allCases)
    func signals(place: Place) async throws {
        let run = try await place.run(tallying, [])
        for number in [1, 2, 3] { try await run.signal("add", with: number) }
        #expect(await code { try await run.signal("a/b", with: 0) } == "invalid_argument")
        #expect(try await run.output == [1, 2, 3])
        #expect(await code { try await run.signal("add", with: 4) } == "conflict")
    }

    @Test("the events of a run can follow it to its last continuation", arguments: Place.allCases)
    func following(place: Place) async throws {
        let run = try await place.run(tallying, [])
        for number in [1, 2, 3] { try await run.signal("add", with: number) }
        var ends = 0
        for try await event in run.following where event.kind == .completed { ends += 1 }
        #expect(ends == (place == .mesh ? 4 : 1))
    }

    @Test("a retry keeps steps and signals whose names have the run's id, and names what it discards")
    func namesWithID() async throws {
        let isDown = Shared(true)
        let agent = FunctionAgent("naming") { (_: Int, run) -> String in
            let first = try await run.step("hook-\(run.id)") { _ in run.id }
            let paid: String = try await run.receive("paid-\(run.id)")
            do {
                try await run.step("ship") { _ -> Int in
                    if isDown.value { throw Failing.Refusal() }
                    return 0
                }
            } catch {
                try await run.step("release") { _ in 0 }
                throw error
            }
            return paid + first
        }
        try await self.serving(agent, "1") {
            let run = try await WithNode.client.run(agent, 0)
            try await run.signal("paid-\(run.id)", with: "by ")
            #expect(await code { try await run.output } == "handler_error")
            isDown.change { $0 = false }
            let retry = try await WithNode.client.retry(run.id, output: String.self)
            #expect(retry.discards == ["release#0"])
            #expect(try await retry.output == "by " + run.id)
        }
    }

    @Test("waits and steps time out", arguments: Place.allCases)
    func timeouts(place: Place) async throws {
        let run = try await place.run(impatient, 0)
        try await run.signal("text", with: "a")
        #expect(
            try await run.output == ["invalid_input", "signal_timeout", "step_timeout", "timeout", "invalid_argument"])
    }

    @Test("races, failures, streams and timeouts replay on other code without a stall or a repeat")
    func replay() async throws {
        let effects = Shared(0)
        func agent(isPatched: Bool) -> FunctionAgent<Int, [String?]> {
            FunctionAgent("replayed") { (_: Int, run) in
                let slow: @Sendable (RunContext) async throws -> Int = { branch in
                    try await branch.step("effect") { _ in
                        effects.change {
                            $0 += 1
                            return 0
                        }
                    }
                    return try await branch.receive("never")
                }
                let failed = await code {
                    try await run.all([true, false]) { isSlow, branch in
                        if isSlow { return try await slow(branch) }
                        try await branch.sleep(for: .milliseconds(100))
                        return try await branch.ask(Failing(), 0)
                    }
                }
                let late = await code { try await run.withTimeout(.milliseconds(100), slow) }
                let sum = try await run.stream(Counting(), -3) { try await $0.prefix(3).reduce(0, +) }
                let flow = Flow<Int, Int>.race([Flow(Hanging()), Flow(Doubler())])
                let raced = try await flow.execute(sum, in: run)
                let patch = isPatched ? try await run.patched("early") : false
                let go: String = try await run.receive("go")
                let later = try await run.patched("late")
                return [failed, late, "\(raced) \(patch) \(go) \(later)"]
            }
        }
        let run = try await self.parked(agent(isPatched: false))
        let before = effects.value
        #expect(try await self.worker(agent(isPatched: true), "2").check().map(\.stalled) == [nil])
        try await run.signal("go", with: "on")
        let output = try await self.serving(agent(isPatched: true), "2") { try await run.output }
        #expect(output == ["handler_error", "timeout", "6 false on true"] && effects.value == before)
    }

    @Test("a result that no longer fits stalls the run, which a check foresees and a retry resolves")
    func stall() async throws {
        func agent<Value: Codable & Sendable>(_ value: Value) -> FunctionAgent<Int, String> {
            FunctionAgent("retyped") { (_: Int, run) in
                let price = try? await run.step("price") { _ in value }
                return try await run.receive("go", as: String.self) + (price.map { "\($0)" } ?? "")
            }
        }
        let (client, run) = (try WithNode.client, try await self.parked(agent(7)))
        let checks = try await self.worker(agent("seven"), "2").check()
        #expect(checks.map(\.run) == [run.id] && checks.first?.stalled?.step == "price#0")
        try await run.signal("go", with: "for ")
        try await self.serving(agent("seven"), "2") {
            try await eventually("the run is listed as stalled") {
                try await client.runs(matching: RunFilter(onlyStalled: true)).runs.map(\.id) == [run.id]
            }
            #expect(try await client.info(of: run.id).stalled?.reason.contains("is not a String") == true)
            let retried = try await client.retry(run.id, output: String.self)
            #expect(try await client.info(of: retried.id).forkedFrom == run.id)
            #expect(try await retried.output == "for seven")
            try await client.pin("retyped", to: "2")
            #expect(try await client.versions.filter(\.isPinned).map(\.version) == ["2"])
        }
    }

    @Test("a retry goes on after the failure that canceled other branches")
    func failedBranch() async throws {
        let (isDown, drafts) = (Shared(true), Shared(0))
        let agent = FunctionAgent("branching") { (_: Int, run) in
            try await run.all([true, false]) { isWaiting, branch -> Int in
                guard isWaiting else {
                    return try await branch.step("call") { _ in
                        try await eventually("the draft is recorded") { drafts.value > 1 }
                        if isDown.value { throw Failing.Refusal() }
                        return 2
                    }
                }
                try await branch.step("draft") { _ in
                    drafts.change {
                        $0 += 1
                        return 0
                    }
                }
                return try await branch.step("slow") { _ in
                    guard isDown.value else { return 1 }
                    drafts.change { $0 += 1 }
                    return try await Hanging().execute(0, in: branch)
                }
            }
        }
        try await self.serving(agent, "1") {
            let run = try await WithNode.client.run(agent, 0)
            #expect(await code { try await run.output } == "handler_error")
            isDown.change { $0 = false }
            #expect(try await WithNode.client.retry(run.id, output: [Int].self).output == [1, 2])
            #expect(drafts.value == 2)
        }
    }

    @Test("a worker's agent has a rate, and an error names the pause before its retry")
    func flowControl() async throws {
        var agent = FunctionAgent("paced") { (_: Int, run) in
            try await run.step("busy", retry: RetryPolicy(delay: .seconds(3_600))) { step in
                guard step.key.hasSuffix("~2") else { throw AgentError("busy", "not now", retryAfter: .zero) }
                return 2
            }
        }
        agent.runLimits = RunLimits(rate: "1/h", maxConcurrency: 1, concurrencyKey: "user")
        try await self.serving(agent, "1") { [agent] in
            #expect(try await WithNode.client.ask(agent, 0) == 2)
            let run = try await WithNode.client.run(agent, 0)
            try await eventually("the run says what it waits for") {
                try await WithNode.client.info(of: run.id).json["waiting_for"]?.string?.contains("1/h") == true
            }
        }
    }

    @Test("runs are found by their labels, and canceled, retried and deleted together")
    func bulk() async throws {
        let (client, labels) = (try WithNode.client, ["batch": "a&b =c"])
        let filter = RunFilter(labels: labels)
        let first = try await client.run(tagged, 0, session: "s", labels: labels, priority: 5, user: "ann")
        #expect(await code { try await client.run(tagged, 0, session: "s", onBusy: .reject) } == "conflict")
        _ = try await client.run(tagged, 0, labels: labels)
        let page = try await client.runs(matching: RunFilter(labels: labels, user: "ann"))
        #expect(page.runs.map(\.id) == [first.id] && page.runs.first?.priority == 5)
        try await first.signal("go", with: true)
        #expect(try await first.output == ["ann", "a&b =c"])

        #expect(await code { try await client.cancelRuns(matching: RunFilter()) } == "invalid_argument")
        #expect(await code { try await client.cancelRuns(matching: RunFilter(agent: "")) } == "invalid_argument")
        #expect(try await client.cancelRuns(matching: filter, dryRun: true).count == 1)
        func cancelOne() async throws {
            #expect(try await client.cancelRuns(matching: filter).count == 1)
            try await eventually("it has ended") {
                try await client.runs(matching: filter).runs.allSatisfy(\.status.isFinal)
            }
        }
        try await cancelOne()
        #expect(try await client.retryRuns(matching: RunFilter(status: .canceled, labels: labels)).count == 1)
        try await cancelOne()
        let total = Shared(0)
        let deleted = try await client.deleteRuns(matching: filter) { _, all in total.change { $0 = all } }
        #expect(deleted.count == 3 && total.value == 3)
    }

    @Test("a schedule starts runs")
    func schedules() async throws {
        let client = try WithNode.client
        let daily = try await client.setSchedule("daily", .cron("0 9 * * *", timeZone: "UTC"), run: Doubler(), 1)
        #expect(try await client.schedule("daily").next == daily.next && daily.next != nil)
        #expect(try await client.schedules.map(\.name) == ["daily"])
        try await client.deleteSchedule("daily")
        #expect(await code { try await client.schedule("daily") } == "not_found")
        let nowhere = ScheduleTime.cron("0 9 * * *", timeZone: "Mars/Olympus")
        #expect(await code { try await client.setSchedule("x", nowhere, run: Doubler(), 1) } == "invalid_argument")
        try await client.setSchedule("soon", .after(.milliseconds(1)), run: Doubler(), 4)
        try await eventually("its run has completed") {
            try await client.runs(matching: RunFilter(labels: ["schedule": "soon"])).runs.first?.json["output"] == 8
        }
    }
}
