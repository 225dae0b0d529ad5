import MeshAPI
import MeshCapabilities
import MeshDocuments
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshKnowledge
@testable import MeshStore

@Suite struct AgentReaderTests {
    /// `field` is on line 6.
    static func read(_ field: String, name: String = "a") throws -> (
        spec: AgentSpec, compiled: [UInt8], placement: ActorPlacement
    ) {
        let text = """
            apiVersion: meshnode/v1
            kind: Agent
            metadata: {name: \(name), version: 1.10, labels: {tier: 1}}
            spec:
              model: {primary: {provider: ollama}}
              \(field)
            """
        return try AgentReader.read(DocumentParser.parse(Array(text.utf8))[0])
    }

    @Test("omitted fields have their defaults, and empty unsupported ones are accepted")
    func defaults() throws {
        let spec = try Self.read("guardrails: {input: [], output: []}", name: "nlp.sum_1").spec
        #expect(
            spec.name == "nlp.sum_1" && spec.maxIterations == 10 && spec.maxRepairs == 2 && spec.memory.turnsMax == nil)
        #expect(spec.timeout == nil && spec.tools.isEmpty && spec.concurrencyMax == nil && spec.systemPrompt == nil)
    }

    @Test("the compiled form has everything that the document has")
    func everything() throws {
        let (original, compiled, placement) = try Self.read(
            """
            identity: {description: Helps., display_name: Helper, avatar: h}
              prompts: {system: "For {{ shop }}."}
              orchestration: {pattern: react, max_iterations: 3, max_repairs: 0, timeout_seconds: 1.5}
              memory: {conversational: {backend: redis, strategy: sliding_window, max_turns: 4}}
              input_schema: {type: string}
              output_schema: {score: {type: integer}}
              max_concurrency: 2
              requires: zone == "eu"
              tools:
              - {name: ask, type: agent, agent: b.c, context_transform: '{topic: data.query | upper}'}
              - {name: pay, type: exec, command: [sleep, 0.10], once: true, timeout: 2m, requires_approval: false}
            """)
        #expect(placement.requires != nil && original.tools[0].place?.line == 15)
        for spec in [original, try AgentSpec(compiled: compiled)] {
            #expect(spec.version == "1.10" && spec.labels == ["tier": "1"] && spec.description == "Helps.")
            #expect(try spec.systemPrompt?.render(["shop": "us"]) == "For us.")
            #expect(spec.maxIterations == 3 && spec.maxRepairs == 0 && spec.timeout == .milliseconds(1500))
            #expect(
                spec.memory.turnsMax == 4 && spec.concurrencyMax == 2 && spec.inputSchema?.json == ["type": "string"])
            #expect(spec.outputSchema?.violations(in: ["score": "high"]).count == 1)
            #expect(
                spec.tools.map(\.once) == [false, true]
                    && spec.tools.map(\.timeout) == [.seconds(86400), .seconds(120)])
            #expect(spec.tools[0].parameters.violations(in: [:]) == ["/query: is missing (required)"])
            guard case .agent("b.c", let transform?) = spec.tools[0].action else {
                throw AgentError("test", "not an agent tool")
            }
            #expect(try transform.render(["data": ["query": "x"]]) == #"{"topic": "X"}"#)
        }
    }

    @Test("the stored form stays as it is but for the order of keys, and anything else is an error")
    func stored() throws {
        let stored =
            #"{"apiVersion":"meshnode/v1","kind":"Agent","metadata":{"labels":{"tier":"1"},"name":"a","version":"1.10"},"#
            + #""spec":{"max_concurrency":2,"model":{"primary":{"provider":"ollama"}}}}"#
        let compiled = try JSON.decode(JSONValue.self, from: Self.read("max_concurrency: 2").compiled)
        #expect(compiled.canonical == stored && compiled["spec"]?.object?.keys == ["model", "max_concurrency"])
        #expect(try AgentSpec(compiled: Array(stored.utf8)).concurrencyMax == 2)
        #expect(throws: AgentError.self) { try AgentSpec(compiled: Array(stored.utf8.dropLast())) }
    }

    @Test("an invalid name is refused", arguments: ["_a", ".a", "a/b", "é", "''", String(repeating: "a", count: 64)])
    func names(name: String) {
        let error = #expect(throws: DocumentError.self) { try Self.read("", name: name) }
        #expect(error?.description == "line 3, column 18: metadata.name is not a valid name")
    }

    private static let mistakes: [(String, Int, String)] = [
        ("promts: {}", 3, "did you mean 'prompts'?"),
        ("prompts: {system: '{{ a | b }}'}", 29, "unknown filter"),
        ("guardrails: {input: [{type: x}]}", 31, "unknown value"),
        ("chain: {mode: parallel}", 10, "lacks 'on_complete'"),
        ("memory: {episodic: {recall: 21}}", 31, "must be from 0 to 20"),
        ("memory: {conversational: {ttl: 0}}", 34, "must be from"),
        ("memory: {conversational: {max_turn: 6}}", 29, "did you mean 'max_turns'?"),
        ("orchestration: {pattern: glyph}", 28, "not supported in this version"),
        ("orchestration: {max_iterations: 0}", 35, "must be from 1 to 1000"),
        ("requires: zone ==", 20, "spec.requires"),
        ("tools: [{name: t, type: webhok}]", 27, "did you mean 'webhook'?"),
        ("tools: [{name: t, type: api}]", 27, "not supported in this version"),
        ("tools: [{name: t, type: agent}]", 11, "lacks 'agent'"),
        ("tools: [{name: a b, type: agent}]", 18, "not a valid tool name"),
        ("tools: [{rate_limit: {max_calls: 0}, name: t, type: agent}]", 36, "must be from 1 to 10000"),
        ("tools: [{url: x, name: t, type: agent, agent: a}]", 12, "has no field 'url'"),
        ("tools: [{parameters: {type: array}, name: t, type: agent, agent: a}]", 24, "must describe an object"),
        ("tools: [&t {name: t, type: agent, agent: a}, *t]", 21, "repeats 't'"),
        ("tools: [{command: [], name: t, type: exec}]", 21, "must be a program"),
        ("tools: [{directory: d, command: [a], name: t, type: exec}]", 23, "absolute path"),
        ("tools: [{headers: {Authorization: x}, url: 'http://h', name: t, type: webhook}]", 37, "secret"),
        (#"tools: [{headers: {A: "x\ny"}, url: 'http://h', name: t, type: webhook}]"#, 25, "one line"),
    ]

    @Test("a mistake is refused with its line and column", arguments: mistakes)
    func refused(field: String, column: Int, expected: String) throws {
        let error = try #require(throws: DocumentError.self) { try Self.read(field) }
        #expect(error.place?.line == 6 && error.place?.column == column)
        #expect("\(error.message) \(error.hint)".contains(expected))
    }
}
