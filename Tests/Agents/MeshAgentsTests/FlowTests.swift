import MeshAPI
import MeshDocuments
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshAstromesh
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite struct FlowTests {
    static func spec(_ fields: String, kind: String = "Flow") throws -> FlowSpec {
        let text = "{apiVersion: meshnode/v1, kind: \(kind), metadata: {name: flow}, spec: {\(fields)}}"
        return try DocumentParser.parse(Array(text.utf8))[0].document.decode(FlowSpec.self)
    }

    static func agents(_ calls: Recorder<String> = Recorder()) -> [Agent] {
        [
            Agent("inc") { .integer(($0.input.integer ?? 0) + 1) }, Agent("echo") { $0.input },
            Agent("even") { .bool($0.input.integer?.isMultiple(of: 2) == true) },
            Agent("bad") { _ in throw AgentError("broken", "it broke") }, Agent("slow") { _ in try await hang() },
            Agent("note") { run in
                try await run.step("note") { _ -> JSONValue in
                    calls.add(run.input.text)
                    return .null
                }.value
            },
        ]
    }

    /// The output, or the code of the error.
    private static func outcome(_ spec: FlowSpec, _ input: JSONValue, faults: Faults = Faults { _ in nil }) async throws
        -> (value: JSONValue, commands: Int)
    {
        var outcome: (value: JSONValue, commands: Int) = (.null, 0)
        try await TestMesh.with(self.agents() + [Agent(spec)], faults: faults) { service, mesh in
            let run = try await service.finish("flow", input)
            try await service.checkJournal(of: run.id)
            outcome = (
                run.error.map { JSONValue.string($0.code) } ?? run.output ?? .null,
                mesh.commands.load(ordering: .relaxed)
            )
        }
        return outcome
    }

    /// Each flow gets the input 1.
    private static let cases: [(String, String)] = [
        ("[inc, {map: input * 10}, {pure: '{{ input }}/{{ flow_input }}'}]", #""20/1""#),
        ("[{map: '[1, 5]'}, {zip: [inc, echo]}]", "[2,5]"), ("{zip: [inc, inc]}", #""invalid_flow_value""#),
        ("[{all: {a: inc, b: []}}, {map: a + b}]", "3"), ("{all: [slow, bad]}", #""broken""#),
        ("[{map: range(5)}, {each: inc, concurrency: 2}]", "[1,2,3,4,5]"),
        ("{race: [slow, inc]}", "2"), ("{race: [slow, bad]}", #""broken""#),
        ("[{at_least: 1, flows: [bad, inc]}, {map: '[succeeded, failed[0].code]'}]", #"[[2],"broken"]"#),
        ("{at_least: 2, flows: [bad, inc]}", #""quorum_failed""#),
        ("{branch: {number: inc, string: bad}}", "2"), ("{branch: {a: inc}, by: \"'b'\"}", #""no_branch""#),
        ("{branch_on: {agent: even}, then: bad, otherwise: inc}", "2"), ("{filter: input > 1}", #""filter_rejected""#),
        ("{try: bad, recover: message}", #""it broke""#), ("{try: [inc, bad], fallback_to: echo}", "1"),
        ("{try: {agent: slow, timeout: 10ms}, recover_with: [echo, {map: code}]}", #""timeout""#),
        ("[{and_then: inc}, {sleep: 1ms}, {divert_to: bad}]", "1"), ("{and_then: bad}", #""broken""#),
        ("{loop: [inc, {map: '{done: input} if input > 3 else {continue: input}'}]}", "4"),
        ("{loop: {map: '{continue: input}'}, max_iter: 3}", #""max_iterations""#),
        ("{loop: inc}", #""invalid_flow_value""#),
        (
            "{loop_with_state: {map: '[{done: input} if input[1] > 6 else {continue: 2}, input[1] + 1]'}, init_state: 5}",
            "[2,7]"
        ),
        (
            """
            {mixture: [{proposers: [bad, slow, {map: input + 1}], timeout: 10ms, aggregator: {map: '{result: references, directive: 7}'}},
              {proposers: [echo], aggregator: {map: 'succeeded[0]'}}]}
            """, #"{"directive":7,"input":"3. 2"}"#
        ),
    ]

    @Test("each node has its meaning", arguments: cases)
    func meaning(flow: String, expected: String) async throws {
        #expect(try await Self.outcome(Self.spec("flow: \(flow)"), 1).value.json == expected)
    }

    @Test("a retry keeps its completed calls, and a diverted flow outlives the run")
    func effects() async throws {
        let calls = Recorder<String>()
        let flow = "[{divert_to: [{sleep: 50ms}, inc, note]}, {retry: [note, bad], initial_delay_seconds: 0}]"
        try await TestMesh.with(Self.agents(calls) + [Agent(Self.spec("flow: \(flow)"))]) { service, _ in
            #expect(try await service.finish("flow", 1).error?.code == "broken")
            try await eventually { calls.all.sorted() == ["1", "2"] }
        }
    }

    @Test(
        "a run from before the version gate sorts a written mapping, and so does its retry", arguments: [true, false])
    func writtenOrder(isOld: Bool) async throws {
        let calls = Recorder<String>()
        let faults = Faults(
            tamper: { command, _ in
                guard isOld, case .start(var request) = command, request.fork == nil else { return }
                request.tags?.keepsOrder = nil
                command = .start(request)
            }, at: { _ in nil })
        let spec = try Self.spec("flow: [{map: '{% for key in {1: 0, 0: 0} %}{{ key }}{% endfor %}'}, note, bad]")
        try await TestMesh.with(Self.agents(calls) + [Agent(spec)], faults: faults) { service, _ in
            let retry = try await service.retries.retry(service.finish("flow").id, RetryRequest())
            #expect(try await service.end(of: retry.id).view.error?.code == "broken")
            #expect(calls.all == [isOld ? "01" : "10"])
        }
    }

    @Test("an approval passes the input on, or fails the flow", arguments: [true, false])
    func approval(isApproved: Bool) async throws {
        try await TestMesh.with(Self.agents() + [Agent(Self.spec("flow: [{approval: 'Add to {{ input }}?'}, inc]"))]) {
            service, _ in
            let id = try await service.start("flow", 1)
            #expect(try await service.endOrQuestion(of: id).view.question?.prompt == "Add to 1?")
            _ = try await service.questions.resume(id, with: Answer(.bool(isApproved)))
            let run = try await service.end(of: id).view
            #expect(isApproved ? run.output == 2 : run.error?.code == "rejected")
        }
    }

    @Test("a workflow skips, retries, runs steps in parallel, and stops after the target of a switch")
    func workflow() async throws {
        let steps = """
            steps: [{name: a, agent: echo, input: "{{ trigger.query }}!"}, {name: b, agent: bad, when: "{{ 1 > 2 }}"},
              {name: c, agent: bad, on_error: e, retry: {max_attempts: 2, initial_delay_seconds: 0}}, {name: d, agent: bad},
              {name: e, parallel: [{name: f, tool: echo, arguments: {n: [1], s: x}}, {name: g, agent: bad, on_error: continue}]},
              {name: h, switch: [{when: "{{ when.b }}", goto: d}, {default: true, goto: j}]}, {name: i, agent: bad},
              {name: j, agent: echo, input: "{{ steps.a.output.answer }} {{ steps.c.error }} {{ steps.f.output }}"},
              {name: k, agent: bad}]
            """
        let output = try await Self.outcome(Self.spec(steps, kind: "Workflow"), "hi").value
        #expect(output == ["answer": "hi! it broke {'n': [1], 's': 'x'}", "data": .null])
    }

    @Test("a workflow may have the largest number of parallel steps")
    func widestWorkflow() throws {
        let steps = (0..<32).map { "{name: s\($0), agent: echo, when: '{{ true }}'}" }.joined(separator: ", ")
        let spec = try Self.spec("steps: [{name: all, when: '{{ true }}', parallel: [\(steps)]}]", kind: "Workflow")
        #expect(spec.callees == ["echo"])
    }

    @Test("the checker finds missing agents, contracts that do not fit, and loops without an end")
    func checker() throws {
        var (text, number) = (AgentContract(name: "text"), AgentContract(name: "number"))
        (text.outputSchema, number.inputSchema) = (["type": "string"], ["type": "integer"])
        let spec = try Self.spec("flow: [text, {sleep: 1}, number, gone, {loop: {map: '{continue: 1}'}}]")
        #expect(
            FlowChecker.problems(of: spec, among: ["text": text, "number": number], callees: [:]) == [
                "the input of 'number' must be number, but is string",
                "it calls the agent 'gone', which does not exist",
                "a loop's body never returns {done: VALUE}, so the loop can only fail",
            ])
    }

    @Test("a tool node calls an agent, unless a built-in of its name works without a config")
    func toolNodes() throws {
        let spec = try Self.spec("flow: [{tool: datetime_now}, {tool: read_file}, {tool: web_search}]")
        #expect(spec.callees == ["read_file", "web_search"])
        #expect(FlowChecker.problems(of: spec, among: [:], callees: [:]).count == 2)
    }

    @Test(
        "a malformed flow is refused",
        arguments: [
            "{agent: a, map: b}", "{race: [a]}", "{at_least: 2, flows: [a]}", "{try: a}", "{map: 'a +'}", "a b",
            "{loop: a, max_iter: 0}",
        ])
    func malformed(flow: String) {
        #expect(#expect(throws: DocumentError.self) { try Self.spec("flow: \(flow)") }?.place != nil)
    }

    @Test("a generated flow survives its written form, and a crash at any step", arguments: 0..<8 as Range<UInt64>)
    func generated(seed: UInt64) async throws {
        var generator = FlowGenerator(state: seed)
        let flow = Flow.steps([generator.flow(depth: 2), generator.flow(depth: 1)])
        #expect(try JSON.decode(Flow.self, from: JSON.encode(flow)) == flow)
        let spec = try Self.spec("flow: \(flow.json.json)")
        #expect(spec.flow == flow)
        let (expected, commands) = try await Self.outcome(spec, 1)
        for command in 0..<commands {
            let fault: Fault = (UInt64(command) + seed).isMultiple(of: 2) ? .crashBefore : .crashAfter
            let value = try await Self.outcome(spec, 1, faults: Faults { $0 == command ? fault : nil }).value
            #expect(value == expected, "\(fault) at command \(command) of \(flow.json.json)")
        }
    }
}

/// Flows from a number to a number whose result does not depend on timing.
private struct FlowGenerator {
    var state: UInt64

    private mutating func next(_ count: Int) -> Int {
        self.state = self.state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return Int(self.state >> 33) % count
    }

    mutating func flow(depth: Int) -> Flow {
        guard depth > 0 else {
            let leaves: [Flow] = [
                .agent("inc"), .expression("input * 3"), .sleep(.milliseconds(1)), .expression("input + 2"),
            ]
            return leaves[self.next(leaves.count)]
        }
        let (first, second) = (self.flow(depth: depth - 1), self.flow(depth: depth - 1))
        let (sum, failing) = (Flow.expression("input | sum"), Flow.steps([first, .agent("bad")]))
        let flows: [Flow] = [
            .steps([.all([first, second]), sum]), .steps([.expression("[input, 2]"), .zip([first, second]), sum]),
            .steps([.expression("[input, 2]"), .each(first, concurrency: 1), sum]),
            .race([first, .sleep(.seconds(3_600))]),
            .steps([.atLeast(1, [failing, second]), .expression("succeeded | sum")]),
            .branchOn(.agent("even"), then: first, otherwise: second), .branch(["number": first], otherwise: second),
            .fallback(.all([failing, .sleep(.seconds(3_600))]), to: second),
            .recover(failing, handler: .expression("code | length")),
            .steps([.andThen(first), .divert(.expression("input")), second]),
            .loop(
                .steps([
                    .zip([first, .steps([])]),
                    .expression("[{done: input[0]} if input[1] else {continue: input[0]}, 1]"),
                ]),
                state: 0),
            .mixture([Flow.Layer(proposers: [first, second], aggregator: .expression("succeeded | sum"))]),
        ]
        return flows[self.next(flows.count)]
    }
}

extension Flow {
    fileprivate static func expression(_ source: String) -> Flow {
        guard let expression = try? FlowExpression(parsing: source) else { preconditionFailure("invalid: \(source)") }
        return .map(expression)
    }
}
