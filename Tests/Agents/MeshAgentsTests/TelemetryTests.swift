import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite struct TelemetryTests {
    private static let caller = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

    private func settings(_ environment: [String: String]) throws -> TraceSettings? {
        try TraceSettings(environment: environment, resource: [:])
    }

    @Test("tracing is off unless it is configured")
    func off() throws {
        let on = ["OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:4318/otlp/"]
        #expect(try self.settings(["OTEL_SERVICE_NAME": "shop", "OTEL_EXPORTER_OTLP_ENDPOINT": " "]) == nil)
        for (name, value) in ["OTEL_SDK_DISABLED": "TRUE", "OTEL_TRACES_EXPORTER": "none"] {
            #expect(try self.settings(on.merging([name: value]) { $1 }) == nil)
        }
        #expect(try self.settings(on)?.endpoint.url == "http://127.0.0.1:4318/otlp/v1/traces")
        let exact = on.merging(["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://127.0.0.1:1/in"]) { $1 }
        #expect(try self.settings(exact)?.endpoint.url == "http://127.0.0.1:1/in")
    }

    @Test(
        "an invalid variable is named",
        arguments: [
            ["OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"], ["OTEL_EXPORTER_OTLP_ENDPOINT", "127.0.0.1:4318"],
            ["OTEL_EXPORTER_OTLP_HEADERS", "a=b%0D%0Ac"], ["OTEL_RESOURCE_ATTRIBUTES", "a"],
            ["OTEL_BSP_MAX_QUEUE_SIZE", "0"], ["OTEL_TRACES_SAMPLER", "xray"],
        ])
    func invalid(_ variable: [String]) {
        let error = #expect(throws: AgentError.self) {
            try self.settings(["OTEL_TRACES_EXPORTER": "otlp", variable[0]: variable[1]])
        }
        #expect(error?.message.hasPrefix(variable[0]) == true)
    }

    @Test("without an exporter, a caller's context is passed on unchanged and none is made up")
    func passThrough() {
        #expect(RunTrace(run: "r", created: 1, continuing: nil, sampler: nil) == nil)
        let trace = RunTrace(run: "r", created: 1, continuing: Self.caller, sampler: nil)
        #expect(trace?.traceparent(of: "model#0") == Self.caller)
    }

    @Test("a ratio samples its share of traces, and follows the caller")
    func sampling() {
        let sampler = TraceSampler(ratio: 0.25)
        #expect((200...300).contains((0..<1_000).count { sampler.samples(digest(String($0)), parent: nil) }))
        #expect(TraceSampler(ratio: 0).samples(digest("a"), parent: true))
        #expect(!TraceSampler(ratio: 0, followsParent: false).samples(digest("a"), parent: true))
    }

    @Test("labels are bounded")
    func labels() {
        let metrics = RunMetrics()
        #expect(Set((0..<300).map { metrics.label(agent: "a\($0)") }).count == RunMetrics.agentsMax + 1)
        #expect(Set((0..<300).map { metrics.label(model: "m\($0)", of: "a0") }).count == RunMetrics.modelsMax + 1)
        #expect(metrics.label(agent: "a0") == "a0")
    }

    @Test("usage is counted once despite a fault at any command", arguments: Fault.allCases, 0..<10)
    func countedOnce(_ fault: Fault, at number: Int) async throws {
        let spend: @Sendable (RunContext) async throws -> JSONValue = { run in
            try await run.step("model") { step -> JSONValue in
                step.count(Usage(tokensIn: 3, tokensOut: 2, cost: 0.5))
                return "ok"
            }.value
        }
        let parent = Agent("parent") { run in
            _ = try await spend(run)
            _ = try await run.call("child", "hi")
            return try await spend(run)
        }
        let faults = Faults { $0 == number ? fault : nil }
        try await TestMesh.with([parent, Agent("child", spend)], faults: faults) { service, mesh in
            try await service.delete(service.finish("parent").id)
            _ = try await mesh.settledActors("usage")
            let report = try await service.usageReports.usage(
                UsageQuery(since: wallClock() - 600_000, until: wallClock()))
            #expect(report.rows.map(\.agent) == ["parent", "child"])
            #expect(report.rows.map(\.steps) == [2, 1])
            #expect(report.total.cost == 1.5)
        }
    }

    @Test("a day's groups spread over pages, a repeated batch counts once, and hours are kept apart")
    func pages() async throws {
        try await TestMesh.with([]) { service, mesh in
            let rows = (0..<200).map { UsageRow(agent: "a", key: "k\($0)", usage: Usage(tokensIn: 1)) }
            for (hour, id) in [(3, "x"), (3, "x"), (4, "y")] {
                let add = UsageActor.Command.add(rows, hour: hour, batch: UsageActor.Batch(node: "n", id: id))
                _ = try await service.actors.call(UsageHour(milliseconds: 0).ledger, add, as: Ignored.self)
            }
            #expect(try await mesh.settledActors("usage").count > 1)
            var query = UsageQuery(since: 0, until: 5 * UsageHour.milliseconds)
            #expect(try await service.usageReports.usage(query).rows.map(\.tokensIn) == Array(repeating: 2, count: 200))
            (query.until, query.dimensions) = (4 * UsageHour.milliseconds, [.agent])
            #expect(try await service.usageReports.usage(query).rows.map(\.tokensIn) == [200])

            let limited = service.engine.service(for: Caller(id: "k7", role: .invoker))
            #expect(try await limited.usageReports.usage(query).total.tokensIn == 1)
        }
    }
}
